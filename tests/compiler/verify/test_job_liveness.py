"""`eventually` for the running program: the timeouts and jobs that it needs must be certain."""

from pathlib import Path

import pytest

from somac.load import load_text
from somac.verify.model_checker import verify
from somac.verify.model_checker.counterexample_tests import emitted_tests, skipped_counterexamples
from somac.verify.model_checker.results.report import VerifyReport, status_of, verdict_of
from somac.verify.scheduler.liveness_verdicts import with_liveness
from somart.core.protocols.capabilities import delivers
from tests.compiler.verify.verify_programs import manifest_of

pytestmark = pytest.mark.slow

SHOP = """
cell Shop {{
    memory {{ paid: Map<String, Int> [persistent] }}
    state order {{ initial: new  {transitions} }}
    on charge(id: String) [outside] {{ http_request("POST", "http://a.example/") }}
    {handlers}
}}
"""
ARROWS = "new -> paying -> paid  paying -> refused"
PAY = 'on pay(id: String) { paid.set("last", 1) transition(id, "paying") later charge(id) }'
DONE = 'on charge_done(id: String, answer: Map) { transition(id, "paid") }'
FAILED = 'on charge_failed(id: String, error: Map) { transition(id, "refused") }'
ROUTED = PAY.replace(") {", ') [POST "/orders/{id}"] {')
GIVE_UP = 'on give_up(id: String) [DELETE "/orders/{id}"] { transition(id, "refused") }'
TIMEOUT = 'after 1min in paying { transition(_id, "refused") }'
DEMANDS = '[verify]\ndeadlock_free = true\neventually = ["paid", "refused"]\n'


def judged(*handlers: str, transitions: str = ARROWS, toml: str = DEMANDS) -> VerifyReport:
    loaded = load_text(
        SHOP.format(transitions=transitions, handlers=" ".join(handlers)),
        "shop.cell",
    )
    assert loaded.program is not None, loaded.diagnostics
    program, manifest = loaded.program, manifest_of(toml)
    return with_liveness(verify([program], manifest, delivers), program, manifest)


def statuses(report: VerifyReport) -> set[str]:
    return {status_of(verdict) for found in report.temporal for verdict in found.verdicts}


def left(report: VerifyReport) -> list[str]:
    """Return the reason why `eventually` is not proved. Only calls make that a violation."""
    verdict = report.verdicts[-1]
    assert verdict.passed or verdict.calls
    return [] if verdict_of(verdict) == "proved" else [verdict.message.partition(": ")[2]]


@pytest.mark.parametrize(
    "handlers",
    [
        (PAY, DONE, FAILED),
        (PAY.replace("charge(id)", "charge(id) [tries forever]"), DONE),
        # on every branch
        (
            PAY,
            "on charge_done(id: String, answer: Map) {"
            ' if paid.has(id) { transition(id, "refused") } else { _end(id) } }',
            'on _end(id: String) { let n = 1 transition(id, "paid") }',
            FAILED,
        ),
        # through a helper whose callers all enqueue a job
        (
            'on _go(id: String) { transition(id, "paying") }',
            "on pay(id: String) { _go(id) later charge(id) }",
            DONE,
            FAILED,
        ),
        (PAY.replace("{ paid", '{ if id == "" { return }  paid'), DONE, FAILED),
        (PAY, DONE, TIMEOUT),
        (ROUTED, DONE, FAILED, GIVE_UP.replace("{ tr", "{ cancel charge(id)  tr")),
        # by a lemma
        (PAY.replace('"last"', "id"), DONE.replace("{ tr", '{ require paid.has(id) else "no" tr'),
         FAILED),
        # the entity is not the first argument
        (PAY.replace("charge(id)", "_book(1, id)"),
         'on _book(n: Int, id: String) { transition(id, "paid") }'),
        # the failure callback enqueues the next job
        (PAY, DONE, "on charge_failed(id: String, error: Map) { later give_up(id) [in 1h] }",
         'on give_up(id: String) { transition(id, "refused") }'),
    ],
)  # fmt: skip
def test_a_job_is_treated_as_a_fair_transition(handlers: tuple[str, ...]) -> None:
    assert left(judged(*handlers)) == []


