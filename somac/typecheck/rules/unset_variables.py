"""Finds environment variables and optional settings that may end up in a string as "null"."""

from __future__ import annotations

from ...frontend import nodes as n
from ...frontend.declarations.settings import setting_read
from ...resolve.code.bodies import Body
from ...resolve.code.name_resolution import HandlerCall, Resolution
from ..context import BodyContext, quoted

_STEPS = 4
"""The number of variables, defaults and helpers through which a value is followed."""


def check_formatted(context: BodyContext, node: n.Node) -> None:
    """Report a part of a string that comes from the environment and may be `()`."""
    found, narrowing = context.type(node), context.narrowing
    if not found.absence or context.body.is_test or narrowing.holds(narrowing.path(node)):
        return
    if _is_configured(context.resolution, context.body, node, _STEPS):
        message = f"`{quoted(node)}` may be unset, but is used in a string"
        fix = "declare a required `setting NAME: String`, test for `()`, or use `??`"
        context.trap("A455", node, found, message, fix)


def _is_configured(resolution: Resolution, body: Body, node: n.Node, steps: int) -> bool:
    sources: list[n.Node] = []
    scopes = resolution.scopes(body)
    match node:
        case n.Call(name, piped=False):  # this is an error in 2028, which has accepted the pipe
            target = resolution.call(body, node)
            if not isinstance(target, HandlerCall):
                return name == "env" or setting_read(node) is not None
            body, last = target.body, target.body.block.statements[-1:]
            sources = [one.value for one in last if isinstance(one, n.ExprStmt | n.Return)]
        case n.Binary("??", _, right):
            sources = [right]
        case n.Name():
            writes = (one for one in resolution.nodes(body) if isinstance(one, n.Let | n.Assign))
            sources = [one.value for one in writes if scopes.var(one) is scopes.var(node)]
    return steps > 0 and any(_is_configured(resolution, body, one, steps - 1) for one in sources)
