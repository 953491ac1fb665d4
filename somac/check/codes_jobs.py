"""Diagnostic codes for jobs: `later` and `[outside]` handlers."""

from __future__ import annotations

from ..frontend.codes import CodeInfo

_SLOT = " memory { paid: Map<String, Int> [persistent] }"
_CHARGE = (
    " on charge(id: String) [outside]"
    ' { http_post("http://a.example/", map("id", id, "key", call_key())) }'
)
_DONE = " on charge_done(id: String, answer: Map) { paid.set(id, 1) }"
_TOLD = f"{_DONE} on charge_failed(id: String, error: Map) {{ paid.delete(id) }}"
_PAY = " on pay(id: String) { later charge(id) }"


def _shop(*parts: str) -> str:
    return f"cell Shop {{{''.join(parts)} }}"


CODES: tuple[CodeInfo, ...] = (
    CodeInfo(
        "E250",
        "A stored call means no handler",
        "`later f(…)` has a handler called after the commit: one of the own cell, or else of"
        " another one. Builtins cannot be stored; a handler around one can.",
        _shop(_SLOT, _CHARGE, _TOLD, " on pay(id: String) { later chrge(id) }"),
        _shop(_SLOT, _CHARGE, _TOLD, _PAY),
    ),
    CodeInfo(
        "E251",
        "An option of a stored call is wrong",
        "Behind `later f(…)` may stand `in 3d` or `at due`, `tries 5`, `pause 2s..10min`, `timeout"
        " 10s`, `at_once 5`, `rate 100 per 1min`, `by customer` and `priority 5`. What follows"
        " `in`, `at` and `by` may be computed; the rest is written out.",
        _shop(_SLOT, _CHARGE, _TOLD, " on pay(id: String) { later charge(id) [retry 5] }"),
        _shop(_SLOT, _CHARGE, _TOLD, " on pay(id: String) { later charge(id) [tries 5] }"),
    ),
    CodeInfo(
        "E252",
        "A stored call of several transactions",
        "A stored call is taken out of storage by the transaction that it is. A handler with an"
        " `each` is several, and after a crash nobody would go on with the rest of its list.",
        "cell A { memory { s: Map<String, Int> [persistent] }"
        " on load(xs: List) { each 9 x in xs { s.set(x, 1) } } on f(xs: List) { later load(xs) } }",
        "cell A { memory { s: Map<String, Int> [persistent] }"
        " on one(x: String) { s.set(x, 1) } on one_failed(x: String, error: Map) { s.delete(x) }"
        " on load(xs: List) { each 9 x in xs { later one(x) } } }",
    ),
    CodeInfo(
        "E253",
        "`later` has no transaction",
        "A call is stored by the transaction that wants it: in a handler, an `every`, an `after` or"
        " the effect of an arrow. Guards, invariants and `[outside]` handlers write nothing. Where"
        " a variable is called `later`, the word stands for it.",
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
        "An outside handler writes",
        "An `[outside]` handler runs beside everything else, in no transaction, and may run again."
        " It writes no memory, moves no state, emits nothing; neither does what it calls. What it"
        " returns is told to the handler with `_done` behind its name, which may do all of that.",
        _shop(_SLOT, _TOLD, _PAY, " on charge(id: String) [outside] { paid.set(id, 1) }"),
        _shop(_SLOT, _TOLD, _PAY, _CHARGE),
    ),
    CodeInfo(
        "E255",
        "Who is told of a stored call takes something else",
        "`charge_done` and `charge_failed` are given the arguments of `charge`, and then the answer"
        " or the error.",
        _shop(_SLOT, _CHARGE, _PAY, " on charge_done(id: String) { paid.set(id, 1) }"),
        _shop(_SLOT, _CHARGE, _PAY, _TOLD),
    ),
    CodeInfo(
        "A330",
        "One outcome of a stored call is heard, and not the other",
        "What an `[outside]` handler yields is told to the handler with `_done` behind its name,"
        " and the error of the last try to the one with `_failed`. A program that has one of them"
        " goes on from there, and stays where it is when the other thing happens: the call waits"
        " for a person then. Where it has neither, as with mail, nothing depends on the call.",
        _shop(_SLOT, _CHARGE, _DONE, _PAY),
        _shop(_SLOT, _CHARGE, _PAY, _TOLD),
    ),
    CodeInfo(
        "A331",
        "An outside handler within a transaction",
        "Called like any other, an `[outside]` handler takes part in the transaction of its caller:"
        " what it has done outside stays done when that fails.",
        _shop(_SLOT, _CHARGE, " on pay(id: String) { charge(id) paid.set(id, 1) }"),
        _shop(_SLOT, _CHARGE, _PAY, _TOLD),
    ),
    CodeInfo(
        "A332",
        "Stored calls do not last",
        "Stored calls are on disk if any slot of the program is `[persistent]`, as states are. Else"
        " they are gone when the process ends.",
        "cell A { on ring() { 1 } on ring_failed(error: Map) { 2 } on f() { later ring() } }",
        "cell A { memory { n: Map<String, Int> [persistent] } on ring() { n.set(1, 1) }"
        " on ring_failed(error: Map) { 2 } on f() { later ring() } }",
    ),
    CodeInfo(
        "A333",
        "An effect outside within a transaction",
        "What a handler writes is undone when it fails. What it has sent (http_post, ws_send)"
        " stays: a refused order has charged the card all the same. An `[outside]` handler that is"
        " called by `later` runs after the commit, and beside others.",
        "cell Shop { memory { paid: Map<String, Int> [persistent] }"
        ' on pay(id: String) { http_post("http://a.example/", id) paid.set(id, 1) } }',
        _shop(_SLOT, _CHARGE, _TOLD, _PAY),
    ),
    CodeInfo(
        "A334",
        "The other side cannot know a repetition",
        "A stored call is carried out at least once: after a crash nobody can tell whether it has"
        " been. `call_key()` is the same text at each try. Who gets it along does the thing once.",
        _shop(
            _SLOT,
            ' on charge(id: String) [outside] { http_post("http://a.example/", id) }',
            _TOLD,
            _PAY,
        ),
        _shop(_SLOT, _CHARGE, _TOLD, _PAY),
    ),
)