@pytest.mark.parametrize(
    ("handlers", "why"),
    [
        (
            (PAY, 'on rush(id: String) { transition(id, "paying") }', DONE, FAILED),
            "`rush` enqueues no job that changes the state",
        ),
        ((PAY, DONE), "`charge` may fail permanently, and there is no `charge_failed`"),
        ((PAY, FAILED), "there is no `charge_done` to change the state"),
        (
            (PAY, DONE, "on charge_failed(id: String, error: Map) { paid.set(id, 0) }"),
            "`charge_failed` may not change the state",
        ),
        (
            (
                PAY,
                "on charge_done(id: String, answer: Map) {"
                ' if paid.has(id) { transition(id, "paid") } }',
                FAILED,
            ),
            "`charge_done` may not change the state",
        ),
        (
            (
                'on pay(id: String) { transition(id, "paying") if id != "" { later charge(id) } }',
                DONE,
                FAILED,
            ),
            "`pay` enqueues no job that changes the state",
        ),
        (
            (PAY, DONE.replace("{ transition", "{ answer?  transition"), FAILED),
            "`charge_done` may not change the state",
        ),
    ],
)
def test_a_permanently_stuck_order_is_found(handlers: tuple[str, ...], why: str) -> None:
    assert left(judged(*handlers)) == [why]


def test_a_transition_that_enqueues_the_job_makes_progress() -> None:
    transitions = (
        "new -> paying { effect { later charge(_id) } }  paying -> paid  paying -> refused"
    )
    pay = 'on pay(id: String) { transition(id, "paying") }'
    assert left(judged(pay, DONE, FAILED, transitions=transitions)) == []


def test_job_only_handlers_run_only_after_an_enqueue() -> None:
    report = judged(DONE, FAILED, 'on pay(id: String) { transition(id, "paying") }')
    assert statuses(report) == {"fail"}


ENTER = 'on pay(id: String) { transition(id, "paying") }'
EVENTUALLY = DEMANDS.replace("deadlock_free = true", "")


@pytest.mark.parametrize(
    ("handlers", "verdict", "message"),
    [
        ((ROUTED, DONE, GIVE_UP), "inconclusive", "must then call `give_up` (DELETE /orders/{id})"),
        (
            (ENTER, "on note(id: String) { paid.set(id, 1) }", DONE, FAILED,
             "every 1min { for id in paid.keys { later charge(id) } }"),
            "violated", "remains in 'paying'",
        ),
        ((PAY, DONE, FAILED, "on stop(id: String) { cancel charge(id) }"), "violated", "cancel"),
        ((PAY.replace("charge(id)", 'charge("x")'), DONE, FAILED), "inconclusive", "no job"),
        ((PAY.replace("e(id)", 'e(id) [unique "x"]'), DONE, FAILED), "inconclusive", "`unique`"),
        ((PAY, DONE.replace("Map", "Int"), FAILED), "violated", "`charge_done` may fail"),
        ((ENTER, TIMEOUT.replace("{", "{ if !paid.has(_id) { return } ")), "violated", "may not"),
        (
            (ENTER, TIMEOUT.replace("{", '{ require now_ms() < 5 else "x"')),
            "inconclusive",
            "may fail",
        ),
        (
            (ENTER, TIMEOUT.replace("{", "{ paid.set(_id, 0)"),
             'rule "positive" [enforced] for n in paid { n > 0 }'),
            "violated", "an enforced rule may reject",
        ),
    ],
)  # fmt: skip
def test_an_exit_that_may_fail_be_cancelled_or_be_skipped_is_no_proof(handlers, verdict, message):
    result = judged(*handlers, toml=EVENTUALLY).verdicts[-1]
    assert verdict_of(result) == verdict, result.message
    assert message in result.message


def test_a_proof_names_the_route_that_a_client_must_call() -> None:
    failed = FAILED.replace("refused", "review")
    arrows = "new -> paying -> paid  paying -> review -> refused"
    verdict = judged(ROUTED, DONE, failed, GIVE_UP, transitions=arrows).verdicts[-1]
    assert verdict_of(verdict) == "proved"
    assert dict(verdict.remarks)["needs"].endswith("`give_up` (DELETE /orders/{id}) in 'review'")


