"""Diagnostic codes for jobs: `later` and `[outside]` handlers."""

from __future__ import annotations

from ..frontend.codes import CodeInfo

_SLOT = " memory { paid: Map<String, Int> [persistent] }"
_CHARGE = (
    " on charge(id: String) [outside]"
    ' { http_post("http://a.example/", map("id", id, "key", call_key())) }'
)
_SLOW_CHARGE = (
    ' on charge(id: String) [outside] { http_request("POST", "http://a.example/",'
    ' map("json", call_key(), "timeout", 5min)) }'
)
_DONE = " on charge_done(id: String, answer: Map) { paid.set(id, 1) }"
_TOLD = f"{_DONE} on charge_failed(id: String, error: Map) {{ paid.delete(id) }}"
_PAY = " on pay(id: String) { later charge(id) }"


def _shop(*parts: str) -> str:
    return f"cell Shop {{{''.join(parts)} }}"


CODES: tuple[CodeInfo, ...] = (
    CodeInfo(
        "E250",
        "Job names an unknown handler",
        "`later f(…)` enqueues a job that calls the handler `f` after the commit. `f` is looked up"
        " in the current cell, then in the others. A builtin cannot be enqueued; wrap it in a"
        " handler.",
        _shop(_SLOT, _CHARGE, _TOLD, " on pay(id: String) { later chrge(id) }"),
        _shop(_SLOT, _CHARGE, _TOLD, _PAY),
    ),
    CodeInfo(
        "E251",
        "Invalid job option",
        "The options of `later f(…)` are `in 3d` or `at due`, `tries 5`, `pause 2s..10min`,"
        " `timeout 10s`, `at_once 5`, `rate 100 per 1min`, `by customer`, `priority 5`,"
        " `fair tenant` and `unique id`. `in`, `at`, `by`, `fair` and `unique` accept expressions;"
        " the others take literals.",
        _shop(_SLOT, _CHARGE, _TOLD, " on pay(id: String) { later charge(id) [retry 5] }"),
        _shop(_SLOT, _CHARGE, _TOLD, " on pay(id: String) { later charge(id) [tries 5] }"),
    ),
    CodeInfo(
        "E252",
        "Job handler contains `each`",
        "A job is removed from the queue by the transaction that runs it. A handler with `each`"
        " runs several transactions, so after a crash the rest of its list would never be"
        " processed. Enqueue one job per item instead.",
        "cell A { memory { s: Map<String, Int> [persistent] }"
        " on load(xs: List) { each 9 x in xs { s.set(x, 1) } } on f(xs: List) { later load(xs) } }",
        "cell A { memory { s: Map<String, Int> [persistent] }"
        " on one(x: String) { s.set(x, 1) } on one_failed(x: String, error: Map) { s.delete(x) }"
        " on load(xs: List) { each 9 x in xs { later one(x) } } }",
    ),
    CodeInfo(
        "E253",
        "`later` outside a transaction",
        "A job is enqueued as part of a transaction, so `later` is allowed only in a handler, an"
        " `every` or `after` block, or the effect of a transition. Guards, invariants and"
        " `[outside]` handlers cannot write. If a variable named `later` is in scope, the word"
        " refers to that variable.",
        _shop(
            _SLOT,
            _CHARGE,
            _TOLD,
            " on pay(id: String) [outside] { later charge(id) }",
        ),
        _shop(_SLOT, _CHARGE, _TOLD, _PAY),
    ),
    CodeInfo(
        "E254",
        "Write in an `[outside]` handler",
        "An `[outside]` handler runs concurrently, outside any transaction, and may be retried."
        " Neither it nor anything it calls can write memory, make a transition or emit a signal."
        " Do this in its `_done` handler (`charge_done` for `charge`), which receives its result.",
        _shop(_SLOT, _TOLD, _PAY, " on charge(id: String) [outside] { paid.set(id, 1) }"),
        _shop(_SLOT, _TOLD, _PAY, _CHARGE),
    ),
    CodeInfo(
        "E255",
        "Wrong parameters for a job callback",
        "For a job `charge`, the handlers `charge_done` and `charge_failed` receive the job's"
        " arguments, followed by the result or the error. Declare their parameters accordingly.",
        _shop(_SLOT, _CHARGE, _PAY, " on charge_done(id: String) { paid.set(id, 1) }"),
        _shop(_SLOT, _CHARGE, _PAY, _TOLD),
    ),
    CodeInfo(
        "W256",
        "Job timeout is shorter than a timeout inside the job",
        "An attempt ends at the job's `timeout`: by default 30 s, or the `timeout(…)` that the"
        " job's handler declares. A longer timeout of an `http_request` or of a called Python"
        " handler is never reached. Give the job the longer timeout.",
        _shop(_SLOT, _SLOW_CHARGE, _TOLD, _PAY),
        _shop(
            _SLOT, _SLOW_CHARGE, _TOLD, " on pay(id: String) { later charge(id) [timeout 5min] }"
        ),
    ),
    CodeInfo(
        "A330",
        "Only one job outcome is handled",
        "The result of an `[outside]` job is passed to its `_done` handler, and the error of its"
        " last attempt to its `_failed` handler. With only one of them, the workflow stalls on the"
        " other outcome; an unhandled failure leaves the job in the dead-letter queue. Define"
        " both, or neither if nothing depends on the job, as with sending mail.",
        _shop(_SLOT, _CHARGE, _DONE, _PAY),
        _shop(_SLOT, _CHARGE, _PAY, _TOLD),
    ),
    CodeInfo(
        "A331",
        "`[outside]` handler called in a transaction",
        "When called directly, an `[outside]` handler runs in its caller's transaction, and its"
        " external effects are not undone if that transaction fails. Enqueue it with `later`.",
        _shop(_SLOT, _CHARGE, " on pay(id: String) { charge(id) paid.set(id, 1) }"),
        _shop(_SLOT, _CHARGE, _PAY, _TOLD),
    ),
    CodeInfo(
        "A332",
        "Jobs are not durable",
        "Like the states of entities, jobs are stored on disk only if the program has a"
        " `[persistent]` slot. Otherwise they are lost when the process exits. Make a slot"
        " persistent.",
        "cell A { on ring() { 1 } on ring_failed(error: Map) { 2 } on f() { later ring() } }",
        "cell A { memory { n: Map<String, Int> [persistent] } on ring() { n.set(1, 1) }"
        " on ring_failed(error: Map) { 2 } on f() { later ring() } }",
    ),
    CodeInfo(
        "A333",
        "External effect in a transaction",
        "When a handler fails, its writes are rolled back, but anything it has sent (`http_post`,"
        " `ws_send`) is not: a rejected order could still charge the card. Move the call to an"
        " `[outside]` handler and enqueue it with `later`, so that it runs after the commit,"
        " concurrently with other handlers.",
        "cell Shop { memory { paid: Map<String, Int> [persistent] }"
        ' on pay(id: String) { http_post("http://a.example/", id) paid.set(id, 1) } }',
        _shop(_SLOT, _CHARGE, _TOLD, _PAY),
    ),
    CodeInfo(
        "A334",
        "Job sends no idempotency key",
        "A job runs at least once: after a crash, it is unknown whether the last attempt took"
        " effect. `call_key()` returns the same string on every attempt. Send it with the request"
        " so that the receiver can detect duplicates.",
        _shop(
            _SLOT,
            ' on charge(id: String) [outside] { http_post("http://a.example/", id) }',
            _TOLD,
            _PAY,
        ),
        _shop(_SLOT, _CHARGE, _TOLD, _PAY),
    ),
    CodeInfo(
        "A338",
        "Progress stream without a publisher",
        "A progress stream belongs to the cell whose handlers name it. `sse_progress` therefore"
        " sends nothing in a cell that never calls `progress`. Move it to the cell that does.",
        "cell A { on watch(id: String) { sse_progress(id) } }",
        "cell A { on watch(id: String) { sse_progress(id) }"
        " on step(id: String) { progress(id, 1) } }",
    ),
)
