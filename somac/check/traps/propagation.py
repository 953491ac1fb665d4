"""Errors that `?` returns as a Map, in places where that Map is taken for a success."""

from collections.abc import Iterator
from dataclasses import replace

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.diagnostics import Diagnostic
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import calls
from ...resolve.code.jobs import is_step_job
from ..context import CheckContext
from .findings import insert, trap
from .result_uses import ResultUses, called_handler
from .statements import discarded, tails

_IN_LAMBDA = "`?` only leaves the lambda: use it in a `for` loop, or test `.error` of each result"


def check_propagation(context: CheckContext) -> Iterator[Diagnostic]:
    """Yield the calls that lose a helper's failure, and the routes that send one as a success."""
    bodies = [body for body in context.bodies if not body.is_test]
    for body in bodies:
        yield from _failing_lambdas(context, body)
    passing = [body for body in bodies if _propagations(context, body)]
    if not passing:
        return
    for body in context.effects.graph.reaching(passing):
        if not (body.is_test or is_step_job(context.program, body)):
            yield from _ignored_failures(context, body)
            yield from _failing_receivers(context, body)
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
            writes = (write for write in nodes if isinstance(write, (n.Let, n.Assign)))
            sources += (write.value for write in writes if write.name == node.name)
        pending += ((body, source, is_passed) for source in sources)
        if callee := called_handler(context, body, node):
            pending.append((callee, callee.root, is_passed))
        elif not sources:
            yield node, is_passed


def _passed_errors(context: CheckContext, body: Body, value: n.Node) -> list[n.Node]:
    """Return the origins of `value` that a `?` has passed on."""
    return [node for node, is_passed in origins(context, body, value) if is_passed]


def _is_plain_error(context: CheckContext, origin: n.Node) -> bool:
    """Return whether an expression may be a Map with an `error` that `try` has not made."""
    if isinstance(origin, n.Try):
        return False
    is_request = any(call.name.startswith("http_") for call in calls([origin]))
    return is_request or any(option.is_error for option in context.types.of(origin).options)


def _reports_result(context: CheckContext, body: Body, errors: list[n.Node]) -> bool:
    """Return whether these errors, as the result of `body`, reach a caller or fail the call."""
    if body.kind not in ("every", "after", "effect", "guard"):
        return body.kind == "handler"
    is_plain = any(_is_plain_error(context, error) for error in errors)
    return not is_plain


def _ignored_failures(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    nodes, uses = context.resolution.nodes(body), ResultUses(context, body)
    dropped = set(map(id, discarded(body, nodes)))
    for node in nodes:
        callee = called_handler(context, body, node)
        if not (callee and (errors := _passed_errors(context, body, node))):
            continue
        if uses.is_examined(node) or _is_examined_after_step(context, node):
            continue
        if uses.is_returned(node) and _reports_result(context, body, errors):
            continue
        message = f"'{callee.name}' may return an error through `?`, which is ignored here"
        if uses.enclosing_lambda(node):
            yield trap("A456", message, node, _IN_LAMBDA)
            continue
        fix = "add `?` to pass it on, or test `.error`; `let _ = …` discards it"
        # `?` also unwraps a `value`, so only a result that is unused is sure to stay the same.
        edits = [insert(node.span.end, "?")] if id(node) in dropped else []
        yield trap("A456", message, node, fix, *edits)


def _failing_lambdas(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    """Report each `?` whose error becomes the result of a lambda, where nothing examines it."""
    marks = [node for node in context.resolution.nodes(body) if type(node) is n.Propagate]
    if not marks:
        return
    uses = ResultUses(context, body)
    for mark in marks:
        value = mark.value
        if not (uses.enclosing_lambda(mark) and context.types.may_be_error(value)):
            continue
        if called_handler(context, body, value) and _passed_errors(context, body, value):
            continue  # `_ignored_failures` judges that call
        if not (uses.is_handled(mark) or _is_examined_after_step(context, value)):
            message = "this `?` makes an error the result of the lambda, where it is ignored"
            yield trap("A456", message, mark, _IN_LAMBDA)


def _is_examined_after_step(context: CheckContext, value: n.Node) -> bool:
    """Return whether a workflow tests a result, which its lowered code may only store."""
    if context.program.sequential is None:
        return False
    sequential = replace(context, program=context.program.sequential)
    return any(
        ResultUses(sequential, body).is_examined(node)
        for body in sequential.bodies
        if isinstance(body.handler, n.Workflow)
        for node in sequential.resolution.nodes(body)
        if type(node) is type(value) and node.span == value.span
    )


def _failing_receivers(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    """Report each `emit` that commits although a receiver has left early through `?`."""
    for emit in (node for node in context.resolution.nodes(body) if isinstance(node, n.Emit)):
        for receiver in context.resolution.receivers(body.cell, emit.name):
            if _passed_errors(context, receiver, receiver.root):
                name = f"{receiver.cell.name}.{receiver.name}"
                message = f"'{name}' may return an error through `?`, which `emit` ignores"
                fix = f"in '{name}', test `.error`, then `fail(…)` to roll back or `return ()`"
                yield trap("A456", message, emit, fix)


def _successful_errors(context: CheckContext, route: Body) -> Iterator[Diagnostic]:
    if context.types.declarations.result(route).kind not in ("Any", "Map"):
        return  # the type either declares its `error`, or gets A444
    for node in _passed_errors(context, route, route.root):
        message = f"if `?` passes on an error from here, '{route.name}' commits and sends a success"
        if not isinstance(node, n.Try) and _is_plain_error(context, node):
            yield trap("A456", message, node, "fail with `require … else STATUS` or `fail(…)`")
