"""The typing rules of `x.name`, `x.name(…)` and `x[key]`, on values and on slots."""

from __future__ import annotations

from ..frontend import nodes as n
from ..frontend.printer import type_text
from ..frontend.slot_operations import OPERATIONS
from ..frontend.spelling import nearest
from ..resolve.call_syntax import literal_string
from ..resolve.key_queries import tuple_key
from . import model as t
from .context import FIELD, BodyContext, quoted
from .model import Absence, Type

_LENGTHS = ("len", "length")
_PAIRS = (("acc", "val"), ("key", "value"), ("index", "value"), ("left", "right"))
_SLOT_RESULTS = {"len": t.INT, "has": t.BOOL, "delete": t.BOOL, "backend": t.STRING}
_FIELDS = {
    "List": ("len", "length", "first", "last"),
    "String": _LENGTHS,
    "Bytes": ("len", "length", "size", "text", "base64"),
}
_METHODS = {
    **dict.fromkeys(t.MAPS, ("get", "has", "keys", "values")),
    "List": ("get", *_LENGTHS),
    "String": ("split", *_LENGTHS),
    "Bytes": _LENGTHS,
}


def member(context: BodyContext, node: n.Field | n.Method) -> Type:
    """Return the type of a field access or a method call."""
    slot = context.resolution.slot(context.body, node.target)
    if slot is None:
        context.infer(node.target)
    args = node.args if isinstance(node, n.Method) else ()
    for argument in args:
        context.infer(argument)
    if slot is not None:
        return _slot_operation(context, node, slot[1], args)
    if node.name == n.INDEX:
        return _index(context, node.target, args[0], context.present(node.target, "`[…]`"))
    if node.name == n.ARGUMENT:
        return _lambda_argument(context.type(node.target), args)
    owner = context.present(node.target, f"`.{node.name}`")
    if owner.dynamic:
        return t.INT if node.name in _LENGTHS else t.ANY
    for one in owner.members:
        if one.kind not in t.MAPS:
            if isinstance(node, n.Field):
                _other_field(context, node, one)
            return t.ANY
    if isinstance(node, n.Method):
        return _method(context, node, owner)
    if owner.options[0].kind in t.MAPS:
        return _map_field(context, node, owner)
    return _other_field(context, node, owner)


def _lambda_argument(whole: Type, args: tuple[n.Expr, ...]) -> Type:
    """Return the type of one of a lambda's parameters. `args` are its index and their number."""
    at, count = (argument.value for argument in args if isinstance(argument, n.Int))
    if whole.fields is not None and tuple(whole.fields) in _PAIRS and count == 2:
        return list(whole.fields.values())[at]
    return whole.element if whole.kind == "List" else t.ANY


def _map_field(context: BodyContext, node: n.Field | n.Method, owner: Type) -> Type:
    if node.name == "keys":
        return t.list_of(t.STRING._replace(key_of=context.narrowing.container(node.target)))
    if node.name == "values":
        return t.list_of(owner.element)
    if node.name in (*_LENGTHS, "size"):
        return t.INT
    return context.field(owner, node.name, node, node.target)


def _other_field(context: BodyContext, node: n.Field, owner: Type) -> Type:
    known = _FIELDS.get(owner.kind, ())
    if node.name in known:
        if node.name in ("first", "last"):
            return end_item(context, node.target, owner)
        return t.STRING if node.name in ("text", "base64") else t.INT
    if owner.declared and owner.name != t.JSON_STRING.name:
        fix = f"use a record here, or one of: {', '.join(known)}" if known else "use a record here"
        if owner.kind == "Variant":
            fix = "read the fields of a variant with `match`"
        message = f"'{quoted(node.target)}' has no field '{node.name}': its type is {owner}"
        context.report(FIELD, node, message, fix)
        context.narrowing.forget(node.target)
    return t.ANY


def _method(context: BodyContext, node: n.Method, owner: Type) -> Type:
    known = _METHODS.get(owner.options[0].kind, ())
    if node.name not in known:
        if not owner.declared:
            return t.ANY
        near = nearest(node.name, known)
        fix = f"write `.{near}(…)`" if near else f"call a function: `{node.name}(…)`"
        return context.reject(node, f"{owner} has no method '{node.name}'", fix)
    if node.name == "get" and node.args:
        found = _index(context, node.target, node.args[0], owner)
        return found.optional(Absence.UNCHECKED) if owner.kind == "List" else found
    if node.name in ("keys", "values"):
        return _map_field(context, node, owner)
    return {"has": t.BOOL, "split": t.list_of(t.STRING), "get": t.ANY}.get(node.name, t.INT)


