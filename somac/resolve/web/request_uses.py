"""Whether a program can see `req.url`, which the server otherwise does not compute."""

from ...frontend import nodes as n
from ...frontend.program import Program, python_of
from ..code.bodies import Body
from ..code.callgraph import call_graph
from ..code.name_resolution import resolve

_OTHER_FIELDS = (
    *("via", "method", "path", "query", "headers", "cookies", "body", "base64", "files"),
    *("ip", "user", "roles", "claims"),
)
"""Listed, because `req.values` or `req.entries` would include the URL."""


def reads_request_url(program: Program) -> bool:
    """Return whether a request is used other than by its other fields, or passed on as such."""
    return any(_may_read_url(program, body) for body in call_graph(program).bodies)


def _may_read_url(program: Program, body: Body) -> bool:
    if body.handler is None or not (names := program.requests(body.handler)):
        return False
    if python_of(body.handler):
        return True
    resolution, harmless = resolve(program), set[int]()
    for node in resolution.nodes(body):
        if isinstance(node, n.Field) and node.name in _OTHER_FIELDS:
            harmless.add(id(node.target))
        elif isinstance(node, n.Call) and (callee := resolution.callee(body, node)):
            requests = program.requests(callee.handler) if callee.handler else ()
            passed = zip(callee.params, node.args, strict=False)
            harmless.update(id(arg) for name, arg in passed if name in requests)
    uses = (x for x in resolution.nodes(body) if isinstance(x, n.Name) and x.name in names)
    return not harmless.issuperset(map(id, uses))
