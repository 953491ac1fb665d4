"""Gives values the structure of their declared types: rows, arguments and converted results."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from ..frontend import nodes as n
from ..frontend.declarations.foreign_keys import VALUE
from ..frontend.declarations.policies import CALLER_FIELDS
from ..frontend.program import Program
from ..frontend.syntax.printer import param_text
from . import values as v
from .values import Origin, Row, Value


def row_of(
    program: Program, slot: n.Slot, name: str, key: Value, whole: Value, is_unchecked: bool
) -> Row:
    """Return a stored row, whose fields have it as their origin."""
    row = Row(slot, name, key, whole, is_unchecked)
    declared = slot.type.args[-1] if slot.type.args else slot.type
    row.value = _expanded(program, declared, whole, lambda path: Origin(row, path or VALUE))
    return row


def argument_of(program: Program, param: n.Param) -> Value:
    """Return what a client sends. Its type is part of it, because that limits the client."""
    whole = apply_declaration(param)
    if (record := program.records.get(param.type.name)) is None:
        return v.from_origin(whole, Origin(None, param.name))
    fields = {
        x.name: v.from_origin(apply_declaration(x, whole), Origin(None, f"{param.name}.{x.name}"))
        for x in record.fields
    }
    return v.record(fields)


def apply_declaration(param: n.Param, *holders: Value) -> Value:
    return v.apply(f"argument {param_text(param)} {param.type.constraints!r}", *holders)


def any_request() -> Value:
    """Return the `req` of a handler, or the `caller` of a policy."""
    whole = v.apply("request")
    fields = {x: replace(v.field(whole, x), uses=frozenset({v.CALLER})) for x in CALLER_FIELDS}
    return replace(whole, fields=fields)


def _expanded(
    program: Program,
    declared: n.TypeRef,
    whole: Value,
    origin_at: Callable[[str], Origin],
    path: str = "",
    outer: tuple[str, ...] = (),
) -> Value:
    """Return a value with the parts of its type. A type that contains itself ends there."""
    if declared.name == "List" and declared.args:
        item = _expanded(program, declared.args[0], v.apply("item", whole), origin_at, path, outer)
        return v.with_item(whole, item)
    record = program.records.get(declared.name)
    if record is None or declared.name in outer:
        return v.from_origin(whole, origin_at(path))
    fields = {}
    for part in record.fields:
        inner_path = f"{path}.{part.name}" if path else part.name
        inner = v.field(whole, part.name)
        fields[part.name] = _expanded(
            program, part.type, inner, origin_at, inner_path, (*outer, declared.name)
        )
    return v.with_fields(whole, fields)


def narrowed(program: Program, value: Value, declared: n.TypeRef) -> Value:
    """Return a value without the fields that a type does not declare."""
    if declared.name == "List" and declared.args and value.item:
        item = narrowed(program, value.item, declared.args[0])
        return value if item is value.item else v.with_item(v.apply("items as", value, item), item)
    record = program.records.get(declared.name)
    if record is None or value.fields is None:
        return value
    kept = {
        part.name: narrowed(program, value.fields[part.name], part.type)
        for part in record.fields
        if part.name in value.fields
    }
    return value if kept == value.fields else v.record(kept)