def _index(context: BodyContext, target: n.Expr, key: n.Expr, owner: Type) -> Type:
    """Return the type of `target[key]`, where `owner` is the type of `target`."""
    if owner.kind in ("List", "String"):
        context.expect(key, t.INT, "index")
        return owner.element if owner.kind == "List" else t.STRING
    if owner.kind == "Map":
        return _entry(context, target, key, owner.element)
    if owner.kind in (*t.NUMBERS, "Bool", "Variant") and owner.declared:
        return context.reject(
            target, f"cannot index a value of type {owner}", "use a List, a Map or a String"
        )
    name = literal_string(key)
    return t.ANY if name is None or owner.dynamic else context.field(owner, name, key)


def looked_up(item: Type) -> Type:
    """Return the type of a search that may find nothing.

    A missing Bool reads as false in a condition, so it needs no test.
    """
    checked = t.is_specific(item) and item.kind != "Bool"
    found = t.ANY if item.dynamic else item
    if checked:
        return found.optional(Absence.CHECKED)
    return found.optional(Absence.UNCHECKED)._replace(cause=0 if item.kind == "Bool" else t.LOOKUP)


def end_item(context: BodyContext, items: n.Node, owner: Type) -> Type:
    """Return the type of the first or last item of a List."""
    if owner.filled or context.narrowing.is_filled(items):
        return t.ANY if owner.element.dynamic else owner.element
    return looked_up(owner.element)


def _entry(context: BodyContext, target: n.Expr, key: n.Expr, item: Type) -> Type:
    known = context.type(key).key_of
    if known is not None and known == context.narrowing.container(target):
        return item
    return looked_up(item)


def _slot_operation(
    context: BodyContext, node: n.Field | n.Method, slot: n.Slot, args: tuple[n.Expr, ...]
) -> Type:
    operation = OPERATIONS.get(node.name)
    if operation is None or len(args) < operation.arguments:
        return t.ANY
    stored = context.declarations.type(slot.type).element
    item = t.JSON_STRING.optional(stored.absence) if stored.kind == "String" else stored
    keyed = operation.name in ("get", "has", "delete", "set")
    fits = not keyed or _check_key(context, slot, args[0], operation.name == "set")
    if operation.name in ("set", "append"):
        if fits:
            with context.declarations.storing():
                context.expect(args[operation.arguments - 1], stored, f"slot '{slot.name}'")
        if operation.name == "set":
            context.narrowing.establish(context.narrowing.entry(node.target, args[0]))
        return t.UNIT
    if operation.name == "get":
        return _entry(context, node.target, args[0], item) if fits else t.ANY
    if operation.name == "delete":
        context.narrowing.delete(node.target, args[0])
    if operation.name == "keys":
        key = t.LIST if tuple_key(slot) else t.STRING
        return t.list_of(key._replace(key_of=context.narrowing.container(node.target)))
    if operation.name in ("values", "list"):
        return t.list_of(item)._replace(declared=True)
    return _SLOT_RESULTS.get(operation.name, t.ANY)


def _check_tuple_key(context: BodyContext, wanted: n.TypeRef, key: n.Expr, label: str) -> bool:
    if isinstance(key, n.ListLit) and len(key.items) == len(wanted.args):
        parts = map(context.declarations.type, wanted.args)
        return all(context.expect(*pair, label) for pair in zip(key.items, parts, strict=True))
    found = context.type(key)
    if not isinstance(key, n.ListLit) and (found.dynamic or found.kind in ("List", "Union")):
        return True
    message = f"{label}: expected {type_text(wanted)}, got `{quoted(key)}`"
    context.reject(key, message, f"write a tuple of {len(wanted.args)} values")
    return False


def _check_key(context: BodyContext, slot: n.Slot, key: n.Expr, written: bool) -> bool:
    """Report a key that is a Map, or may be `()` in a write. Other keys are converted."""
    label = f"key of slot '{slot.name}'"
    found = context.present(key, label) if written else context.type(key)
    if tuple_key(slot):
        return _check_tuple_key(context, slot.type.args[0], key, label)
    if found.kind not in t.MAPS or not found.declared:
        return True
    context.reject(key, f"{label}: expected a String or a number, got {found}", "use its id")
    return False