@pytest.mark.parametrize(
    ("condition", "verdict"),
    [
        ("paid[id] == n && len(note) > 3 && note != id && next_id() > 0", "proved"),
        ("paid[id] == n && n > 0", "inconclusive"),
        ("idiv(now_ms(), 1000) < (paid[id] ?? 0)", "inconclusive"),
    ],
)
def test_a_route_must_be_able_to_succeed_for_all_data(condition: str, verdict: str) -> None:
    pay = ROUTED.replace("String", "String, n: Int").replace('"last", 1', "id, n")
    settle = f"""on settle(id: String, n: Int, note: String) [POST "/settle", role(clerk)] {{
        require {condition} else 409 "no"
        transition(id, "refused") }}"""
    transitions = "new -> paying -> paid  paying -> review -> refused"
    report = judged(pay, DONE, FAILED.replace("refused", "review"), settle, transitions=transitions)
    assert verdict_of(report.verdicts[-1]) == verdict


@pytest.mark.parametrize(("step", "verdict"), [(0, "violated"), (1, "inconclusive")])
def test_a_cycle_is_a_violation_only_if_calls_repeat_it(step: int, verdict: str) -> None:
    timeout = f"""after 1min in paying {{
        paid.set(_id, (paid[_id] ?? 0) + {step})
        if paid[_id] == 3 {{ transition(_id, "paid") }} else {{ transition(_id, "paying") }}
    }}"""
    enter = ENTER.replace("{ tr", '{ require get_status(id) == "new" else "old" tr')
    report = judged(enter, timeout, transitions=f"{ARROWS}  paying -> paying", toml=EVENTUALLY)
    assert verdict_of(report.verdicts[-1]) == verdict


def test_a_stuck_entity_is_noted_without_a_property() -> None:
    [note] = judged(PAY, DONE, toml="").diagnostics
    assert (note.code, note.notes[0]) == ("N285", "soma run --scratch --fresh shop.cell pay a")


RESTOCKING = """
cell type Line { sku: String, n: Int [gt(0)] }
cell type Order { email: String [pattern("@")], lines: List<Line>, note: String? }
cell Shop {
    memory { orders: Map<KEY, Order> [persistent]  stock: Map<String, Int> [persistent] }
    state order { initial: new  new -> unpaid -> expired }
    after 1h in unpaid {
        let order = orders[_id] ?? fail(404, "no such order")
        for line in order.lines { stock.set(line.sku, (stock[line.sku] ?? 0) + line.n) }
        orders.set(_id, { ...order, note: "late" })
        publish("expired", _id)
        transition(_id, "expired")
    }
    on buy(id: KEY, order: Order) { orders.set(id, order)  transition(id, "unpaid") }
}"""


@pytest.mark.parametrize("key", ["Int", "UUID"])
@pytest.mark.parametrize(
    "faults",
    [
        {},
        {'note: "late"': 'email: "late"'},
        {"String, Int>": "String, Int [le(9)]>"},
        {
            "transition(id": 'transition("o{id}"',
            'fail(404, "no such order")': '{ email: "@", lines: [] }',
            'orders.set(_id, { ...order, note: "late" })': "orders.delete(_id)",
        },
    ],
)
def test_a_timeout_with_typed_rows_is_proved_unless_a_type_can_reject_it(key, faults) -> None:
    source = RESTOCKING.replace("KEY", key)
    for old, new in faults.items():
        source = source.replace(old, new)
    program = load_text(source, "shop.cell").program
    manifest = manifest_of('[verify]\neventually = ["expired"]')
    report = with_liveness(verify([program], manifest, delivers), program, manifest)
    assert (verdict_of(report.verdicts[-1]) == "proved") == (not faults)


@pytest.mark.parametrize(
    ("handlers", "fixed", "toml"),
    [
        ((PAY, DONE), (PAY, DONE, FAILED), DEMANDS),
        ((PAY, DONE), (PAY, DONE, TIMEOUT), EVENTUALLY),
        ((PAY, DONE), (PAY, DONE, GIVE_UP), ""),
        ((ENTER, TIMEOUT.replace("{", '{ require paid.has(_id) else "no"')), (ENTER, TIMEOUT),
         EVENTUALLY),
        ((ENTER, TIMEOUT.replace('"refused")', '"held") transition(_id, "paying")')),
         (ENTER, TIMEOUT), EVENTUALLY),
    ],
)  # fmt: skip
def test_an_emitted_test_fails_until_the_entity_is_no_longer_stuck(
    handlers: tuple[str, ...], fixed: tuple[str, ...], toml: str, tmp_path: Path
) -> None:
    arrows, source = f"{ARROWS}  paying -> held -> paying", tmp_path / "shop.cell"
    report = judged(*handlers, transitions=arrows, toml=toml)
    files = emitted_tests(report, source.name)
    assert files
    assert not skipped_counterexamples(report)
    for name, text in files.items():
        assert "stuck_after" in text
        code, names = f"{text}\n{Path(name).stem}()", {"__file__": str(tmp_path / name)}
        source.write_text(SHOP.format(transitions=arrows, handlers=" ".join(handlers)))
        with pytest.raises(AssertionError):
            exec(code, names)
        source.write_text(SHOP.format(transitions=arrows, handlers=" ".join(fixed)))
        exec(code, names)


