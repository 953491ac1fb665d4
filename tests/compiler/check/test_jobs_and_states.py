"""A job must neither repeat a POST without a key, nor outlive the state that waits for it."""

import pytest

from tests.compiler.access.check_errors import codes_of, errors_of

URL = '"https://pay.example/"'
JOB = """cell A {
    on pay(id: String) { later charge(id) }
    on charge(id: String) %s { %s }
    on _call(method: String) { http_request(method, "https://pay.example/") }
}"""


@pytest.mark.parametrize(
    ("marks", "body", "codes"),
    [
        ("[outside]", f'http_request("POST", {URL})', ["A334"]),
        ("[outside]", f'http_request("PATCH", {URL})', ["A334"]),
        ("[outside]", '_call("POST")', ["A334"]),
        ("", f'http_request("POST", {URL})', ["A334"]),
        ("[outside, effects]", '_call("POST")', []),
        ("[outside]", f'http_request("PUT", {URL})', []),
        ("[outside]", '_call("delete")', []),
        *(
            ("[outside]", f'http_request("POST", {URL}, {{ headers: {{ {header} }} }})', codes)
            for header, codes in (
                ('"Idempotency-Key": call_key()', []),
                ('"Idempotency-Key": id', []),
                ('"Idempotency-Key": uuid()', ["A334"]),
                ('"Idempotency-Key": "{id}-{now_ms()}"', ["A334"]),
                ('"Idempotency-Key": id, "X-Request-Id": uuid()', []),
            )
        ),
    ],
)
def test_a_repeated_request_needs_a_key(marks, body, codes):
    assert codes_of(JOB % (marks, body)) == codes


SHOP = """cell Shop {
    memory { orders: Map<String, Int>  closed: Map<String, Bool> }
    state order { initial: new  new -> paying -> paid  new -> dropped  paying -> dropped  EDGES }
    on pay(id: String) { PAY }
    on charge(id: String) [outsideMARKS] {
        TEST
        http_request("POST", "https://pay.example/", { json: { id, key: call_key() } })
    }
    on charge_done(id: String, result: Map) { DONE }
    on charge_failed(id: String, error: Map) { transition(id, "dropped") }
    on _drop(id: String) { transition(id, "dropped") }
    on refund(id: String) { orders.delete(id) }
    RIVAL
}"""
PARTS = {
    "EDGES": "",
    "PAY": 'transition(id, "paying")  later charge(id)',
    "MARKS": "",
    "TEST": "",
    "DONE": 'transition(id, "paid")',
    "RIVAL": "on stop(id: String) { _drop(id) }",
}
REFUND = 'if get_status(id) == "paying" { transition(id, "paid") } else { later refund(id) }'
STOP = 'on stop(id: String) { require %s else 409 "no"\n _drop(id) }'


def shop(changes):
    text = SHOP
    for name, part in (PARTS | changes).items():
        text = text.replace(name, part)
    return text


@pytest.mark.parametrize(
    "changes",
    [
        {},
        {"RIVAL": "after 1h in paying { _drop(_id) }"},
        {"RIVAL": STOP % 'get_status(id) == "paying"'},
        {"RIVAL": STOP % 'get_status(id) != "paid"'},
        {"RIVAL": STOP % 'contains(["new", "paying"], get_status(id))'},
        {"RIVAL": STOP % "orders.has(id)", "PAY": f"orders.set(id, 1)  {PARTS['PAY']}"},
        {"RIVAL": "every 1h { for id in orders.keys { _drop(id) } }"},
        {"PAY": "orders.set(id, 1)  later charge(id)", "EDGES": "new -> paid"},
        {"DONE": 'if get_status(id) == "paying" { transition(id, "paid") }'},
    ],
    ids=str,
)
def test_a_job_that_can_outlive_its_state_is_an_error(changes):
    (error,) = errors_of(shop(changes))
    assert (error.code, error.edits) == ("W286", ())
    assert error.fix.index("cancel charge") < error.fix.index("any_state")
    assert codes_of(shop(changes | {"MARKS": ", any_state"})) == []


@pytest.mark.parametrize(
    "changes",
    [
        {"RIVAL": ""},
        {"RIVAL": "on stop(id: String) { cancel charge(id)  _drop(id) }"},
        {"RIVAL": "after 1h in paying { cancel charge(_id)  _drop(_id) }"},
        {"RIVAL": "after 1h in paid { _drop(_id) }", "EDGES": "paid -> dropped"},
        {"RIVAL": STOP % 'get_status(id) == "new"'},
        {"RIVAL": STOP % 'get_status(id) != "paying"'},
        {"RIVAL": 'on stop(id: String) { match get_status(id) { "new" -> _drop(id), _ -> () } }'},
        {"RIVAL": STOP % "!orders.has(id)", "PAY": f"orders.set(id, 1)  {PARTS['PAY']}"},
        {"PAY": 'if id == "" { transition(id, "paying") } else { later charge(id) }'},
        {"TEST": 'if get_status(id) != "paying" { return {} }'},
        {
            "TEST": "if closed.has(id) { return {} }",
            "RIVAL": "on stop(id: String) { closed.set(id, true)  _drop(id) }",
        },
        {"DONE": REFUND},
        {"EDGES": "dropped -> paid"},
    ],
    ids=str,
)
def test_a_job_that_the_program_provides_for_is_accepted(changes):
    assert codes_of(shop(changes)) == []
