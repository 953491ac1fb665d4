"""The typing rules of calls: of handlers, variants and builtins, and by `later` and `emit`."""

from __future__ import annotations

from collections.abc import Sequence

from ..frontend import nodes as n
from ..resolve.bodies import Body
from ..resolve.call_syntax import literal_string, pipe_parts
from ..resolve.name_resolution import BuiltinCall, HandlerCall, VariantCall
from . import model as t
from .builtin_calls import builtin_call
from .context import BodyContext
from .model import Type


def call(context: BodyContext, node: n.Call | n.Pipe) -> Type:
    """Return the type of a plain or piped call."""
    parts = pipe_parts(node) if isinstance(node, n.Pipe) else (node, node.name, node.args)
    if parts is None:
        return t.ANY
    callee, name, args = parts
    target = context.resolution.call(context.body, callee, name, args)
    if isinstance(target, BuiltinCall) and name != "delegate":
        return builtin_call(context, callee, target.builtin, args)
    for argument in args:
        context.infer(argument)
    if isinstance(target, HandlerCall):
        found = _handler_call(context, target.body, args)
        if _always_fails(target.body):
            context.flow.reachable = False
            return t.NEVER
        return found
    if isinstance(target, VariantCall):
        for argument, ref in zip(args, target.info.decl.types, strict=False):
            context.expect(argument, context.declarations.type(ref), f"value of '{name}'")
        return Type("Variant", target.info.type_name, declared=True)
    if isinstance(target, BuiltinCall) and None not in map(literal_string, args[:2]):
        for body in context.resolution.delegates(context.body.cell, args):
            return _handler_call(context, body, args[2:])
    return t.ANY


def _always_fails(callee: Body) -> bool:
    """Return whether a handler only rejects its caller, by `require false else …`."""
    first = callee.block.statements[:1]
    return any(isinstance(one, n.Require) and one.constraint == n.Bool(False) for one in first)


def _handler_call(context: BodyContext, callee: Body, args: Sequence[n.Expr]) -> Type:
    """Check the arguments up to the first wrong one, as swapping two is a single mistake."""
    handler = callee.handler
    if handler is None or not handler.takes(len(args)):
        return t.ANY
    accepted = context.declarations.accepted(handler)
    for argument, param, wanted in zip(args, handler.params, accepted, strict=False):
        if not context.expect(argument, wanted, f"parameter '{param.name}' of '{handler.name}'"):
            break
    return context.declarations.result(callee)


def record(context: BodyContext, node: n.Record) -> Type:
    """Return the type of `Name { … }`, which is a variant, a record or an undeclared Map."""
    declarations, program = context.declarations, context.resolution.program
    fields = {name: context.infer(value)._replace(origin=value.span) for name, value in node.fields}
    info = program.variants.get(node.name)
    if info is not None:
        declared = dict(info.decl.fields)
        for name, value in node.fields:
            wanted = declarations.type(declared.get(name))
            context.expect(value, wanted, f"field '{name}' of '{node.name}'")
        return Type("Variant", info.type_name, declared=True)
    found = context.types[id(node)] = t.shape(fields, node.span)
    if node.name not in program.records:
        return found
    wanted = declarations.type(n.TypeRef(node.name))
    context.expect(node, wanted, "record literal")
    return wanted


def later(context: BodyContext, node: n.Later) -> Type:
    """Check the arguments and options of a job."""
    for argument in node.args:
        context.infer(argument)
    callee = context.resolution.handler(context.body.cell, node.name)
    if callee is not None:
        _handler_call(context, callee, node.args)
    for option in node.options:
        context.infer(option.value)
        if option.word in ("in", "at") and context.type(option.value).kind != "String":
            context.expect(option.value, t.FLOAT, f"option `{option.word}`")
    return t.UNIT


def emit(context: BodyContext, node: n.Emit) -> Type:
    """Check the arguments of a signal against each handler that receives it."""
    for argument in node.args:
        context.infer(argument)
    for receiver in context.resolution.receivers(context.body.cell, node.name):
        _handler_call(context, receiver, node.args)
    return t.UNIT
