"""The type of `_id` in state timeouts, guards and effects.

A state machine stores its ids as Strings. Code that is valid with a String keeps that meaning, and
other code sees the type of the ids that the program passes to `transition`.
"""

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.program import sections
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import calls, literal_string
from ...resolve.code.callgraph import CallGraph
from ...resolve.code.scopes import Scopes
from .. import model as t
from ..context import BodyContext
from ..conversions import Action, Conversion
from ..findings import NodeFacts

ENTITY_BODIES = ("after", "guard", "effect")


def is_entity_id(body: Body, scopes: Scopes, node: n.Node) -> bool:
    """Return whether a node reads the id of the entity for which a body runs."""
    if body.kind not in ENTITY_BODIES or node != n.Name("_id"):
        return False
    var = scopes.var(node)
    return var is not None and var.origin == "param"


def convert_entity_id(context: BodyContext, node: n.Node, type_name: str) -> None:
    """Give a node this type at run time, if it is `_id`."""
    if is_entity_id(context.body, context.scopes, node):
        context.facts.first_conversions[id(node)] = Conversion(Action.ENTITY_ID, layout=type_name)


def id_types(graph: CallGraph, facts: NodeFacts, body: Body) -> set[str]:
    """Return the names of the types of the ids in the state machine that a body belongs to."""
    resolution, targets, names = graph.resolution, set(_targets(body)), set()
    for caller in graph.bodies:
        if caller.is_test or resolution.machine_cell(caller.cell) is not body.cell:
            continue
        for call in calls(resolution.nodes(caller)):
            if call.name != "transition" or len(call.args) != 2:
                continue
            is_own_id = is_entity_id(caller, resolution.scopes(caller), call.args[0])
            if is_own_id and set(_targets(caller)) == targets:
                continue
            if literal_string(call.args[1]) in (None, *targets):
                id_type = facts.types.get(id(call.args[0]), t.ANY)
                names.add("Any" if is_own_id else id_type.name or id_type.kind)
    return names


def _targets(body: Body) -> Iterator[str]:
    """Yield the target states of the machine of a state timeout, a guard or an effect."""
    awaited = {timer.state for timer in sections(body.cell, n.After) if timer.body is body.root}
    for machine in sections(body.cell, n.Machine):
        if any(
            body.root is edge.guard
            or body.root is edge.effect
            or awaited & {edge.source, edge.target}
            for edge in machine.transitions
        ):
            yield from (edge.target for edge in machine.transitions)
