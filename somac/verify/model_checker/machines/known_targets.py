"""The states that a computed target of `transition` may name.

on pay(id: String) { _go(id, "paid") }
on send(id: String) { _go(id, "sent") }
on _go(id: String, to: String) { transition(id, to) }       "paid" and "sent"
"""

from functools import partial

from ....flow.origins import OriginFinder, Role
from ....flow.term_graph import term_graph
from ....flow.terms import Origin
from ....frontend import nodes as n
from ....frontend.program import Program, per_program
from ....resolve.code.bodies import Body
from ....resolve.code.name_resolution import resolve

VALUES_MAX = 64  # Beyond this, a target counts as computed.


def known_targets(program: Program, body: Body, target: n.Node) -> list[str]:
    """Return the possible states of a target, or [] if it may be any."""
    resolution = resolve(program)
    if (state := resolution.state(body, target)) is not None:
        return [state]
    states = set()
    for origin in _finder(program).alternatives(term_graph(program).term(body, target)):
        if origin is None or origin.path:
            return []
        if (state := resolution.state(origin.mark.body, origin.mark.node)) is None:
            return []
        states.add(state)
    return sorted(states) if len(states) <= VALUES_MAX else []


@per_program
def _finder(program: Program) -> OriginFinder:
    return OriginFinder(partial(_role, program))


def _role(program: Program, origin: Origin) -> Role:
    """Stop at a state, and where a value comes from outside the running version of the program."""
    body, node = origin.mark.body, origin.mark.node
    is_stored = origin.mark.slot is not None or isinstance(node, n.Later)
    is_open = not body.name.startswith("_") or program.is_generated(body.name)
    is_given = is_open and isinstance(node, n.Name) and node.name in body.params
    is_state = resolve(program).state(body, node) is not None
    return Role.SOURCE if is_stored or is_given or is_state else Role.PASSAGE
