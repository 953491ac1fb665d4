"""Gives values the structure of their declared types: rows, arguments and converted results."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from dataclasses import replace

from ..frontend import nodes as n
from ..frontend.declarations.foreign_keys import VALUE
from ..frontend.declarations.policies import CALLER_FIELDS
from ..frontend.program import Program
from . import values as v
from .values import Origin, Row, Value

_CREDENTIALS = (*CALLER_FIELDS, "headers", "cookies", "ip")


def row_of(
    program: Program, slot: n.Slot, name: str, key: Value, whole: Value, is_unchecked: bool
) -> Row:
    """Return a stored row, whose fields have it as their origin."""
    row = Row(slot, name, key, whole, is_unchecked)
    declared = slot.type.args[-1] if slot.type.args else slot.type
    row.value = _expanded(program, declared, whole, lambda path: Origin(row, path or VALUE))
    return row


def argument_of(program: Program, param: n.Param) -> Value:
    """Return what a client sends. Its types are part of it, because they limit the client."""
    whole = v.apply(f"argument {param.name} {signature(program, param.type)} {param.default!r}")
    if any(word in ("header", "cookie") for word, _ in param.type.notes):
        whole = v.from_caller(whole)
    return _expanded(program, param.type, whole, lambda path: Origin(None, f"{param.name}.{path}"))


def constraints_of(program: Program, param: n.Param) -> Iterator[Value]:
    """Yield what a request must satisfy, apart from the types of an argument."""
    for path, part in _declared_parts(program, param.type, param.name):
        yield from (v.apply(f"{path} {constraint!r}") for constraint in part.constraints)


def any_request() -> Value:
    """Return the `req` of a handler, or the `caller` of a policy."""
    whole = v.apply("request")
    return replace(whole, fields={x: v.from_caller(v.field(whole, x)) for x in _CREDENTIALS})


def _declared_parts(
    program: Program, declared: n.TypeRef, path: str, outer: tuple[str, ...] = ()
) -> Iterator[tuple[str, n.TypeRef]]:
    """Yield a type and all types in it, each with its path."""
    yield path, declared
    for at, argument in enumerate(declared.args):
        yield from _declared_parts(program, argument, f"{path}<{at}>", outer)
    if declared.name in outer:
        return
    record = program.records.get(declared.name)
    parts = [(f".{part.name}", part.type) for part in record.fields] if record else []
    for variant in program.sums.get(declared.name, {}).values():
        parts += ((f".{name}", part) for name, part in variant.fields)
        parts += ((f"<{at}>", part) for at, part in enumerate(variant.types))
    for step, part in parts:
        yield from _declared_parts(program, part, path + step, (*outer, declared.name))


def signature(program: Program, declared: n.TypeRef) -> str:
    """Return what identifies the structure of a type, whatever the names of its records."""

    def kind(part: n.TypeRef) -> list[str]:
        return (
            [] if part.name in program.records else sorted(program.sums.get(part.name, [part.name]))
        )

    parts = ((path, kind(x), x.optional) for path, x in _declared_parts(program, declared, ""))
    return repr(sorted(parts))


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
        paths = (x for x, _ in _declared_parts(program, declared, path, outer) if x != path)
        names = {re.sub(r"<\d+>", "", x).removeprefix(".") for x in paths}
        return v.from_origin(whole, *map(origin_at, {path, *names}))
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
    if record is None or value.fields is None:  # The value may show whatever the type declares.
        is_plain = not any(origin.row for origin in value.shows) or not (record or declared.args)
        structure = signature(program, declared)
        return value if is_plain else v.like(v.apply(f"as {structure}", value), value)
    kept = {
        part.name: narrowed(program, value.fields[part.name], part.type)
        for part in record.fields
        if part.name in value.fields
    }
    return value if kept == value.fields else v.record(kept)
