"""What declared types guarantee: validated input, checked writes and the defaults of fields."""

from __future__ import annotations

from dataclasses import replace

from ..frontend import nodes as n
from ..frontend.builtin_types import formatted_types
from ..frontend.decimals import has_decimals
from ..frontend.program import Program
from . import terms as t
from . import values as v
from .execution import Execution
from .terms import ITEM, Path, Sort, Symbol, Term
from .values import ANY, BOOL, DECIMAL, FLOAT, INT, LIST, MAP, OTHER, STRING, UNIT, Types, Value

_PLAIN = (INT, FLOAT, STRING, BOOL, LIST, MAP)


def argument(program: Program, name: str, declared: n.TypeRef | None) -> Value:
    """Return any value that passes validation as `declared`."""

    def read(path: Path, part: str, sort: Sort, at: tuple[Term, ...]) -> Term:
        return t.apply(Symbol("input", name, path, part), sort, *at)

    return v.symbolic(read, lambda path: validated_types(program, declared, path))


def validated_types(program: Program, declared: n.TypeRef | None, path: Path) -> Types:
    """Return the types at `path` inside a validated value."""
    kind = None if declared is None else _type_name(program, declared)
    if declared is None or kind is None:
        return ANY
    if not path:
        return v.union((kind,), (UNIT,) if declared.optional else ())
    if declared.name in _PLAIN:
        inner = validated_types(program, declared.args[-1] if declared.args else None, path[1:])
        return inner if path[0] == ITEM or path[1:] else v.union(inner, (UNIT,))
    if kind == v.VARIANT:
        return ANY
    record = program.records.get(declared.name)
    field = next((f for f in (record.fields if record else ()) if f.name == path[0][1:]), None)
    if record is None or field is None:
        return (UNIT,)
    if record.partial:
        return validated_types(program, replace(field.type, optional=True), path[1:])
    default = field.default and n.SCALAR_LITERAL_TYPES.get(type(field.default))
    is_widened = default == INT and field.type.name in v.NUMBERS
    if field.default is None or default == field.type.name or is_widened:
        return validated_types(program, field.type, path[1:])
    return ANY


def _type_name(program: Program, declared: n.TypeRef) -> str | None:
    """Return the type of the values of a declared type, or None if it accepts anything."""
    if declared.name in _PLAIN or (declared.name == DECIMAL and has_decimals(program)):
        return declared.name
    if declared.name in formatted_types(program):
        return STRING
    if declared.name in program.sums and program.since("2028"):
        return v.VARIANT
    return MAP if declared.name in program.records else None


def within_bounds(program: Program, declared: n.TypeRef, value: Value, depth: int = 2) -> Term:
    """Return what a codec has checked of a value's exact numbers and of its variants' names."""
    facts = []
    for one in declared.constraints if declared.name in v.EXACT else ():
        match one:
            case n.Property("ge" | "gt" | "le" | "lt", (n.Int(bound) | n.Duration(bound),)):
                sides = t.number(bound), value.number
                compare = t.lt if one.name.endswith("t") else t.le
                holds = compare(*(sides if one.name.startswith("g") else sides[::-1]))
                facts.append(t.implies(value.is_(*v.EXACT), holds))
    if _type_name(program, declared) == v.VARIANT:
        names = (key for key, one in program.variants.items() if one.type_name == declared.name)
        is_known = t.or_(*(t.eq(value.atom, t.string(name)) for name in names))
        facts.append(t.implies(value.is_(v.VARIANT), is_known))
    record = program.records.get(declared.name)
    for field in record.fields if record and depth and value.may_be(MAP) else ():
        is_nested = field.type.name in (*program.records, *program.sums) and field.default is None
        if field.type.constraints or is_nested:  # `check` validates only the defaults of the former
            inner = within_bounds(program, field.type, value.field(field.name), depth - 1)
            facts.append(t.implies(value.is_(MAP), inner))
    return t.and_(*facts)


def scalar_types(program: Program, declared: n.TypeRef) -> Types | None:
    """Return the types that a checked write to a slot of scalars admits, or None for others."""
    kind = _type_name(program, declared)
    if kind is None or kind in (LIST, MAP):
        return None
    also = {FLOAT: (INT,), DECIMAL: (INT,), STRING: (OTHER,), v.VARIANT: (STRING,)}.get(kind, ())
    return v.union((kind, *also), (UNIT,) if declared.optional else ())


def as_read(run: Execution, program: Program, declared: n.TypeRef | None, value: Value) -> Value:
    """Return a stored value as it is read back: defaults and former names may fill its fields."""
    if declared is None or not _is_translated(program, declared):
        return value
    record = program.records.get(declared.name)
    if record is None or not value.may_be(MAP):
        nested = value.is_(LIST, MAP, v.VARIANT)
        return v.choice(nested, run.unknown(v.union(value.only(LIST, MAP, v.VARIANT).cases)), value)
    fields = {}
    for field in record.fields:
        found = value.field(field.name)
        is_recursive = declared.name in reachable_types(program, field.type)
        found = run.unknown() if is_recursive else as_read(run, program, field.type, found)
        if field.default is not None or field.was is not None:
            found = v.choice(found.is_(UNIT), run.unknown(), found)
        fields[field.name] = found
        if field.was is not None:
            fields.setdefault(field.was.name, run.unknown())
    filled = v.of_map(fields, run.unknown((MAP,)).size, value)
    return v.choice(value.is_(MAP), replace(filled, names=None), value)


def reachable_types(program: Program, declared: n.TypeRef) -> list[str]:
    """Return the names of the types that a value of this type may contain."""
    pending, found = [declared], list[str]()
    for one in pending:  # The list grows during iteration.
        pending += one.args
        if one.name not in found:
            found.append(one.name)
            record = program.records.get(one.name)
            pending += (field.type for field in (record.fields if record else ()))
            for info in program.variants.values():
                if info.type_name == one.name:
                    pending += (*info.decl.types, *(inner for _, inner in info.decl.fields))
    return found


def _is_translated(program: Program, declared: n.TypeRef) -> bool:
    records = (program.records.get(name) for name in reachable_types(program, declared))
    return any(f.default or f.was for record in records if record for f in record.fields)
