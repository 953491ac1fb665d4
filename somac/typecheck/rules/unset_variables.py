"""Finds optional settings, parameters, fields and results that may end up in a string as "null"."""

from __future__ import annotations

from ...frontend import nodes as n
from ...frontend.ast_walk import children, walk
from ...frontend.declarations.settings import setting_read
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import calls
from ...resolve.code.name_resolution import HandlerCall, Resolution
from ...resolve.code.scopes import Var
from ..context import BodyContext, quoted
from ..findings import ARGUMENT_AS_TEXT

_STEPS = 4
"""The number of variables, defaults and helpers through which a value is followed."""


def check_formatted(context: BodyContext, node: n.Node) -> None:
    """Report a part of a string that may be `()`, if a declaration or the environment says so."""
    if context.body.is_test or not _may_be_absent(context, node):
        return
    found = context.type(node)
    if _is_configured(context.resolution, context.body, node, _STEPS):
        message = f"`{quoted(node)}` may be unset, but is used in a string"
        fix = "declare a required `setting NAME: String`, test for `()`, or use `??`"
        context.trap("A455", node, found, message, fix)
    elif context.has.trap_errors and _is_declared_optional(context, node, _STEPS):
        message = f'`{quoted(node)}` may be `()`, which becomes "null" in a string'
        fix = f'write `{{{quoted(node)} ?? ""}}`, or test for `()` first'
        if _becomes_text(context, node):
            context.trap(ARGUMENT_AS_TEXT, node, found, message, fix)


def _may_be_absent(context: BodyContext, node: n.Node) -> bool:
    narrowing = context.narrowing
    return bool(context.type(node).absence) and not narrowing.holds(narrowing.path(node))


def _is_declared_optional(context: BodyContext, node: n.Node, steps: int) -> bool:
    """Return whether this comes from something that is declared as `T?`, not from a lookup."""
    sources: list[n.Node] = []
    match node:
        case n.Name() if (var := context.scopes.var(node)) is not None:
            if _is_optional_parameter(context, var) or _is_matched_field(context, var):
                return True
            sources = _assigned_values(context.resolution, context.body, node)
        case n.Match(subject) if node.sugar:  # `user?.name`
            sources = [subject]
        case n.Binary("??", _, right):
            sources = [right]
        case n.Call():
            callee = context.resolution.callee(context.body, node)
            return callee is not None and bool(context.declarations.result(callee).absence)
        case n.Field(target, name):
            record = context.type(target)
            fields = context.declarations.fields(record) if record.name else None
            return fields is not None and name in fields and bool(fields[name].absence)
    optional = (one for one in sources if _may_be_absent(context, one))
    return steps > 0 and any(_is_declared_optional(context, one, steps - 1) for one in optional)


def _is_optional_parameter(context: BodyContext, var: Var) -> bool:
    handler = context.body.handler
    if var.origin != "param" or handler is None:
        return False
    return any(param.name == var.name and param.type.optional for param in handler.params)


def _is_matched_field(context: BodyContext, var: Var) -> bool:
    """Return whether a pattern such as `Sent { note }` takes the variable from a field."""
    nodes = context.resolution.nodes(context.body)
    patterns = (one for one in nodes if isinstance(one, n.VariantPattern | n.MapPattern))
    return any(context.scopes.var(part) is var for one in patterns for part in children(one))


def _becomes_text(context: BodyContext, node: n.Node) -> bool:
    """Return whether this is in a plain string. Markup omits `()`, and a log should show it."""
    for call in calls(context.resolution.nodes(context.body)):
        if call.name == "print" and any(part is node for part in walk(call)):
            return False
        if call.name == "markup" and any(_has_hole(text, node) for text in call.args):
            return False
    return id(node) in context.interpolated


def _has_hole(text: n.Node, value: n.Node) -> bool:
    parts = text.parts if isinstance(text, n.Str) else ()
    return any(isinstance(part, n.Hole) and part.expr is value for part in parts)


def _assigned_values(resolution: Resolution, body: Body, name: n.Name) -> list[n.Node]:
    scopes = resolution.scopes(body)
    writes = (one for one in resolution.nodes(body) if isinstance(one, n.Let | n.Assign))
    return [one.value for one in writes if scopes.var(one) is scopes.var(name)]


def _is_configured(resolution: Resolution, body: Body, node: n.Node, steps: int) -> bool:
    sources: list[n.Node] = []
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
            sources = _assigned_values(resolution, body, node)
    return steps > 0 and any(_is_configured(resolution, body, one, steps - 1) for one in sources)
