"""Finds optional settings, parameters and fields that may end up in a string as "null"."""

from __future__ import annotations

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.declarations.settings import setting_read
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import calls
from ...resolve.code.name_resolution import HandlerCall, Resolution
from ..context import BodyContext, quoted
from ..findings import ARGUMENT_AS_TEXT

_STEPS = 4
"""The number of variables, defaults and helpers through which a value is followed."""


def check_formatted(context: BodyContext, node: n.Node) -> None:
    """Report a part of a string that may be `()`, if a declaration or the environment says so."""
    found, narrowing = context.type(node), context.narrowing
    if not found.absence or context.body.is_test or narrowing.holds(narrowing.path(node)):
        return
    if _is_configured(context.resolution, context.body, node, _STEPS):
        message = f"`{quoted(node)}` may be unset, but is used in a string"
        fix = "declare a required `setting NAME: String`, test for `()`, or use `??`"
        context.trap("A455", node, found, message, fix)
    elif context.has.trap_errors and _is_declared_optional(context, node):
        message = f'`{quoted(node)}` may be `()`, which becomes "null" in a string'
        fix = f'write `{{{quoted(node)} ?? ""}}`, or test for `()` first'
        if _becomes_text(context, node):
            context.trap(ARGUMENT_AS_TEXT, node, found, message, fix)


def _is_declared_optional(context: BodyContext, node: n.Node) -> bool:
    """Return whether this is a parameter or a record's field of type `T?`, and not a lookup."""
    match node:
        case n.Name(name):
            var, handler = context.scopes.var(node), context.body.handler
            if var is None or var.origin != "param" or handler is None:
                return False
            return any(param.name == name and param.type.optional for param in handler.params)
        case n.Match(subject) if node.sugar:  # `user?.name`
            return _is_declared_optional(context, subject)
        case n.Field(target, name):
            record = context.type(target)
            fields = context.declarations.fields(record) if record.name else None
            return fields is not None and name in fields and bool(fields[name].absence)
    return False


def _becomes_text(context: BodyContext, node: n.Node) -> bool:
    """Return whether this is in a plain string. Markup omits `()`, and a log should show it."""
    body_calls = calls(context.resolution.nodes(context.body))
    exempt = (call for call in body_calls if call.name in ("markup", "print"))
    is_exempt = any(part is node for call in exempt for part in walk(call))
    return id(node) in context.interpolated and not is_exempt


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
