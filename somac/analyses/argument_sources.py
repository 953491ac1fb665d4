"""Follows an argument back to the literals, settings and other expressions that it may be."""

from functools import partial

from ..flow.origins import OriginFinder, Role, computed_from
from ..flow.term_graph import term_graph
from ..flow.terms import Origin
from ..frontend import nodes as n
from ..frontend.program import Program, per_program
from ..resolve.code.bodies import Body
from ..resolve.code.call_syntax import literal_string
from ..resolve.code.callgraph import call_graph
from ..typecheck import infer
from ..typecheck.rules.record_sizes import is_date_part


def argument_sources(program: Program, body: Body, argument: n.Node) -> list[n.Node]:
    """Return the expressions that make an argument's value, and itself if it may have another.

    What a slot holds is such another value, since an operator or an earlier version may store any.
    """
    origins = _makers(program).alternatives(term_graph(program).term(body, argument))
    nodes = (x.mark.node if x and not x.path else argument for x in origins)
    return list({id(node): node for node in nodes}.values())


def only_literal(program: Program, body: Body, argument: n.Node) -> str:
    """Return the one String that the program may give to an argument, also by a slot, or ""."""
    if isinstance(argument, n.Str):
        return literal_string(argument) or ""
    origins = _literals(program).only_origins(term_graph(program).term(body, argument)) or ()
    texts = {literal_string(origin.mark.node) for origin in origins}
    return (texts.pop() or "") if len(texts) == 1 else ""


@per_program
def _makers(program: Program) -> OriginFinder:
    return OriginFinder(partial(_role, program))


@per_program
def _literals(program: Program) -> OriginFinder:
    def role(origin: Origin) -> Role:
        is_literal = isinstance(origin.mark.node, n.Str) and not origin.path
        return Role.SOURCE if is_literal else Role.PASSAGE

    return OriginFinder(role)


def _role(program: Program, origin: Origin) -> Role:
    mark = origin.mark
    if mark.slot:
        return Role.SOURCE
    match mark.node:
        case n.Name(name) if name in mark.body.params:
            callers = call_graph(program).callers(mark.body)
            if origin.path and callers[1:]:
                return Role.SOURCE  # a shared helper's records lead to most of the program
            is_tested = any(edge.caller.is_test for edge in callers)
            return Role.SOURCE | Role.PASSAGE if is_tested else Role.PASSAGE
        case n.Field(owner, name):
            is_made = is_date_part(infer(program).of(owner), name)
        case _:
            is_made = computed_from(origin) is not None
    return Role.SOURCE if is_made and not origin.path else Role.PASSAGE
