"""Lowers fields and methods, which include the operations of slots.

user.name               →       user["name"]        if `user` is proved to be a record
                                ops.entry(user, "name")
users.get(id)           →       self.users.get(id_)
"""

from collections.abc import Sequence

from ...frontend import nodes as n
from ...frontend.catalogue.slot_operations import HISTORY, OPERATIONS
from ...resolve.code.name_resolution import FoundSlot
from ...resolve.data_flow.fresh_keys import inserting_handlers
from ...resolve.stored.runtime_types import runtime_type
from ..analysis import kinds as k
from ..analysis.counter_increments import Increment
from ..python.literals import string
from ..python.py_expr import (
    ATOM,
    PyExpr,
)
from .state import Lowering

_FIELD_READERS = {"entry": "entry", "property": "field", "either": "own_field"}
_BAD_PIPE = "pipe (|>) right side must be a function call"


def field(lowering: Lowering, node: n.Field) -> PyExpr:
    slot = lowering.routines.slot(lowering.routine, node.target)
    if slot is not None:
        return _slot_operation(lowering, slot, node.name, ())
    target = lowering.expr(node.target)
    key, access = string(node.name), lowering.types.field_access(node)
    if access in ("failure", "response"):
        return PyExpr(f"self.soma_{access}({target.text}, {key})", static="Value")
    if (declared := _declared_field(lowering, node, target)) is not None:
        return declared
    # Only a variable will do, because mypy joins the entries of a display.
    if access == "entry" and target.text.isidentifier():
        if _is_present(lowering, node, target):
            return PyExpr(f"{target.text}[{key}]", pure=target.pure)
        if target.kind == k.MAP:
            return PyExpr(f"{target.text}.get({key})", pure=target.pure, looks_up=True)
    helper = "field" if node.name in ("first", "last") else _FIELD_READERS[access]
    return PyExpr(f"{lowering.use('ops')}.{helper}({target.text}, {key})", static="Value")


def _is_present(lowering: Lowering, node: n.Field, target: PyExpr) -> bool:
    """Return whether a Map with known fields, which is no declared record, has a field."""
    owner = lowering.types.of(node.target)
    entry = (owner.fields or {}).get(node.name)
    if not lowering.trusted or entry is None or owner.absence:
        return False
    if entry.when_read.absence or entry.dynamic or entry.kind == "Unit":
        return False  # it may come from a record that omits it
    is_assumed = id(node.target) in lowering.types.facts.narrowed
    return target.kind == k.MAP or (lowering.kind(node) != k.ANY and not is_assumed)


def _declared_field(lowering: Lowering, node: n.Field, target: PyExpr) -> PyExpr | None:
    """Lower a required field of a value that is proved to be a record, or return None."""
    owner, python = lowering.types.of(node.target), lowering.module.parameters.types
    if (
        not lowering.trusted
        or owner.kind != "Record"
        or id(node.target) in lowering.types.facts.narrowed
    ):
        return None
    declared = (lowering.types.declarations.fields(owner) or {}).get(node.name)
    if declared is None or declared.when_read.absence or declared.dynamic:
        return None
    if not (isinstance(node.target, n.Name | n.Field) or target.static):
        return None
    static = {python.of(owner): python.of(declared), "Value": "Value"}.get(target.static, "")
    return PyExpr(f"{target.at(ATOM)}[{string(node.name)}]", pure=target.pure, static=static)


