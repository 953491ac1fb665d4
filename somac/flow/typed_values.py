"""Gives values the structure of their declared types: rows, arguments and converted results."""

import re
from collections.abc import Callable, Iterator
from dataclasses import replace
from decimal import Decimal
from fractions import Fraction

from somart.core import values as runtime

from ..frontend import nodes as n
from ..frontend.declarations.foreign_keys import VALUE
from ..frontend.declarations.policies import CALLER_FIELDS
from ..frontend.expansion.form_records import data_fields
from ..frontend.program import Program
from . import values as v
from .values import Origin, Row, Value
lazy from ..resolve.stored.constant_values import param_default

_CREDENTIALS = (*CALLER_FIELDS, "headers", "cookies", "ip")
_AMOUNT = re.compile(r"-?\d{1,30}([./]\d{1,30})?")
"""The numbers that are folded. Repeated products of larger ones could take any time."""
_TIME_UNITS = ((86_400_000, "d"), (3_600_000, "h"), (60_000, "min"), (1000, "s"), (1, "ms"))


def row_of(
    program: Program, slot: n.Slot, name: str, key: Value, whole: Value, is_unchecked: bool
) -> Row:
    """Return a stored row, whose fields have it as their origin."""
    row = Row(slot, name, key, whole, is_unchecked)
    declared = slot.type.args[-1] if slot.type.args else slot.type
    row.value = _expanded(program, declared, whole, lambda path: Origin(row, path or VALUE))
    return row


def number(amount: Fraction) -> Value:
    return v.apply(f"number {amount}")


def as_number(value: Value, in_string: bool = False) -> Fraction | None:
    """Return the amount of a constant number or, with `in_string`, of one in a string literal."""
    kind, _, text = value.operator.partition(" ")
    if in_string and value.literal is not None and "/" not in value.literal:
        kind, text = "number", value.literal
    return Fraction(text) if kind == "number" and _AMOUNT.fullmatch(text) else None


def default_value(program: Program, param: n.Param) -> Value:
    """Return the default of a field or a parameter, with the digest of the same literal in code."""
    return _constant(_default(program, param))


def _default(program: Program, param: n.Param) -> runtime.Value:
    return param_default(param, program)


def _constant(value: object) -> Value:
    match value:
        case None:
            return v.UNIT
        case bool():
            return v.TRUE if value else v.negation(v.TRUE)
        case int() | float() | Decimal() if _AMOUNT.fullmatch(runtime.text(value)):
            return number(Fraction(runtime.text(value)))
        case str():
            return v.string(value)
        case list():
            return v.apply("list", *map(_constant, value))
        case runtime.Variant() if not value.payload:
            return v.apply(f"name {value.name}")
    return v.apply(f"constant {runtime.text(value)}")


def default_text(program: Program, param: n.Param) -> str:
    """Return a default in one spelling."""
    value = _default(program, param)
    if isinstance(value, Decimal):
        return f"{value.normalize():f}"
    return runtime.quote(value) if isinstance(value, str) else runtime.text(value)


def property_text(part: n.Property) -> str:
    """Return a property or a constraint in one spelling: `ttl(60s)` is `ttl(1min)`."""
    args = []
    for arg in part.args:
        if isinstance(arg, n.Duration):
            size, unit = next(x for x in _TIME_UNITS if arg.milliseconds % x[0] == 0)
            args.append(f"{arg.milliseconds // size}{unit}")
        else:
            args.append(str(arg.value))
    return f"{part.name}({', '.join(args)})" if args else part.name


def argument_of(program: Program, param: n.Param, label: str) -> Value:
    """Return what a client sends. Its types and defaults are part of it, as they limit the client.

    Each field of a record has a digest of its own, which a further field does not change.
    """
    whole = v.apply(f"argument {label}")
    if any(word in ("header", "cookie") for word, _ in param.type.notes):
        whole = v.from_caller(whole)
    return _sent(program, param, whole, label, ())


def _sent(
    program: Program, param: n.Param, source: Value, path: str, outer: tuple[str, ...]
) -> Value:
    declared, default = param.type, default_value(program, param)
    record = program.records.get(declared.name)
    if record is None or declared.name in outer:
        whole = v.apply(f"sent as {signature(program, declared)}", source, default)
        return _expanded(
            program, declared, whole, lambda x: Origin(None, f"{path}.{x}".rstrip("."))
        )
    fields = {}
    for part in data_fields(record):
        inner = v.apply(f".{part.name}", source, default)
        outers = (*outer, declared.name)
        fields[part.name] = _sent(program, part, inner, f"{path}.{part.name}", outers)
    whole = v.apply(f"sent {declared.optional} {record.partial}", source, v.record(fields))
    return v.with_fields(whole, fields)


def constraints_of(program: Program, param: n.Param, label: str) -> Iterator[tuple[str, Value]]:
    """Yield what a request must satisfy apart from its types, each with the path of its origin."""
    for path, part in _declared_parts(program, param.type, label):
        for constraint in part.constraints:
            yield re.sub(r"<\d+>", "", path), v.apply(f"{path} {property_text(constraint)}")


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
    parts = [(f".{part.name}", part.type) for part in data_fields(record)] if record else []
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
    for part in data_fields(record):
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
