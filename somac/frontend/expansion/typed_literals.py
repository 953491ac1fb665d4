"""Pairs the parts of a List, Map or record literal with the parts of its declared type."""

from collections.abc import Callable
from dataclasses import replace

from .. import nodes as n
from ..program import Program

ANY = n.TypeRef("Any")


def inner_type(declared: n.TypeRef) -> n.TypeRef:
    """Return the type of the items of a List, or of the values of a Map."""
    return declared.args[-1] if declared.args else ANY


def field_types(declared: n.TypeRef, program: Program) -> dict[str, n.TypeRef]:
    """Return the types of a record's fields, or none for another type."""
    record = program.records.get(declared.name)
    return {field.name: field.type for field in record.fields} if record else {}


def with_typed_literals(
    node: n.Expr,
    declared: n.TypeRef,
    program: Program,
    change: Callable[[n.Expr, n.TypeRef], n.Expr],
) -> n.Expr:
    """Return `node` after `change` has replaced each part that is no List, Map or record."""

    def entry(key: str, value: n.Expr, owner: n.TypeRef) -> n.Expr:
        wanted = field_types(owner, program).get(key, inner_type(owner))
        return with_typed_literals(value, wanted, program, change)

    match node:
        case n.ListLit(items):
            return replace(node, items=tuple(entry("", item, declared) for item in items))
        case n.Record(name, fields) if name in program.records:
            owner = n.TypeRef(name)
            return replace(node, fields=tuple((key, entry(key, x, owner)) for key, x in fields))
        case n.MapLit(entries=entries):
            pairs = (
                (key, entry(key.value if isinstance(key, n.Str) else "", value, declared))
                for key, value in entries
            )
            return replace(node, args=tuple(*pair for pair in pairs))
    return change(node, declared)
