"""Diagnostic codes for faces, interiors, promises, sum types, determinism and cost."""

from __future__ import annotations

from ..frontend.codes import CodeInfo

CODES: tuple[CodeInfo, ...] = (
    CodeInfo(
        "E120",
        "Declared signal has no handler",
        "The face declares a signal, or an agent's face declares a tool, but the cell has no"
        " handler with that name. Add the handler or remove the declaration.",
        "cell A { face { signal f(x: Int) } }",
        "cell A { face { signal f(x: Int) } on f(x: Int) { x } }",
    ),
    CodeInfo(
        "E121",
        "Handler does not match the face",
        "A handler takes a different number of parameters than the face declares for its signal."
        " Change one of them so that they match.",
        "cell A { face { signal f(x: Int) } on f(x: Int, y: Int) { x + y } }",
        "cell A { face { signal f(x: Int, y: Int) } on f(x: Int, y: Int) { x + y } }",
    ),
    CodeInfo(
        "W122",
        "Awaited signal has no handler",
        "The face awaits a signal, but the cell has no handler for it. The signal may still arrive"
        " over the bus. Add a handler or remove the `await`.",
        "cell A { face { await f(x: Int) } }",
        "cell A { face { await f(x: Int) } on f(x: Int) { x } }",
    ),
    CodeInfo(
        "E130",
        "Awaited signal is never emitted",
        "A cell in an interior awaits a signal that no cell there emits. Declare the signal in the"
        " face of one of the interior's cells.",
        "cell P { interior { cell A { face { await f(x: Int) } on g() { 1 } }"
        " cell B { face { signal g() } on g() { 1 } } } }",
        "cell P { interior { cell A { face { await f(x: Int) } on f(x: Int) { x } }"
        " cell B { face { signal f(x: Int) } on f(x: Int) { x } } } }",
    ),
    CodeInfo(
        "E131",
        "Handled signal is never emitted",
        "A cell in an interior handles a signal that no cell there emits. Declare the signal in"
        " the face of one of the interior's cells.",
        "cell P { interior { cell A { on f(x: Int) { x } } } }",
        "cell P { interior { cell A { face { signal f(x: Int) } on f(x: Int) { x } } } }",
    ),
    CodeInfo(
        "E132",
        "Mismatched signal types",
        "The cells of an interior disagree about the parameters of a signal. Use the same"
        " parameter types, in the same order, where it is emitted and where it is received.",
        "cell P { interior { cell A { face { signal f(x: Int) } on f(x: Int) { x } }"
        " cell B { on f(x: String) { x } } } }",
        "cell P { interior { cell A { face { signal f(x: Int) } on f(x: Int) { x } }"
        " cell B { on f(x: Int) { x } } } }",
    ),
    CodeInfo(
        "W133",
        "Signal is never received",
        "A cell in an interior emits a signal that no cell there handles or awaits, so the signal"
        " is lost. Add a handler or remove the signal.",
        "cell P { interior { cell A { face { signal f(x: Int) } } } }",
        "cell P { interior { cell A { face { signal f(x: Int) } on f(x: Int) { x } } } }",
    ),
    CodeInfo(
        "E140",
        "Promise is violated",
        "The cell's declarations do not satisfy a structural promise of its face, such as"
        " `all_persistent` or `has_auth`. Change the cell or remove the promise.",
        "cell A { face { promise all_persistent } memory { s: Map<String, Int> [ephemeral] } }",
        "cell A { face { promise all_persistent } memory { s: Map<String, Int> [persistent] } }",
    ),
    CodeInfo(
        "W141",
        "Descriptive promise is not checked",
        "A promise written as a string only documents an intention. To have it checked, use a"
        " structural promise.",
        'cell A { face { promise "never loses an order" } }',
        "cell A { face { promise has_face } }",
    ),
    CodeInfo(
        "A142",
        "Promise is not checked",
        "A promise, or a requirement of a `cell checker`, is an expression or an unknown name. It"
        " cannot be checked, so it always passes. Use the name of a structural promise.",
        "cell A { face { promise always_fast } }",
        "cell A { face { promise has_face } }",
    ),
    CodeInfo(
        "E142",
        "Misspelled promise",
        "The name of a promise, or of a `cell checker` requirement, closely resembles that of a"
        " structural promise. As written it would always pass. Correct the spelling.",
        "cell A { face { promise all_persistant } }",
        "cell A { face { promise all_persistent } }",
    ),
    CodeInfo(
        "E150",
        "Checker failed",
        "A `cell checker` in the program states a requirement for every cell, and this cell does"
        " not meet it. Add what the checker requires.",
        'cell checker secure { face { promise "cells need auth" }'
        " rules { check { require has_auth else NoAuth } } } cell A { }",
        'cell checker secure { face { promise "cells need auth" }'
        " rules { check { require has_auth else NoAuth } } }"
        " cell A { face { given auth: Token } }",
    ),
    CodeInfo(
        "W170",
        "Agent has no state machine",
        "An agent cell without a state machine can do anything at any time. Add a `state` section"
        " to make its behavior verifiable.",
        "cell agent Helper { on run() { 1 } }",
        "cell agent Helper { state work { initial: idle idle -> busy busy -> idle }"
        " on run() { 1 } }",
    ),
    CodeInfo(
        "E180",
        "Variant declared in two types",
        "Two sum types declare the same variant. Variant names are unqualified and visible"
        " throughout the program, so they must be unique. Rename one of them.",
        "cell type A { variants { On Off } } cell type B { variants { On } } cell M { }",
        "cell type A { variants { On Off } } cell type B { variants { Lit } } cell M { }",
    ),
    CodeInfo(
        "E181",
        "Non-exhaustive match",
        "All arms of a `match` are variants of one type, but some variants are not covered. For"
        " those, the `match` would silently evaluate to `()`. Add the missing arms.",
        "cell type T { variants { Red Green } }" " cell A { on f(v: T) { match v { Red -> 1 } } }",
        "cell type T { variants { Red Green } }"
        " cell A { on f(v: T) { match v { Red -> 1 Green -> 2 } } }",
    ),
    CodeInfo(
        "E182",
        "Unknown state machine type",
        "`state m: T` declares that the states of `m` are variants of the sum type `T`, but there"
        " is no such type. Declare the type or correct its name.",
        "cell A { state m: T { initial: Red Red -> Green } }",
        "cell type T { variants { Red Green } }"
        " cell A { state m: T { initial: Red Red -> Green } }",
    ),
    CodeInfo(
        "E183",
        "State is not a variant of its type",
        "A state machine declared with a sum type uses a state that is not a variant of that type,"
        " or a handler transitions to such a state. Correct the name or add the variant.",
        "cell type T { variants { Red Green } }"
        " cell A { state m: T { initial: Red Red -> Blue } }",
        "cell type T { variants { Red Green } }"
        " cell A { state m: T { initial: Red Red -> Green } }",
    ),
    CodeInfo(
        "E190",
        "Nondeterministic operation in a deterministic handler",
        "A `[deterministic]` handler must return the same result for the same arguments. It cannot"
        " use clocks, randomness, models, the network or files, call other cells, or write memory."
        " Pass such values as arguments, or remove the annotation.",
        "cell A { on f() [deterministic] { now() } }",
        "cell A { on f(at: Int) [deterministic] { at + 1 } }",
    ),
    CodeInfo(
        "E191",
        "Model lacks a required capability",
        "A `think()` call requires a capability that soma.toml does not list for the configured"
        " model. Use a model that has it, or remove the requirement.",
        "cell agent A [model: small] { state m { initial: a a -> b }"
        ' on f() { think("look", "", map("requires", list("vision"))) } }',
        "cell agent A [model: small] { state m { initial: a a -> b }" ' on f() { think("look") } }',
    ),
    CodeInfo(
        "E192",
        "Cost limit exceeded",
        "The bounds of one handler's `think()` and HTTP calls add up to more than the `cost`"
        " section allows. A loop with `[loop_bound(N)]` counts N times. Lower the bounds or raise"
        " the limit.",
        'cell A { cost { latency: 5s } on f() { http_get("http://a.example/") } }',
        'cell A { cost { latency: 30s } on f() { http_get("http://a.example/") } }',
    ),
    CodeInfo(
        "W193",
        "Cost limit cannot be proved",
        "A `think()` call without `max_tokens`, or a `while` loop without `[loop_bound(N)]`, has"
        " unbounded cost. Add the missing bound.",
        'cell A { cost { tokens: 500 } on f() { think("hello") } }',
        'cell A { cost { tokens: 500 } on f() { think("hello", "", map("max_tokens", 100)) } }',
    ),
    CodeInfo(
        "N194",
        "Cost limit proved",
        "No handler can exceed the limits in the `cost` section. No action is needed.",
        "cell A { cost { tokens: 500 } on f() { 1 } }",
        "cell A { on f() { 1 } }",
    ),
    CodeInfo(
        "E188",
        "Rejection without an error status",
        '`require … else 404 "no such order"` rejects the request with that status and value. A'
        " status below 400 would not tell the client that the request failed. Use an error status.",
        'cell A { on f(n: Int) { require n > 0 else 200 "too little" n } }',
        'cell A { on f(n: Int) { require n > 0 else 422 "too little" n } }',
    ),
)
