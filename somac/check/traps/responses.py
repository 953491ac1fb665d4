"""Responses that their caller discards, and searches in the message of an error response."""

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import RESPONSE_BUILDERS, Effect
from ...frontend.diagnostics import Diagnostic
from ...frontend.text_edits import Edit
from ...resolve.code.bodies import Body
from ...resolve.web.error_messages import searched_messages
from ..context import CheckContext
from .findings import trap
from .propagation import origins
from .statements import discarded


def check_responses(context: CheckContext) -> Iterator[Diagnostic]:
    """Yield the responses that are discarded."""
    resolution = context.resolution
    building = [body for body in context.bodies if any(map(_is_response, resolution.nodes(body)))]
    for body in context.effects.graph.reaching(building):
        if body.cell.kind != "test":
            yield from _discarded(context, body)


def check_searched_messages(context: CheckContext) -> Iterator[Diagnostic]:
    """Yield the searches in an error's `message` for what only its `detail` has."""
    for node in searched_messages(context.program):
        message = "this searches in `message` for the runtime's own wording, which it never has"
        fix = "search in `detail`, and keep sending `message` to clients"
        edit = Edit(node.span.end - len(node.name), node.span.end, "detail")
        edits = [edit] if node.span.text.endswith(node.name) else []
        yield trap("A497", message, node, fix, *edits)


def _is_response(node: n.Node) -> bool:
    return isinstance(node, n.Call) and node.name in RESPONSE_BUILDERS


def _responses(context: CheckContext, body: Body, value: n.Node) -> list[n.Call]:
    """Return the calls that build the responses which `value` may be."""
    sources = (node for node, _ in origins(context, body, value))
    return [node for node in sources if isinstance(node, n.Call) and _is_response(node)]


def _error_status(context: CheckContext, body: Body, value: n.Node) -> int | None:
    """Return a status of 400 or above that a response may have, also through `_send(404, …)`."""
    responses = _responses(context, body, value)
    statuses = [call.args[0] for call in responses if call.args]
    if isinstance(value, n.Call) and (callee := context.resolution.callee(body, value)):
        passed = zip(map(n.Name, callee.params), value.args, strict=False)
        statuses += [argument for param, argument in passed if param in statuses]
    literals = (node for status in statuses for node, _ in origins(context, body, status))
    return next((one.value for one in literals if type(one) is n.Int and one.value >= 400), None)


def _unexamined(context: CheckContext, body: Body) -> Iterator[n.Node]:
    """Yield the expressions whose value nothing looks at."""
    nodes, scopes = context.resolution.nodes(body), context.resolution.scopes(body)
    dropped = {id(value) for value in discarded(body, nodes)}
    # These uses put a value into a result without looking at it.
    wrapped = {id(value) for node in nodes if isinstance(node, n.MapLit) for value in node.args}
    for let in (node for node in nodes if isinstance(node, n.Let) and node.name[0] != "_"):
        uses = (use for use in nodes if scopes.var(use) is scopes.var(let) and use is not let)
        if all(id(use) in wrapped for use in uses):
            wrapped.add(id(let.value))
    unused = dropped | wrapped
    yield from (node for node in nodes if id(node) in unused)


def _discarded(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    for node in _unexamined(context, body):
        call = node.value if isinstance(node, n.Propagate) else node  # `?` ignores a response
        callee = context.resolution.callee(body, call)
        if not (callee and (responses := _responses(context, body, call))):
            continue
        message = f"'{callee.name}' may return a response, which is not sent from here"
        fix = "return it, or discard it with `let _ = …`"
        edits = []
        status = _error_status(context, body, call)
        if status and context.effects.summary(callee) & Effect.WRITE_DATA:
            fix = f"return it; `fail({status}, …)` in '{callee.name}' would also undo its writes"
        elif status:
            fix = f"write `fail({status}, …)` in '{callee.name}', which stops its callers too"
            edits = _as_failures(responses, node)
        yield trap("A480", message, node, fix, *edits)


def _as_failures(responses: list[n.Call], use: n.Node) -> list[Edit]:
    """Return the edits that make a helper fail, if that loses no header."""
    edits = []
    for call in responses:
        match call:
            case n.Call("response", (n.Int(status), _), piped=False) if status >= 400:
                if call.span.source is use.span.source:
                    edits.append(Edit(call.span.start, call.span.start + len(call.name), "fail"))
    return edits if len(edits) == len(responses) else []
