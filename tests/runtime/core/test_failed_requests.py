"""A failed request fails its job's attempt, unless the job's code has tested the outcome."""

from io import StringIO

import pytest

from somart.cell_tests.runner import run_tests
from tests.support.programs import compile_text

SEND = 'http_request("POST", "https://pay.example/", { headers: { "Key": call_key() } })'
DOWN, REFUSED = "{ status: 500, json: { status: 500 } }", 'failure("refused")'

IGNORING = [
    (DOWN, "_send().body?.id"),
    (DOWN, "let reply = _send()  print(reply)  1"),
    (DOWN, "let _ = _send()  1"),
    (DOWN, "let reply = _send()  print(reply.status)  1"),
    (DOWN, 'let status = _send().status  print("got {status}")  1'),
    (DOWN, "_send()?  1"),
    (DOWN, "if _send().error != () { 1 } else { 2 }"),
    (DOWN, "_send().body.status"),
    (DOWN, "let first = _send()  print(first)  _send().status"),
    (DOWN, "let outcome = try { _send() }  outcome.error == ()"),
    (REFUSED, "let _ = _send()  1"),
]
TESTING = [
    (DOWN, "_send().status"),
    (DOWN, '_send()["status"]'),
    (DOWN, 'let status = _send().status  print("got {status}")  status == 200'),
    (DOWN, "let { status } = _send()  status"),
    (DOWN, "match _send() { { status: 200 } -> 1  _ -> 2 }"),
    (DOWN, "_is_ok({ ..._send(), note: 1 })"),
    (DOWN, "[1, 2] |> map(n => _send()) |> filter(reply => reply?.status == 200) |> len"),
    (DOWN, "[_send()] |> map(row => row.status)"),
    (REFUSED, "_send().error != ()"),
    (REFUSED, "_send().status"),
]
HELPERS = f"""
    on _send() {{ {SEND} }}
    on _is_ok(reply: Map) {{ reply.status == 200 }}
"""


def job(number, option, stub, body, is_failure):
    status = 500 if stub == DOWN else 0
    expected = status if is_failure else "()"
    handlers = f"""
        on start{number}() {{ later job{number}() [tries 2] }}
        on job{number}() {option} {{ {body} }}
        on job{number}_failed(error: Map) {{ ends.set({number}, error.status) }}"""
    test = f"""test "{number}" {{
        stub("POST https://pay.example/", {stub})
        start{number}()
        advance_clock(1h)
        assert end({number}) == {expected}
    }}"""
    return handlers, test


@pytest.mark.parametrize("option", ["[outside]", ""])
def test_only_an_untested_failure_fails_the_job(option):
    cases = [(*case, True) for case in IGNORING] + [(*case, False) for case in TESTING]
    jobs = [job(number, option, *case) for number, case in enumerate(cases)]
    handlers, tests = ("\n".join(parts) for parts in zip(*jobs, strict=True))
    text = f"""cell Shop {{
        memory {{ ends: Map<Int, Int> [persistent] }}
        on end(number: Int) {{ ends[number] }}
        {HELPERS} {handlers}
    }}\n{tests}"""
    assert_passes(text, len(cases))


def assert_passes(text, count):
    out = StringIO()
    run_tests(compile_text(text), out, out)
    assert f"{count} passed, 0 failed" in out.getvalue(), out.getvalue()


@pytest.mark.parametrize("option", ["[outside]", ""])
def test_a_step_is_retried_by_the_status_of_its_untested_request(option):
    text = f"""cell Shop {{ {HELPERS}
        workflow order(id: String) {{ step paying: charge() [tries 5] }}
        on charge() {option} {{ _send().body?.id }}
        on buy() {{ order("a") }}
    }}
    test "a 503 is retried" {{
        stub("POST https://pay.example/", {{ status: 503, json: {{}} }}, {{ json: {{ id: 1 }} }})
        buy()
        advance_clock(1h)
        assert get_status("a") == "done" && len(calls("POST https://pay.example/")) == 2
    }}
    test "a 402 is final" {{
        stub("POST https://pay.example/", {{ status: 402, json: {{}} }})
        buy()
        advance_clock(1h)
        assert get_status("a") != "done" && len(calls("POST https://pay.example/")) == 1
    }}"""
    assert_passes(text, 2)


def test_a_batch_with_an_untested_failure_is_rolled_back():
    text = f"""cell Shop {{ {HELPERS}
        memory {{ paid: Map<Int, Bool> [persistent] }}
        on begin() {{ later pay() [tries 1] }}
        on pay() {{ each 1 id in [1, 2, 3] {{ print(_send())  paid.set(id, true) }} }}
        on pay_failed(error: Map) {{ () }}
        on ids() {{ paid.keys }}
    }}
    test "only the first batch commits" {{
        stub("POST https://pay.example/", {{ status: 200 }}, {{ status: 500 }})
        begin()
        advance_clock(1h)
        assert ids() == [1]
    }}"""
    assert_passes(text, 1)


@pytest.mark.slow
@pytest.mark.parametrize(("field", "is_violated"), [("status", True), ("url", False)])
def test_the_explorer_fails_the_same_attempts(soma_on, field, is_violated):
    text = f"""cell Shop {{
        memory {{ seen: Map<Int, Bool> [persistent] }}
        rule "only responses" for is_lost in seen {{ !is_lost }}
        on _send() {{ {SEND} }}
        on begin() [POST "/begin"] {{ later pay() [tries 1] }}
        on pay() [outside] {{
            let reply = _send()
            if reply.{field} == 200 {{ print("paid") }}
            reply.url == ()
        }}
        on pay_done(is_lost: Bool) {{ seen.set(1, is_lost) }}
        on pay_failed(error: Map) {{ () }}
    }}"""
    assert ("violated" in soma_on(text, "verify").output) == is_violated
