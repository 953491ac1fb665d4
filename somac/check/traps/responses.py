"""HTTP responses that look like failures, but neither stop their caller nor roll anything back."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import pairwise

from ...frontend import nodes as n
from ...frontend.ast_walk import children, walk
from ...frontend.catalogue.builtins import RESPONSE_BUILDERS, Effect
from ...frontend.diagnostics import Diagnostic
from ...frontend.syntax.foreign_syntax import code_only
from ...frontend.text_edits import Edit
from ...resolve.annotations.routes import COMMIT_ON_ERROR
from ...resolve.code.bodies import Body
from ...resolve.code.effects import Operation
from ...resolve.web.error_messages import searched_messages
from ..context import CheckContext
from .findings import insert, trap
from .propagation import origins
from .statements import discarded


def check_responses(context: CheckContext) -> Iterator[Diagnostic]:
    """Yield the responses that are discarded, and the error statuses that follow a write."""
    resolution = context.resolution
    building = [body for body in context.bodies if any(map(_is_response, resolution.nodes(body)))]
    for body in context.effects.graph.reaching(building):
        if body.cell.kind != "test":
            yield from _discarded(context, body)
            yield from _committed_errors(context, body)


def check_searched_messages(context: CheckContext) -> Iterator[Diagnostic]:
    """Yield the searches that keep an error handler's messages in the runtime's own words."""
    program = context.program
    for node in searched_messages(program):
        message = "because of this search, `message` names slots and constructs of the language"
        fix = "search in `detail`, which always does; `message` is then worded for clients"
        edit = Edit(node.span.end - len(node.name), node.span.end, "detail")
        yield trap(
            "A497", message, node, fix, *([edit] if node.span.text.endswith(node.name) else [])
        )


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


def _unexamined(context: CheckContext, body: Body) -> Iterator[tuple[n.Node, bool]]:
    """Yield the expressions whose value nothing looks at, and whether it is dropped at once."""
    nodes, scopes = context.resolution.nodes(body), context.resolution.scopes(body)
    dropped = {id(value) for value in discarded(body, nodes)}
    # These uses put a value into a result without looking at it.
    wrapped = {
        id(value)
        for node in nodes
        if isinstance(node, n.Call) and node.sugar and node.name == "map"
        for value in node.args
    }
    for let in (node for node in nodes if isinstance(node, n.Let) and node.name[0] != "_"):
        uses = (use for use in nodes if scopes.var(use) is scopes.var(let) and use is not let)
        if all(id(use) in wrapped for use in uses):
            wrapped.add(id(let.value))
    unused = dropped | wrapped
    yield from ((node, id(node) in dropped) for node in nodes if id(node) in unused)


def _discarded(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    for node, is_dropped in _unexamined(context, body):
        call = node.value if isinstance(node, n.Propagate) else node  # `?` ignores a response
        callee = context.resolution.callee(body, call)
        if not (callee and (responses := _responses(context, body, call))):
            continue
        message = f"'{callee.name}' may return a response, which is not sent from here"
        fix = "return it, or discard it with `let _ = …`"
        edits = [insert(node.span.start, "let _ = ")] if is_dropped else []
        status = _error_status(context, body, call)
        if status and context.effects.summary(callee) & Effect.WRITE_DATA:
            fix = f"return it; `fail({status}, …)` in '{callee.name}' would also undo its writes"
            edits = []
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


def _committed_errors(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    handler = body.handler
    if handler is None or COMMIT_ON_ERROR in handler.annotations:
        return
    if context.types.signatures.is_job(body) and not handler.routes:
        return  # the status fails the job
    returned = set(map(id, _responses(context, body, body.root)))
    pending: list[tuple[n.Node, ...]] = [(body.root,)]
    while pending:
        *_, node = path = pending.pop()
        pending += ((*path, child) for child in reversed(children(node)))
        built = _responses(context, body, node) if isinstance(node, n.Call) else ()
        status = returned.intersection(map(id, built)) and _error_status(context, body, node)
        if status and (write := _earlier_write(context, body, path)):
            place = f"{write.node.span.source.path}:{write.node.site.line}"
            message = f"this responds with {status}, but the write at {place} is still committed"
            fix = f"declare `[{COMMIT_ON_ERROR}]` if the write must stay, or else test before it"
            yield trap("A481", message, node, fix, _annotated(handler))


def _earlier_write(context: CheckContext, body: Body, path: Sequence[n.Node]) -> Operation | None:
    """Return a write that may run before the last node of a `path` from the body's root.

    A write whose outcome decides on the response, as in `if !rows.delete(id)`, does not count.
    """
    branches = (node for node in path if isinstance(node, n.If | n.Match))
    tested = {x.name for one in branches for x in walk(children(one)[0]) if type(x) is n.Name}
    repeats = False
    earlier: list[n.Node] = []
    for parent, child in pairwise(path):
        if isinstance(parent, n.Block):
            at = next(at for at, statement in enumerate(parent.statements) if statement is child)
            earlier += parent.statements[:at] + (parent.statements[at + 1 :] if repeats else ())
        repeats = isinstance(parent, n.For | n.While)
    kept = (one for one in earlier if not (isinstance(one, n.Let) and one.name in tested))
    nodes = (node for statement in kept for node in walk(statement, _may_continue))
    operations = context.effects.within(body, nodes)
    return next((one for one in operations if one.effects & Effect.WRITE_DATA), None)


def _may_continue(node: n.Node) -> bool:
    return not (isinstance(node, n.Block) and any(type(one) is n.Return for one in node.statements))


def _annotated(handler: n.Handler) -> Edit:
    header = code_only(handler.span.source.text)[: handler.body.span.start].rstrip()
    if header.endswith("]"):
        return insert(len(header[:-1].rstrip(", \n")), f", {COMMIT_ON_ERROR}")
    return insert(len(header), f" [{COMMIT_ON_ERROR}]")