def method(lowering: Lowering, node: n.Method) -> PyExpr:
    slot = lowering.routines.slot(lowering.routine, node.target)
    if slot is not None:
        increment = lowering.increments.get(id(node))
        if increment is not None and not slot[1].type.args[-1].constraints:
            return _increment(lowering, slot, node.args[0], increment)
        return _slot_operation(lowering, slot, node.name, node.args)
    target, *args = lowering.operands((node.target, *node.args))
    listed = ", ".join(a.text for a in args)
    if node.name in (n.INDEX, n.ARGUMENT):
        helper = "index" if node.name == n.INDEX else "argument"
        if helper == "argument" and getattr(node.target, "name", "").endswith(n.PARTS):
            listed += ", pattern=True"
        return PyExpr(f"{lowering.use('ops')}.{helper}({target.text}, {listed})", static="Value")
    text = f"{lowering.use('ops')}.method({target.text}, {string(node.name)}, [{listed}]"
    if isinstance(node.target, n.Name):
        text += f", {string(node.target.name)}"
    return PyExpr(f"{text})")


def pipe(lowering: Lowering, node: n.Pipe) -> PyExpr:
    if isinstance(node.right, n.Field):
        slot = lowering.routines.slot(lowering.routine, node.right.target)
        if slot is not None:
            return _slot_operation(lowering, slot, node.right.name, (node.left,))
    return lowering.after(lowering.operands((node.left,)), lowering.type_error(_BAD_PIPE))


def _slot_operation(
    lowering: Lowering, slot: FoundSlot, name: str, args: Sequence[n.Expr]
) -> PyExpr:
    """Lower `slot.op(args)`, checking the number of arguments at compile time."""
    values = lowering.operands(args)
    operation = OPERATIONS.get(name)
    if operation is None:
        message = f"unknown method '{name}' on memory slot '{slot[1].name}'"
        return lowering.after(values, lowering.type_error(message))
    needed = operation.arguments
    if len(values) < needed:
        return lowering.after(values, lowering.type_error(operation.missing))
    needed = min(len(values), operation.most_arguments)
    listed, program = [v.text for v in values[:needed]], lowering.routines.program
    may_replace = operation.name == "set" and inserting_handlers(program, args[0]) != ()
    checks_change = may_replace and _has_constraints(lowering, slot[1])
    if operation.name in ("set", "append") and not checks_change:
        listed[-1] = _stored(lowering, slot[1], values[needed - 1])
    if operation.name == "set" and isinstance(args[0], n.Unit):
        listed[0] = string("null")  # a literal `()` is intended; `set` rejects a computed one
    method = "changes" if operation.name == HISTORY else operation.name
    if method == "set" and (handlers := inserting_handlers(program, args[0])) is not None:
        method, listed = "insert", [*listed, *map(string, handlers)]
    if checks_change:  # the row may keep the violations of the one that it replaces
        method += "_checked"
    ex = lowering.slot_call(slot, method, ", ".join(listed), operation.result or k.ANY)
    ex = ex._replace(static="Value", looks_up=True) if operation.name == "get" else ex
    surplus = [v for v in values[needed:] if not v.pure]
    return lowering.before(ex, surplus, method) if surplus else ex


def _has_constraints(lowering: Lowering, slot: n.Slot) -> bool:
    declarations = lowering.types.declarations
    row = declarations.type(slot.type).element.ref
    return row is not None and declarations.is_constrained(row)


def _stored(lowering: Lowering, slot: n.Slot, value: PyExpr) -> str:
    """Return a value for a slot, checked against the slot's declared type."""
    declarations = lowering.types.declarations
    wanted = declarations.type(slot.type).element
    if wanted.ref is None:
        return value.text
    declared = string(runtime_type(wanted.ref))
    return f"self.app.codecs.checked({value.text}, {string(slot.name)}, {declared})"


def _increment(lowering: Lowering, slot: FoundSlot, key: n.Expr, increment: Increment) -> PyExpr:
    parts: list[n.Expr] = [key, increment.amount]
    if increment.default is not None:
        parts.append(increment.default)
    stored_key, *values = lowering.operands(parts)
    listed = ", ".join([stored_key.text, *(_stored(lowering, slot[1], v) for v in values)])
    return lowering.awaited(
        f"{lowering.slot_path(*slot)}.{increment.method}({listed})", True, k.UNIT
    )
