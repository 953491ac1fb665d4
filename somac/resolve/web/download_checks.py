"""Finds where a download's handler has admitted its caller for good (design/files.md).

require members.has(req.user) else 403 "no member"
let rows = totals(year)        ← a repeated check of access ends before this statement
stream_csv(rows)
"""

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.catalogue.builtins import ROW_STREAMS, Effect
from ...frontend.program import Program, per_program
from ..code.bodies import Body
from ..code.effects import ProgramEffects, effects_of

_DOWNLOADS = ("send_file", *ROW_STREAMS)


@per_program
def granted_statements(program: Program) -> set[int]:
    """Return the id of the first statement that follows all rejections, for each such handler."""
    effects, granted = effects_of(program), set[int]()
    for body in effects.graph.bodies:
        if not (_is_download(effects, body, _result(body)) and _ends_call(effects, body, ())):
            continue
        first = None
        for statement in reversed(body.block.statements):
            code = _result(body) if first is None else statement
            if code is None or _may_reject(effects, body, code):
                break
            first = statement
        if first is not None:
            granted.add(id(first))
    return granted


def _result(body: Body) -> n.Node | None:
    """Return the expression in the last statement of a handler."""
    if body.handler is None or not body.block.statements:
        return None
    last = body.block.statements[-1]
    return last.value if isinstance(last, n.Return | n.ExprStmt) else None


def _is_download(effects: ProgramEffects, body: Body, node: n.Node | None) -> bool:
    if not (isinstance(node, n.Call) and effects.resolution.builtin(body, node)):
        return False
    if isinstance(node, n.Update | n.Merge):  # it may add headers
        return any(_is_download(effects, body, argument) for argument in node.args)
    return node.name in _DOWNLOADS


def _ends_call(effects: ProgramEffects, body: Body, callees: tuple[int, ...]) -> bool:
    """Return whether every caller returns the result of a handler without further checks."""
    if id(body.root) in callees:
        return False
    return all(
        edge.node is _result(edge.caller)
        and _ends_call(effects, edge.caller, (*callees, id(body.root)))
        for edge in effects.graph.callers(body)
        if not edge.caller.is_test
    )


def _may_reject(effects: ProgramEffects, body: Body, code: n.Node) -> bool:
    graph = effects.graph
    nodes = list(walk(code))
    # A policy rejects the state of a hidden entity, and a stored lambda may do anything.
    opaque = Effect.STATE | Effect.INDIRECT_CALL | Effect.WRITE_JOBS
    if any(operation.effects & opaque for operation in effects.within(body, nodes)):
        return True
    if any(isinstance(node, n.Return) for node in nodes):
        return True
    called = [edge.callee for node in nodes for edge in graph.edges_at(body, node)]
    for callee in graph.reachable(called):
        nodes += effects.resolution.nodes(callee)
    return any(map(_is_rejection, nodes))


def _is_rejection(node: n.Node) -> bool:
    return isinstance(node, n.Require | n.Ensure | n.Propagate)
