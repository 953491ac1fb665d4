"""Follows an argument back to the literals, settings and other expressions that it may be."""

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.program import Program
from ..annotations.routes import is_redraw_handler
from ..code.bodies import Body
from ..code.effects import effects_of
from ..code.name_resolution import resolve

_Source = tuple[Body, n.Node]


def argument_sources(program: Program, body: Body, argument: n.Node) -> Iterator[n.Node]:
    """Yield the expressions whose value `argument` may have.

    A parameter yields its callers' arguments, and also itself if it may get other values.
    """
    pending: list[_Source] = [(body, argument)]
    seen: set[int] = set()
    for owner, node in pending:  # grows during iteration
        if id(node) not in seen:
            seen.add(id(node))
            sources = _direct_sources(program, owner, node)
            if any(source is node for _, source in sources):
                yield node
            pending += sources


def _direct_sources(program: Program, body: Body, node: n.Node) -> list[_Source]:
    resolution = resolve(program)
    match node:
        case n.Binary("??", first, second) | n.If(_, first, n.Block() | n.If() as second):
            return [(body, first), (body, second)]
        case n.Block((*_, last)) | n.ExprStmt(last) | n.Return(last):
            return [(body, last)]
        case n.Match(_, arms):
            return [(body, arm.body) for arm in arms]
        case n.Call() if callee := resolution.callee(body, node):
            exits = (x for x in resolution.nodes(callee) if isinstance(x, n.Return))
            return [(callee, result) for result in (callee.root, *exits)]
        case n.Name():
            return _values(program, body, node) or [(body, node)]
    return [(body, node)]


def _values(program: Program, body: Body, name: n.Name) -> list[_Source]:
    """Return what a `let` or a parameter is given, unless it is assigned afterwards."""
    resolution = resolve(program)
    scopes, nodes = resolution.scopes(body), resolution.nodes(body)
    var = scopes.var(name)
    writes = [x for x in nodes if isinstance(x, n.Let | n.Assign) and scopes.var(x) is var]
    if var is not None and var.origin == "let" and len(writes) == 1:
        return [(body, writes[0].value)]
    if var is None or var.origin != "param" or writes or name.name not in body.params:
        return []
    position = body.params.index(name.name)
    edges = effects_of(program).graph.callers(body)
    values: list[_Source] = [(x.caller, x.args[position]) for x in edges if x.args[position:]]
    has_clients = body.handler and (body.handler.routes or is_redraw_handler(program, body.handler))
    is_private = body.name.startswith("_") and not has_clients
    return values if is_private and len(values) == len(edges) else [*values, (body, name)]
