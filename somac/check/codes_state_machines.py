"""Diagnostic codes for state machines and their transitions."""

from __future__ import annotations

from ..frontend.codes import CodeInfo

CODES: tuple[CodeInfo, ...] = (
    CodeInfo(
        "E230",
        "A transition to a state that does not exist",
        "`transition` is called with a literal target that no state machine of the cell has (a cell"
        " without one uses the only one of the program): it is always refused.",
        "cell A { state order { initial: new new -> paid } on pay(id: String) { transition(id,"
        ' "payed") } }',
        "cell A { state order { initial: new new -> paid } on pay(id: String) { transition(id,"
        ' "paid") } }',
    ),
    CodeInfo(
        "E231",
        "A state of two state machines",
        "`transition` names the state alone, and two machines of the cell have it: the first one"
        " declared always moves, never the other. Rename the state in one of them.",
        "cell A { state payment { initial: open open -> cancelled }"
        " state parcel { initial: packed packed -> cancelled }"
        ' on cancel(id: String) { transition(id, "cancelled") } }',
        "cell A { state payment { initial: open open -> cancelled }"
        " state parcel { initial: packed packed -> returned }"
        ' on cancel(id: String) { transition(id, "cancelled") } }',
    ),
    CodeInfo(
        "E232",
        "A guard that moves",
        "A guard decides whether an instance may move, and must not move any itself: the state that"
        " the decision was about would be another one afterwards. The runtime refuses a transition"
        " whose guard has moved the instance.",
        "cell A { state m { initial: new new -> paid { guard { free(_id) } } new -> void }"
        ' on free(id: String) { transition(id, "void") true } }',
        "cell A { state m { initial: new new -> paid { guard { free(_id) } } new -> void }"
        ' on free(id: String) { get_status(id) == "new" } }',
    ),
    CodeInfo(
        "E233",
        "An initial state without a way out",
        "No arrow of the state machine leaves the state that every instance begins in: every"
        " transition would be refused.",
        "cell A { state m { initial: opne open -> done } }",
        "cell A { state m { initial: open open -> done } }",
    ),
    CodeInfo(
        "A306",
        "A transition that always fails",
        "Inside `try`, `transition` names a state that no state machine of the cell has.",
        'cell A { state m { initial: a a -> b } on f() { try { transition("x", "gone") } } }',
        'cell A { state m { initial: a a -> b } on f() { try { transition("x", "b") } } }',
    ),
    CodeInfo(
        "A344",
        "A state that no entity is ever in",
        "`get_status` is compared with a text that is no state of the cell's lifecycles: `==` is"
        " false for ever, and `!=` true.",
        "cell A { state order { initial: new new -> shipped }"
        ' on late(id: String) { get_status(id) != "shiped" } }',
        "cell A { state order { initial: new new -> shipped }"
        ' on late(id: String) { get_status(id) != "shipped" } }',
    ),
    CodeInfo(
        "A312",
        "States that a restart forgets",
        "The states of a lifecycle are stored when any slot of the program is persistent. Here none"
        " is: after a restart, every instance begins anew, and a coupon can be used again.",
        "cell A { state coupon { initial: fresh fresh -> used }"
        ' on redeem(id: String) { transition(id, "used") } }',
        "cell A { memory { used: Map<String, Int> [persistent] }"
        " state coupon { initial: fresh fresh -> used }"
        ' on redeem(id: String) { transition(id, "used") } }',
    ),
)
