"""Checks of literals against declared types.

Only definite mismatches are reported. A computed value may have any type.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.diagnostics import Diagnostic
from ...frontend.printer import type_text
from ...frontend.program import Program
from ...frontend.slot_operations import OPERATIONS
from ...frontend.spelling import nearest
from ...resolve.bodies import Body
from ...resolve.call_syntax import literal_string
from ...resolve.name_resolution import BuiltinCall
from ..context import CheckContext, error

BUILT_IN = frozenset({"String", "Int", "BigInt", "Float", "Bool", "List", "Map"})
RECORD_MARK = "_type"
_LITERALS: dict[type[n.Node], str] = {
    **n.SCALAR_LITERAL_TYPES,
    n.ListLit: "List",
    n.Unit: "()",
}
_ALSO = {"BigInt": ("Int",), "Float": ("Int",)}
"""The other types that each type accepts."""


class TypeMismatch(NamedTuple):
    """A type mismatch, with its location and suggested fix."""

    node: n.Node
    message: str
    fix: str


def is_checked(ref: n.TypeRef, program: Program) -> bool:
    """Return whether values are validated against this type. Other names are documentation."""
    return ref.name in BUILT_IN or ref.name in program.records


def type_mismatches(wanted: n.TypeRef, value: n.Node, program: Program) -> Iterator[TypeMismatch]:
    """Yield the parts of `value` that definitely do not match the type `wanted`."""
    if isinstance(value, n.Unit) and wanted.optional:
        return
    record = program.records.get(wanted.name)
    fields = literal_fields(value, program)
    if record is not None and fields is not None:
        yield from _record(wanted.name, record, value, fields, program)
        return
    written = "Map" if fields is not None else _LITERALS.get(type(value))
    if written is None:
        return
    if is_checked(wanted, program) and written not in (wanted.name, *_ALSO.get(wanted.name, ())):
        shown = type_text(wanted)
        yield TypeMismatch(
            value, f"expected {shown}, got {written}", f"write a value of type {shown}"
        )
    elif isinstance(value, n.ListLit) and wanted.name == "List" and wanted.args:
        for item in value.items:
            yield from type_mismatches(wanted.args[-1], item, program)


def _record(
    name: str,
    record: n.RecordFields,
    value: n.Node,
    given: Sequence[tuple[str, n.Node]],
    program: Program,
) -> Iterator[TypeMismatch]:
    """Yield a record literal's unknown fields, missing fields and mismatched field values."""
    fields = {field.name: field for field in record.fields}
    values = dict(given)
    meant_keys = set()
    for key, inner in values.items():
        if key in fields:
            for found in type_mismatches(fields[key].type, inner, program):
                place = f"field '{key}' of '{name}': " if found.node is inner else ""
                yield found._replace(message=f"{place}{found.message}")
        elif key != RECORD_MARK:
            near = nearest(key, fields)
            meant_keys.add(near)
            meant = f" (did you mean '{near}'?)" if near else ""
            fix = f"use a field of {name}: {', '.join(fields)}"
            yield TypeMismatch(inner, f"'{name}' has no field '{key}'{meant}", fix)
    for key, field in fields.items():
        if key in meant_keys:
            continue  # reported as a misspelling
        if key not in values and not field.may_be_missing and is_checked(field.type, program):
            message = f"field '{key}' of '{name}' is missing"
            yield TypeMismatch(value, message, f"add '{key}', of type {type_text(field.type)}")


def literal_fields(value: n.Node, program: Program) -> Sequence[tuple[str, n.Node]] | None:
    """Return the fields of a Map literal (`Order { id: 1 }` or `map("id", 1)`), or None."""
    if isinstance(value, n.Record):
        return None if value.name in program.variants else value.fields
    if not isinstance(value, n.Call) or value.name != "map" or len(value.args) % 2:
        return None
    keys = [literal_string(key) for key in value.args[::2]]
    found = [(key, v) for key, v in zip(keys, value.args[1::2], strict=True) if key is not None]
    return found if len(found) == len(keys) else None


def check_values(context: CheckContext) -> Iterator[Diagnostic]:
    """Report record literals with wrong fields, including Maps written to a slot of records."""
    if not context.program.records:
        return
    for body in context.bodies:
        told: set[int] = set()
        for wanted, value in _expected(context, body):
            for node, message, fix in type_mismatches(wanted, value, context.program):
                if id(node) not in told:
                    told.add(id(node))
                    yield error("E186", "other", message, node, fix)


def _expected(context: CheckContext, body: Body) -> Iterator[tuple[n.TypeRef, n.Node]]:
    """Yield each value in `body` that has a declared record type, together with that type."""
    records = context.program.records
    for node in context.resolution.nodes(body):
        if isinstance(node, n.Record) and node.name in records:
            if node.name not in context.program.variants:
                yield n.TypeRef(node.name), node
        elif isinstance(node, n.Method) and node.args:
            found = context.resolution.slot(body, node.target)
            operation = OPERATIONS.get(node.name)
            if found is None or operation is None or not operation.writes:
                continue
            wanted = found[1].type.args[-1:] if operation.name != "delete" else ()
            if wanted and wanted[0].name in records and _is_data(context, body, node.args[-1]):
                yield wanted[0], node.args[-1]


def _is_data(context: CheckContext, body: Body, value: n.Node) -> bool:
    """Return False if `value` calls something other than a builtin, such as a `map` handler."""
    if not isinstance(value, n.Call):
        return True
    target = context.resolution.call(body, value, value.name, value.args)
    return isinstance(target, BuiltinCall)
