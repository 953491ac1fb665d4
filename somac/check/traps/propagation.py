"""Errors that `?` returns as a Map, in places where that Map is taken for a success."""

from __future__ import annotations

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.diagnostics import Diagnostic
from ...resolve.bodies import Body
from ...resolve.call_syntax import calls
from ..context import CheckContext
from .findings import insert, trap
from .statements import discarded, tails


def check_propagation(context: CheckContext) -> Iterator[Diagnostic]:
    """Yield the calls that lose a helper's failure, and the routes that send one as a success."""
    bodies = [body for body in context.bodies if not (body.is_test or body.native)]
    passing = [body for body in bodies if _propagations(context, body)]
    for body in context.effects.graph.reaching(passing) if passing else ():
        if not body.is_test:
            yield from _ignored_failures(context, body)
        if body.handler and body.handler.routes:
            yield from _successful_errors(context, body)


def _propagations(context: CheckContext, body: Body) -> list[n.Propagate]:
    """Return each `?` that leaves the body, and not just a lambda in it."""
    nodes = context.resolution.nodes(body)
    marks = [node for node in nodes if type(node) is n.Propagate and not context.types.raises(node)]
    lambdas = [node for node in nodes if type(node) is n.Lambda] if marks else []
    nested = {id(inner) for function in lambdas for inner in walk(function)}
    return [mark for mark in marks if id(mark) not in nested]


def origins(context: CheckContext, body: Body, value: n.Node) -> Iterator[tuple[n.Node, bool]]:
    """Yield the expressions whose value `value` may be, and whether a `?` has passed it on."""
    pending, seen = [(body, value, False)], set()
    while pending:
        body, node, is_passed = pending.pop()
        if (id(node), is_passed) in seen:
            continue
        seen.add((id(node), is_passed))
        nodes, sources = context.resolution.nodes(body), list(tails(node))[1:]
        if node is body.root:
            sources += (exit.value for exit in nodes if isinstance(exit, n.Return))
            pending += ((body, mark.value, True) for mark in _propagations(context, body))
        elif isinstance(node, n.Name):
            writes = (write for write in nodes if isinstance(write, n.Let | n.Assign))
            sources += (write.value for write in writes if write.name == node.name)
        pending += ((body, source, is_passed) for source in sources)
        if callee := context.resolution.callee(body, node):
            pending.append((callee, callee.root, is_passed))
        elif not sources:
            yield node, is_passed


def unexamined(context: CheckContext, body: Body) -> Iterator[tuple[n.Node, bool]]:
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


def _ignored_failures(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    for node, is_dropped in unexamined(context, body):
        callee = context.resolution.callee(body, node)
        if callee and any(is_passed for _, is_passed in origins(context, body, node)):
            message = f"'{callee.name}' may return an error through `?`, which is ignored here"
            fix = "add `?` to pass it on, or test `.error`; `let _ = …` discards it"
            # `?` also unwraps a `value`, so only a result that is unused is sure to stay the same.
            is_safe = is_dropped and isinstance(node, n.Call)
            yield trap("A456", message, node, fix, *[insert(node.span.end, "?")] * is_safe)


def _successful_errors(context: CheckContext, route: Body) -> Iterator[Diagnostic]:
    types = context.types
    if types.declarations.result(route).kind not in ("Any", "Map"):
        return  # the type either declares its `error`, or gets A444
    for node, is_passed in origins(context, route, route.root):
        message = f"if `?` passes on an error from here, '{route.name}' commits and sends a success"
        if not is_passed:
            continue
        if isinstance(node, n.Try):
            if not context.program.has.passed_failures:
                yield trap("A456", message, node, "remove `try` and `?`, so that the call fails")
        elif any(option.is_error for option in types.of(node).options) or any(
            call.name.startswith("http_") for call in calls([node])
        ):
            yield trap("A456", message, node, "fail with `require … else STATUS` or `fail(…)`")
