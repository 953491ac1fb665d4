"""What declared types guarantee: validated input, checked writes and the defaults of fields."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from fractions import Fraction

from ..frontend import nodes as n
from ..frontend.builtin_types import formatted_types
from ..frontend.decimals import has_decimals
from ..frontend.program import Program, VariantInfo
from . import terms as t
from . import values as v
from .execution import Execution
from .operators import length
from .terms import ITEM, Path, Sort, Symbol, Term
from .values import ANY, BOOL, DECIMAL, FLOAT, INT, LIST, MAP, OTHER, STRING, UNIT, Types, Value

_PLAIN = (INT, FLOAT, STRING, BOOL, LIST, MAP)


def argument(program: Program, name: str, declared: n.TypeRef | None) -> Value:
    """Return any value that passes validation as `declared`."""

    def read(path: Path, part: str, sort: Sort, at: tuple[Term, ...]) -> Term:
        return t.apply(Symbol("input", name, path, part), sort, *at)

    found = v.symbolic(read, lambda path: validated_types(program, declared, path))
    record = None if declared is None else program.records.get(declared.name)
    if record is None:
        return found
    nullable = (f.name for f in record.fields if UNIT in validated_types(program, f.type, ()))
    return replace(found, nullable=tuple(nullable))


def row_type(slot: n.Slot) -> n.TypeRef | None:
    return slot.type.args[-1] if slot.type.args and slot.type.name in ("Map", "List") else None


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
        payloads = (_payload(one).get(path[0][1:]) for one in _variants(program, declared).values())
        types = (validated_types(program, one, path[1:]) for one in payloads if one)
        return v.union(*types) or ANY  # Only a pattern of the right variant can read a payload.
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
    if declared.name in program.sums and program.has.enforced_types:
        return v.VARIANT
    return MAP if declared.name in program.records else None


def _variants(program: Program, declared: n.TypeRef) -> dict[str, VariantInfo]:
    return {key: one for key, one in program.variants.items() if one.type_name == declared.name}


def _payload(info: VariantInfo) -> dict[str, n.TypeRef]:
    return {str(at): one for at, one in enumerate(info.decl.types)} | dict(info.decl.fields)


def within_bounds(program: Program, declared: n.TypeRef, value: Value) -> Term:
    return t.and_(*guarantees(program, declared, value))


def guarantees(
    program: Program, declared: n.TypeRef, value: Value, depth: int = 3
) -> Iterator[Term]:
    """Yield what a codec has checked of a value's numbers, lengths and variants."""
    yield from (_constraint(one, declared.name, value) for one in declared.constraints)
    if _type_name(program, declared) == v.VARIANT:
        names = (t.eq(value.atom, t.string(name)) for name in _variants(program, declared))
        yield t.implies(value.is_(v.VARIANT), t.or_(*names))
    record = program.records.get(declared.name)
    for field in record.fields if record and depth and value.may_be(MAP) else ():
        is_nested = field.type.name in (*program.records, *program.sums, LIST) and not field.default
        if field.type.constraints or is_nested:  # `check` validates only the defaults of the former
            inner = guarantees(program, field.type, value.field(field.name), depth - 1)
            yield from (t.implies(value.is_(MAP), one) for one in inner)
    if declared.name == LIST and declared.args and depth and value.may_be(LIST):
        at = t.variable(f"checked {depth}")
        fits = t.and_(*guarantees(program, declared.args[0], value.item(at), depth - 1))
        yield t.not_(t.and_(value.is_(LIST), t.exists(at, t.and_(value.member(at), t.not_(fits)))))


def _constraint(constraint: n.Property, name: str, value: Value) -> Term:
    word, bound = constraint.name, None
    match constraint.args:
        case (n.Int(amount) | n.Duration(amount),):
            bound = t.number(amount)
        case (n.Float() as written,) if name == DECIMAL:
            bound = t.number(Fraction(written.digits or repr(written.value)))
    if bound and word in ("ge", "gt", "le", "lt") and name in v.EXACT:
        applies, measure = value.is_(*v.EXACT), value.number
    elif bound and word in ("min_length", "max_length") and name in (STRING, LIST):
        applies, measure = value.is_(name), length(value.atom) if name == STRING else value.size
    else:
        return t.TRUE
    sides = (bound, measure) if word in ("ge", "gt", "min_length") else (measure, bound)
    return t.implies(applies, (t.lt if word in ("gt", "lt") else t.le)(*sides))


def checked(run: Execution, program: Program, declared: n.TypeRef, value: Value) -> Value:
    """Return a scalar, or a record with scalars, that a checked write has admitted."""
    if (types := scalar_types(program, declared)) is not None:
        run.fail(t.not_(value.is_(*types)))
        return value.only(*types)
    record = program.records.get(declared.name)
    if record is None or record.partial or tuple(value.cases) != (MAP,):
        return value
    plain = (f for f in record.fields if not (f.default or f.was) and scalar_types(program, f.type))
    fields = {f.name: checked(run, program, f.type, value.field(f.name)) for f in plain}
    return replace(value, field=v.of_map(fields, value.size, value).field)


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