def test_a_missing_callback_is_named_before_a_possible_loss_of_access(monkeypatch) -> None:
    shop = SHOP.replace("state order", "state order [rows(paid)]").replace("Int>", "String>")
    monkeypatch.setitem(globals(), "SHOP", shop)
    policy = 'policy "own" for payer in paid { payer == caller.user }'
    pay = """on pay(req: Request, id: String) [POST "/{id}", user] {
        paid.set(id, req.user)  transition(id, "paying")  later charge(id)
    }"""
    assert "there is no `charge_failed`" in left(judged(policy, pay, DONE))[0]
    assert "may lose access" in left(judged(policy, pay, DONE, FAILED))[0]


@pytest.mark.parametrize(
    ("ending", "is_proved"),
    [("let r = try { _take() } r? 1", False), ("_passing()", False), ("_passing() 1", True)],
)
@pytest.mark.parametrize("entry", ["callback", "timeout", "effect"])
def test_a_failure_that_is_passed_on_to_the_runtime_ends_nothing(
    entry: str, ending: str, is_proved: bool
) -> None:
    helpers = 'on _take() { require paid.has("x") else "no" } on _passing() { try { _take() }? }'
    handlers = {
        "callback": (DONE.removesuffix("}") + f"{ending} }}", FAILED),
        "timeout": (TIMEOUT.removesuffix("}") + f"{ending} }}",),
        "effect": (DONE, FAILED),
    }[entry]
    effect = f" {{ effect {{ {ending} }} }}" if entry == "effect" else ""
    report = judged(PAY, helpers, *handlers, transitions=ARROWS + effect)
    assert (verdict_of(report.verdicts[-1]) == "proved") == is_proved


def test_a_receiver_that_leaves_early_does_not_fail_its_emitter() -> None:
    receiver = """} cell Bonus {
        on ended(id: String) { let r = try { fail(404, "no coupon") } r? 1 }"""
    report = judged(PAY, DONE.removesuffix("}") + "emit ended(id) }", FAILED, receiver)
    assert verdict_of(report.verdicts[-1]) == "proved"


@pytest.mark.parametrize(("new_id", "is_assumed"), [("name", True), ('"o-{next_id()}"', False)])
def test_a_more_specific_route_may_take_the_call_that_an_entity_needs(new_id, is_assumed):
    report = judged(
        f'on pay(name: String [min_length(1)]) [POST "/pay"] {{ transition({new_id}, "paying") }}',
        'on accept(id: String) [POST "/orders/{id}"] { transition(id, "accepted") }',
        'on search() [POST "/orders/search"] { 1 }',
        'after 1min in accepted { transition(_id, "paid") }',
        transitions="new -> paying -> accepted -> paid",
        toml='[verify]\neventually = ["paid"]\n',
    )
    remarks = dict(report.verdicts[-1].remarks)
    assert "`accept`" in remarks["needs"]
    assert ("more specific route" in remarks.get("assumes", "")) == is_assumed


@pytest.mark.parametrize(("new_id", "may_be_empty"), [("name", True), ("uuid()", False)])
def test_an_id_that_is_not_empty_stays_so_in_a_job(new_id, may_be_empty):
    report = judged(
        f'on pay(name: String) [POST "/pay"] {{ later begin({new_id}) }}',
        'on begin(id: String) { transition(id, "paying") }',
        'on accept(id: String) [POST "/orders/{id}"] { transition(id, "paid") }',
        transitions="new -> paying -> paid",
        toml='[verify.order.after.paying]\neventually = ["paid"]\n',
    )
    remarks = dict(report.verdicts[-1].remarks)
    assert "`accept`" in remarks["needs"]
    assert ("empty String" in remarks.get("assumes", "")) == may_be_empty
