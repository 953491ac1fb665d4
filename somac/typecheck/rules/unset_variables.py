"""Finds optional settings, parameters, fields and results that may end up in a string as "null"."""

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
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
    value_type = context.type(node)
    if _is_configured(context.resolution, context.body, node, _STEPS):
        message = f"`{quoted(node)}` may be unset, but is used in a string"
        fix = "declare a required `setting NAME: String`, test for `()`, or use `??`"
        context.trap("A455", node, value_type, message, fix)
    elif _is_declared_optional(context, node, _STEPS):
        message = f'`{quoted(node)}` may be `()`, which becomes "null" in a string'
        fix = f'write `{{{quoted(node)} ?? ""}}`, or test for `()` first'
        if _becomes_text(context, node):
            context.trap(ARGUMENT_AS_TEXT, node, value_type, message, fix)


def _may_be_absent(context: BodyContext, node: n.Node) -> bool:
    narrowing = context.narrowing
    return bool(context.type(node).absence) and not narrowing.holds(narrowing.path(node))


def _is_declared_optional(context: BodyContext, node: n.Node, steps: int) -> bool:
    """Return whether this comes from something that is declared as `T?`, not from a lookup."""
    if steps < 0:
        return False
    sources: list[n.Node] = []
    match node:
        case n.Name() if (var := context.scopes.var(node)) is not None:
            if _is_optional_parameter(context, var):
                return True
            if var.origin == "pattern":
                return _is_matched_optional(context, var, steps - 1)
            sources = _assigned_values(context.resolution, context.body, node)
        case n.Match(subject) if node.sugar:  # `user?.name`
            sources = [subject, node.arms[-1].body]
        case n.If() | n.Match():
            sources = [result for result, _ in context.results(node)]
        case n.Binary("??", _, right):
            sources = [right]
        case n.Call():
            callee = context.resolution.callee(context.body, node)
            return callee is not None and bool(context.declarations.result(callee).absence)
        case n.Field(target, name):
            return _is_optional_field(context, target, name)
    absent_sources = (source for source in sources if _may_be_absent(context, source))
    return any(_is_declared_optional(context, source, steps - 1) for source in absent_sources)


def _is_optional_parameter(context: BodyContext, var: Var) -> bool:
    handler = context.body.handler
    if var.origin != "param" or handler is None:
        return False
    return any(param.name == var.name and param.type.optional for param in handler.params)


def _is_optional_field(context: BodyContext, record: n.Node, name: str) -> bool:
    """Return whether a record declares this field as `T?`, and no test has shown its value."""
    kind, narrowing = context.type(record), context.narrowing
    fields = context.declarations.fields(kind) if kind.name else None
    if fields is None or name not in fields or not fields[name].absence:
        return False
    # `let { name } = user` reads the field from a copy of `user`.
    aliases = [record, *_assigned_values(context.resolution, context.body, record)]
    variables = filter(None, map(narrowing.variable, aliases))
    return not any(narrowing.has_field(var, name) for var in variables)


def _is_matched_optional(context: BodyContext, var: Var, steps: int) -> bool:
    """Return whether a pattern binds the variable to an optional subject or field."""
    for node in context.resolution.nodes(context.body):
        if not isinstance(node, n.Match):
            continue
        patterns = [*arm.patterns for arm in node.arms]
        for position, pattern in enumerate(patterns):
            if context.scopes.var(pattern) is var:
                return _is_declared_optional(context, node.subject, steps)
            if any(context.scopes.var(part) is var for part in walk(pattern)):
                if any(_has_same_shape(earlier, pattern) for earlier in patterns[:position]):
                    return False  # that arm may have dealt with `()`
                if not isinstance(pattern, n.MapPattern):
                    return isinstance(pattern, n.VariantPattern)
                names = (name for name, part in pattern.fields if context.scopes.var(part) is var)
                return any(_is_optional_field(context, node.subject, name) for name in names)
    return False


def _has_same_shape(first: n.Node, second: n.Node) -> bool:
    if isinstance(first, n.VariantPattern) and isinstance(second, n.VariantPattern):
        return first.name == second.name
    return type(first) is type(second)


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


def _assigned_values(resolution: Resolution, body: Body, name: n.Node) -> list[n.Node]:
    scopes = resolution.scopes(body)
    if (var := scopes.var(name)) is None:
        return []
    writes = (node for node in resolution.nodes(body) if isinstance(node, n.Let | n.Assign))
    return [write.value for write in writes if scopes.var(write) is var]


def _is_configured(resolution: Resolution, body: Body, node: n.Node, steps: int) -> bool:
    sources: list[n.Node] = []
    match node:
        case n.Call(name, piped=False):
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
