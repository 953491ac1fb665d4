"""Checks that each route states who may call it, and that no call skips the rule of another."""

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.declarations.identity_handlers import IDENTITY_KINDS, identity_handlers
from ...frontend.diagnostics import Diagnostic
from ...resolve.access.policies import policies_of
from ...resolve.access.rights import client_handlers, only_redraws, rights_of
from ...resolve.annotations.access_control import (
    PUBLIC,
    SIGNED,
    USER,
    AccessPolicy,
    access_of,
    enforced_access,
)
from ...resolve.annotations.routes import is_server_hook, redraw_handler
from ...resolve.code.bodies import Body, handler_body
from ...resolve.code.jobs import job_calls
from ...resolve.web.served_handlers import is_served
from ..context import CheckContext, diagnose, error
from .user_names import names_user


def check_route_access(context: CheckContext) -> Iterator[Diagnostic]:
    """Check the access rules of all handlers that run for a client."""
    served = list(client_handlers(context.program))
    unstated = [body for body in served if not _states_access(context, body)]
    if unstated and _has_login(context):
        yield from map(_missing_rule, unstated)
        # Whether their calls skip a rule depends on the one that they will get.
        served = [body for body in served if _states_access(context, body)]
    yield from _skipped_rules(context, served)


# --- routes without a rule ------------------------------------------------------------------------


def _states_access(context: CheckContext, body: Body) -> bool:
    assert body.handler is not None
    return (
        PUBLIC in body.handler.annotations
        or not is_served(context.program, body.handler)
        or enforced_access(context.program, body.handler) is not None
        or is_server_hook(context.program, body.handler)
    )


def _has_login(context: CheckContext) -> bool:
    """Return whether a program tells users apart. The signature of a webhook names no user."""
    program, manifest = context.program, context.manifest
    if manifest.auth.keys or manifest.jwt or manifest.oidc or manifest.login:
        return True
    if policies_of(program) or identity_handlers(program, *IDENTITY_KINDS):
        return True
    bodies = [body for body in context.bodies if not body.is_test]
    rules = (access_of(body.handler) for body in bodies if body.handler)
    if any(rule and rule.needs_user for rule in rules):
        return True
    return any(map(names_user, context.effects.in_bodies(bodies)))


def _missing_rule(body: Body) -> Diagnostic:
    assert body.handler is not None
    message = (
        f"handler '{body.name}' of cell '{body.cell.name}' does not state who may call it,"
        " although the program has logins"
    )
    fix = (
        f"add `{USER}`, `role(…)` or `{SIGNED}(…)` to it or its cell, or `{PUBLIC}` if anybody"
        " may call it"
    )
    return diagnose("A314", message, body.handler, fix)


# --- calls of a route with a stricter rule --------------------------------------------------------


def _skipped_rules(context: CheckContext, served: list[Body]) -> Iterator[Diagnostic]:
    """Report each call once. Timers, `init` and logins act as the system, which no rule binds."""
    program = context.program
    rules = {
        id(body.root): rule for body in served if body.handler and (rule := access_of(body.handler))
    }
    if not rules:
        return
    successors = rights_of(program).successors
    calls = _calls_of(context, set(rules))
    if not calls:
        return
    served = [body for body in served if not only_redraws(program, body)]
    entries = {id(body.root) for body in served}

    def helpers(body: Body) -> Iterator[Body]:
        """Another route answers for its own calls."""
        return (callee for callee in successors(body) if id(callee.root) not in entries)

    for route in served:
        own = rules.get(id(route.root), AccessPolicy())
        redraw = route.handler and redraw_handler(route.cell, route.handler)
        starts = [route, handler_body(route.cell, redraw)] if redraw else [route]
        for body in context.effects.graph.reachable(starts, helpers):
            for node, callee in list(calls.get(id(body.root), ())):
                if missing := own.lacks(rules[id(callee.root)]):
                    calls[id(body.root)].remove((node, callee))
                    yield _skipped_rule(route, callee, missing, node)


def _calls_of(context: CheckContext, callees: set[int]) -> dict[int, list[tuple[n.Node, Body]]]:
    """Return the calls and jobs that run one of `callees`. All bodies are given by `id(root)`."""
    graph = context.effects.graph
    steps = [(body, edge.node, edge.callee) for body in graph.bodies for edge in graph.steps(body)]
    for job in job_calls(context.program):
        if not job.cancels:
            steps += ((job.caller, job.node, x) for x in (job.callee, job.done, job.failed) if x)
    calls: dict[int, list[tuple[n.Node, Body]]] = {}
    for caller, node, callee in steps:
        if id(callee.root) in callees and not caller.is_test:
            calls.setdefault(id(caller.root), []).append((node, callee))
    return calls


def _skipped_rule(route: Body, callee: Body, rule: str, call: n.Node) -> Diagnostic:
    message = (
        f"'{route.name}' runs '{callee.name}' for callers who lack its `{rule}`:"
        " a call from another handler checks no access rule"
    )
    fix = (
        f"require `{rule}` for '{route.name}' too, or move the shared code to a helper that has"
        " neither a route nor an access rule"
    )
    return error("E550", "invalid_route", message, call, fix)
