"""The types at each path inside a value of a declared type."""

from dataclasses import replace

from ....frontend import nodes as n
from ....frontend.expansion.builtin_types import formatted_types
from ....frontend.expansion.decimals import has_decimals
from ....frontend.program import Program, VariantInfo
from ....frontend.syntax.printer import type_text
from ..smt.terms import ITEM, Path
from . import values as v
from .values import ANY, BOOL, DECIMAL, FLOAT, INT, LIST, MAP, STRING, UNIT, Types

_PLAIN = (INT, FLOAT, STRING, BOOL, LIST, MAP)


def row_type(slot: n.Slot) -> n.TypeRef | None:
    return slot.type.args[-1] if slot.type.args and slot.type.name in ("Map", "List") else None


def validated_types(program: Program, declared: n.TypeRef | None, path: Path) -> Types:
    """Return the types at `path` inside a validated value."""
    kind = None if declared is None else runtime_kind(program, declared)
    if declared is None or kind is None:
        return ANY
    if not path:
        return v.union((kind,), (UNIT,) if declared.optional else ())
    if declared.name in _PLAIN:
        inner = validated_types(program, declared.args[-1] if declared.args else None, path[1:])
        return inner if path[0] == ITEM or path[1:] else v.union(inner, (UNIT,))
    if kind == v.VARIANT:
        payloads = (
            payload_types(one).get(path[0][1:]) for one in variants_of(program, declared).values()
        )
        types = (validated_types(program, one, path[1:]) for one in payloads if one)
        return v.union(*types) or ANY  # Only a pattern of the right variant can read a payload.
    record = program.records.get(declared.name)
    if record is None:
        return (UNIT,)
    field = next((f for f in record.fields if f.name == path[0][1:]), None)
    if field is None:
        return (UNIT,)
    if record.partial:
        return validated_types(program, replace(field.type, optional=True), path[1:])
    return validated_types(program, field.type, path[1:])


def runtime_kind(program: Program, declared: n.TypeRef) -> str | None:
    """Return the type of the values of a declared type, or None if it accepts anything."""
    if declared.name in _PLAIN or (declared.name == DECIMAL and has_decimals(program)):
        return declared.name
    if declared.name in formatted_types(program):
        return STRING
    if declared.name in program.sums:
        return v.VARIANT
    return MAP if declared.name in program.records else None


def variants_of(program: Program, declared: n.TypeRef) -> dict[str, VariantInfo]:
    return {key: one for key, one in program.variants.items() if one.type_name == declared.name}


def payload_types(info: VariantInfo) -> dict[str, n.TypeRef]:
    return {str(at): one for at, one in enumerate(info.decl.types)} | dict(info.decl.fields)


def reachable_types(program: Program, declared: n.TypeRef) -> list[str]:
    """Return the names of the types that a value of this type may contain."""
    pending, found = [declared], list[str]()
    for one in pending:  # The list grows during iteration.
        pending += one.args if one.name in found else _parts(program, one)
        if one.name not in found:
            found.append(one.name)
    return found


def plain_name(declared: n.TypeRef) -> str:
    """Return a type as `Value.declared` names it."""
    return type_text(replace(declared, optional=False, constraints=()))


def declared_name(program: Program, declared: n.TypeRef | None, path: Path) -> str:
    """Return `Value.declared` at `path` inside a validated value, or "" if it is of no use."""
    if declared is None:
        return ""
    record = program.records.get(declared.name)
    if path:
        inner = {f".{field.name}": field.type for field in record.fields} if record else {}
        inner |= {ITEM: declared.args[0]} if declared.name == LIST and declared.args else {}
        return declared_name(program, inner.get(path[0]), path[1:])
    is_useful = _parts(program, declared) or declared.name in formatted_types(program)
    return plain_name(declared) if is_useful and _equals_itself(program, declared, set()) else ""


def _parts(program: Program, declared: n.TypeRef) -> list[n.TypeRef]:
    """Return the types of the items, fields and payloads of a type."""
    record, variants = program.records.get(declared.name), variants_of(program, declared)
    payloads = (*payload_types(info).values() for info in variants.values())
    fields = record.fields if record else ()
    return [*declared.args, *(field.type for field in fields), *payloads]


def _equals_itself(program: Program, declared: n.TypeRef, seen: set[str]) -> bool:
    """Return whether no value of a type can contain NaN or a patch."""
    if (name := plain_name(declared)) in seen:
        return True
    seen.add(name)
    record, parts = program.records.get(declared.name), _parts(program, declared)
    if runtime_kind(program, declared) in (None, FLOAT) or (record and record.partial):
        return False
    is_untyped = declared.name in (LIST, MAP) and not parts
    return not is_untyped and all(_equals_itself(program, part, seen) for part in parts)
