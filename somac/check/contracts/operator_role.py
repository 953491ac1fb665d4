"""Reports a session or a token with the role `operator`, which opens no dashboard.

The runtime rejects that role too, but only when its holder logs in, perhaps during an incident.
"""

from collections.abc import Iterator
from itertools import starmap

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.declarations.identity_handlers import SESSION_ROLES, identity_handlers
from ...frontend.diagnostics import Diagnostic
from ...resolve.access.rights import client_handlers
from ...resolve.code.bodies import Body, handler_body
from ...resolve.code.call_syntax import literal_string
from ..context import CheckContext, diagnose
from .user_names import names_user

_FIX = (
    'write "soma:operator" to open the dashboard and all rows, or give the program\'s own role '
    "another name"
)


def check_operator_role(context: CheckContext) -> Iterator[Diagnostic]:
    """Report each literal `"operator"` that becomes a role of a session or a token."""
    pending: list[tuple[Body, n.Node]] = [
        (operation.body, operation.args[1])
        for entry in client_handlers(context.program)
        for operation, _ in context.effects.reached(entry, Effect.ANY)
        if names_user(operation) and len(operation.args) > 1
    ]
    for body in starmap(handler_body, identity_handlers(context.program, SESSION_ROLES)):
        pending += ((body, result) for result in _results(context, body))
    seen: set[int] = set()
    while pending:
        body, node = pending.pop()
        if id(node) in seen:
            continue
        seen.add(id(node))
        if literal_string(node) == "operator":
            yield diagnose("E560", 'a session or token cannot have the role "operator"', node, _FIX)
        pending += _sources(context, body, node)


def _sources(context: CheckContext, body: Body, node: n.Node) -> list[tuple[Body, n.Node]]:
    """Return the expressions whose values become the value of `node`, or items of it."""
    parts: list[n.Node] = []
    match node:
        case n.ListLit(items) | n.Call("push", items):
            parts += items
        case n.Binary("+" | "??", left, right) if context.types.of(node).kind != "String":
            parts += left, right
        case n.Block((*_, last)) | n.ExprStmt(last):
            parts.append(last)
        case n.If(_, then, otherwise):
            parts += filter(None, (then, otherwise))
        case n.Match(_, arms):
            parts += (arm.body for arm in arms)
        case n.Name(name):
            nodes = context.resolution.nodes(body)
            parts += (x.value for x in nodes if isinstance(x, n.Let | n.Assign) and x.name == name)
        case n.Call() | n.Method():
            callees = [edge.callee for edge in context.effects.graph.edges_at(body, node)]
            return [(callee, result) for callee in callees for result in _results(context, callee)]
    return [(body, part) for part in parts]


def _results(context: CheckContext, body: Body) -> list[n.Node]:
    returns = (node.value for node in context.resolution.nodes(body) if isinstance(node, n.Return))
    return [body.root, *returns]
