"""Diagnostic codes for state machines and their transitions."""

from __future__ import annotations

from ..frontend.codes import CodeInfo

CODES: tuple[CodeInfo, ...] = (
    CodeInfo(
        "E230",
        "Transition to an unknown state",
        "The literal target of a `transition` is not a state of any of the cell's state machines,"
        " so the transition is always rejected. (A cell without a state machine uses the program's"
        " only one.) Correct the name or declare the state.",
        "cell A { state order { initial: new new -> paid } on pay(id: String) { transition(id,"
        ' "payed") } }',
        "cell A { state order { initial: new new -> paid } on pay(id: String) { transition(id,"
        ' "paid") } }',
    ),
    CodeInfo(
        "E231",
        "Ambiguous target state",
        "`transition` names only the target state, and two of the cell's state machines have that"
        " state. The transition would always apply to the one declared first. Rename the state in"
        " one of them.",
        "cell A { state payment { initial: open open -> cancelled }"
        " state parcel { initial: packed packed -> cancelled }"
        ' on cancel(id: String) { transition(id, "cancelled") } }',
        "cell A { state payment { initial: open open -> cancelled }"
        " state parcel { initial: packed packed -> returned }"
        ' on cancel(id: String) { transition(id, "cancelled") } }',
    ),
    CodeInfo(
        "E232",
        "Transition inside a guard",
        "A guard decides whether a transition is allowed, so it must not make one itself: that"
        " would change the state on which the decision is based. At run time, a transition is"
        " rejected if its guard has changed the entity's state. Move the `transition` call out of"
        " the guard.",
        "cell A { state m { initial: new new -> paid { guard { free(_id) } } new -> void }"
        ' on free(id: String) { transition(id, "void") true } }',
        "cell A { state m { initial: new new -> paid { guard { free(_id) } } new -> void }"
        ' on free(id: String) { get_status(id) == "new" } }',
    ),
    CodeInfo(
        "E233",
        "Initial state has no outgoing transition",
        "Every entity starts in the initial state, and no transition leaves it, so every"
        " `transition` call would be rejected. Correct the name of the initial state or add a"
        " transition.",
        "cell A { state m { initial: opne open -> done } }",
        "cell A { state m { initial: open open -> done } }",
    ),
    CodeInfo(
        "A306",
        "Transition always fails",
        "A `transition` inside `try` names a state that none of the cell's state machines has."
        " Correct the name or declare the state.",
        'cell A { state m { initial: a a -> b } on f() { try { transition("x", "gone") } } }',
        'cell A { state m { initial: a a -> b } on f() { try { transition("x", "b") } } }',
    ),
    CodeInfo(
        "A344",
        "Comparison with an unknown state",
        "The result of `get_status` is compared with a string that is not a state of any of the"
        " cell's state machines, so `==` is always false and `!=` is always true. Correct the"
        " name.",
        "cell A { state order { initial: new new -> shipped }"
        ' on late(id: String) { get_status(id) != "shiped" } }',
        "cell A { state order { initial: new new -> shipped }"
        ' on late(id: String) { get_status(id) != "shipped" } }',
    ),
    CodeInfo(
        "A312",
        "States are lost on restart",
        "The states of entities are stored on disk only if the program has a persistent slot. This"
        " program has none, so every entity returns to its initial state on restart; a coupon, for"
        " example, could be redeemed again. Make a slot `[persistent]`.",
        "cell A { state coupon { initial: fresh fresh -> used }"
        ' on redeem(id: String) { transition(id, "used") } }',
        "cell A { memory { used: Map<String, Int> [persistent] }"
        " state coupon { initial: fresh fresh -> used }"
        ' on redeem(id: String) { transition(id, "used") } }',
    ),
)
