"""Checks the code that goes with a rate limit: its resets, and the failures that it counts."""

from collections.abc import Iterator

from somart.core.model.rate_limits import RESET_BUILTIN, limits_to_reset

from ...frontend import nodes as n
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import sections
from ...resolve.annotations.rate_limits import rate_limits_of
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import calls, literal_string, options
from ..context import CheckContext, error


def check_login_limits(context: CheckContext) -> Iterator[Diagnostic]:
    for body in context.bodies:
        yield from _uncounted_failures(context, body)
        for call in context.written_builtins(body):
            if call.name == RESET_BUILTIN and len(call.args) == 2:
                yield from _unknown_limit(context, call)


def _unknown_limit(context: CheckContext, reset: n.Call) -> Iterator[Diagnostic]:
    owner, keys = literal_string(reset.args[0]), options(reset.args)
    if owner is None or not keys:  # the call itself reports what is computed
        return
    declared = (
        limit
        for cell in context.program.live
        for handler in sections(cell, n.Handler)
        for limit in rate_limits_of(context.program, cell, handler)
    )
    try:
        limits_to_reset(declared, owner, keys)
    except LookupError as problem:
        fix = f'name a handler and the keys of its limit: `{RESET_BUILTIN}("login", {{ email }})`'
        yield error("E407", "invalid_route", f"`{RESET_BUILTIN}`: {problem}", reset, fix)


def _uncounted_failures(context: CheckContext, body: Body) -> Iterator[Diagnostic]:
    """Report a login that responds to a wrong password with a page or a redirect."""
    if body.handler is None:
        return
    limits = rate_limits_of(context.program, body.cell, body.handler)
    if not any(limit.only_failures for limit in limits):
        return
    reached = context.effects.graph.reachable([body])
    nodes = [*context.resolution.nodes(callee) for callee in reached]
    names = {call.name for call in calls(nodes)}
    may_fail = "response" in names or any(isinstance(node, n.Require) for node in nodes)
    if "check_password" in names and not may_fail:
        message = f"rate limit of '{body.name}': a wrong password would not count as a failure"
        fix = "give it a status of 400 or more, as with `response(401, page)`"
        yield error("E407", "invalid_route", message, body.handler, fix)
