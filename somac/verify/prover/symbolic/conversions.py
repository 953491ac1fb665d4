"""The codecs of `core/validation` on symbolic values. Where one is not exact, it allows more."""

from dataclasses import replace
from functools import cache, partial
from typing import cast

from somart.core.model.wire_form import BODY_LAYOUT
from somart.core.validation.patches import Plan
from somart.core.values import Variant

from ....frontend import nodes as n
from ....frontend.expansion.builtin_types import formatted_types
from ....frontend.expansion.decimals import has_decimals
from ....frontend.program import Program
from ....resolve.stored.constant_values import NotConstant, default_of
from ....typecheck import infer
from ....typecheck.conversions import Action, Conversion
from ....typecheck.model import Type
from ..memory_model import values as v
from ..memory_model.type_paths import plain_name, reachable_types, validated_types
from ..memory_model.values import (
    DECIMAL,
    FLOAT,
    INT,
    LIST,
    MAP,
    NULL,
    STRING,
    UNIT,
    VARIANT,
    Value,
    choice,
)
from ..smt import terms as t
from .execution import Execution
from .functions import key_number

_EXACT_FLOAT = t.number(2**53)


def converted(run: Execution, program: Program, node: n.Node, value: Value) -> Value:
    """Return the value of a node after the conversion that generated code applies to it."""
    return _applied(run, program, node, value, infer(program).conversion(node))


def _applied(
    run: Execution, program: Program, node: n.Node, value: Value, conversion: Conversion | None
) -> Value:
    if conversion is None or not value.cases:
        return value
    types, value = infer(program), _applied(run, program, node, value, conversion.first)
    match conversion.action:
        case Action.SIGNAL:
            return value
        case Action.ENTITY_ID if conversion.layout == INT:
            number = key_number(value.atom)
            run.fail(t.and_(value.is_(STRING), t.not_(t.eq(value.atom, t.text(number)))))
            return choice(value.is_(STRING), v.of_int(number), value.only(INT))
        case Action.ENTITY_ID:
            return value
        case Action.RESPOND:
            fields = {BODY_LAYOUT: run.unknown()}
            return replace(v.of_map(fields, run.unknown((MAP,)).size, value), names=None)
        case Action.COMPARE | Action.COMPLETE | Action.RENAME:
            return choice(value.is_(LIST, MAP), run.unknown((LIST, MAP)), value)
        case Action.WHOLE:
            run.may_fail(value.is_(MAP))
            return as_declared(run, program, n.TypeRef(str(conversion.layout)), value, node)
        case Action.PATCH:
            return _nested_patch(run, program, value, cast("Plan", conversion.layout))
        case Action.CONDITION:
            run.fail(t.not_(value.is_(v.BOOL)))
            return value.only(v.BOOL)
        case Action.FIELD_NAME | Action.MEASURE:
            run.may_fail(t.TRUE)
            return choice(value.is_(STRING), run.unknown((STRING,)), run.unknown())
        case Action.WIDEN:
            return _widened(conversion.wanted.kind, value, run.unknown())
        case Action.CHECK if (declared := conversion.wanted.ref) is not None:
            may_differ = not _is_static(types.of(node))
            run.may_fail(t.boolean(may_differ or types.declarations.is_constrained(declared)))
            return as_declared(run, program, declared, value, node)
    return run.unknown()


def _nested_patch(run: Execution, program: Program, patch: Value, plan: Plan) -> Value:
    """Return a patch whose `over` does what `NestedPatch.over` does. Without it, it allows more."""
    hidden, other = run.unknown((MAP,)), run.unknown((MAP,))
    run.may_fail(t.or_(*(patch.field(name).is_(MAP) for name in plan)))

    def field(base: Value | None, name: str) -> Value:
        given, merged = patch.field(name), other.field(name)
        if name not in plan:
            return given
        partial_type, record, is_declared = plan[name]
        if base is not None and is_declared:
            fields = _patched(program, partial_type, base.field(name), given, hidden.field(name))
            merged = _Codec(program, True).convert(n.TypeRef(record), fields, merged)
        return choice(given.is_(MAP), merged.only(MAP), given)

    def over(base: Value | None) -> Value:
        return replace(patch, field=cache(partial(field, base)))

    return replace(over(None), over=over)


def _patched(program: Program, type_name: str, old: Value, new: Value, free: Value) -> Value:
    """Merge the value of a field. `free` decides whether an optional one is null or absent."""
    record = program.records.get(type_name)
    if record is None or not record.partial or not (old.may_be(MAP) and new.may_be(MAP)):
        return new
    types = {field.name: field.type for field in record.fields}

    def field(name: str) -> Value:
        kept, given, inner = old.field(name), new.field(name), free.field(name)
        if name not in types:
            return kept
        may_clear = UNIT in validated_types(program, types[name], ())
        merged = _patched(program, types[name].name, kept, given.only(*v.PRESENT), inner)
        return choice(given.is_(UNIT), choice(inner.nan, NULL, kept) if may_clear else kept, merged)

    both = Value({MAP: t.TRUE}, size=free.size, field=cache(field))
    return choice(t.and_(old.is_(MAP), new.is_(MAP)), both, new)


def as_declared(
    run: Execution, program: Program, declared: n.TypeRef | None, value: Value, node: n.Node
) -> Value:
    """Return the value of `node` after the codec of a type has accepted it."""
    codec = _Codec(program, is_static(program, node))
    if declared is None or not codec.may_change(declared):
        return value
    return codec.convert(declared, value, run.unknown())


def is_static(program: Program, node: n.Node) -> bool:
    """Return whether the type of a node is fully known at compile time."""
    return _is_static(infer(program).of(node))


def _is_static(kind: Type) -> bool:
    parts = (*kind.members, *(kind.fields or {}).values(), *([kind.item] if kind.item else ()))
    return kind.kind != "Any" and all(map(_is_static, parts))


def _widened(name: str, value: Value, other: Value) -> Value:
    whole = value.only(INT).number
    amount = t.real(value.number)
    if name == FLOAT:
        is_exact = t.and_(t.le(whole, _EXACT_FLOAT), t.le(t.neg(whole), _EXACT_FLOAT))
        amount = t.ite(is_exact, amount, t.real(other.number))
    rest = value.only(*(kind for kind in v.ANY if kind != INT))
    return choice(value.is_(INT), Value({name: t.TRUE}, amount), rest)


class _Codec:
    """Converts lazily, as types may be recursive. `other` is an arbitrary value at each path."""

    def __init__(self, program: Program, is_static: bool) -> None:
        self._program = program
        self._numbers = (DECIMAL, FLOAT) if has_decimals(program) else (FLOAT,)
        # Only a dynamic String can be a UUID or a time in another spelling.
        self._respelled = frozenset() if is_static else formatted_types(program)

    def may_change(self, declared: n.TypeRef) -> bool:
        records = self._program.records
        return any(
            name in (*self._numbers, *self._respelled, *self._program.sums) or name in records
            for name in reachable_types(self._program, declared)
        )

    def convert(self, declared: n.TypeRef, value: Value, other: Value) -> Value:
        if not value.cases or value.declared == plain_name(declared):
            return value
        if not self.may_change(declared):
            return value
        changed = self._changed(declared, value, other)
        is_formatted = declared.name in formatted_types(self._program)
        type_name = declared.name if is_formatted else ""
        return replace(changed, declared=type_name, identified=t.FALSE)

    def _changed(self, declared: n.TypeRef, value: Value, other: Value) -> Value:
        name = declared.name
        if name in self._program.records:
            return self._record(self._program.records[name], value, other)
        if name in self._program.sums:
            return self._variant(name, value, other)
        if name in self._numbers:
            return _widened(name, value, other)
        if name in self._respelled:
            return choice(value.is_(STRING), other.only(STRING), value)
        return self._collection(declared, value, other) if name in (LIST, MAP) else value

    def _collection(self, declared: n.TypeRef, value: Value, other: Value) -> Value:
        *keys, inner = declared.args
        if any(map(self.may_change, keys)):
            return choice(value.is_(LIST, MAP), other.only(LIST, MAP), value)
        item = cache(lambda at: self.convert(inner, value.item(at), other.item(at)))
        field = cache(lambda name: self.convert(inner, value.field(name), other.field(name)))
        positions = (t.string(str(at)) for at in range(len(value.elements or ())))
        elements = value.elements and tuple(map(item, positions))
        found = replace(value, item=item, field=field, elements=elements)
        return choice(value.is_(VARIANT), value, found)

    def _variant(self, owner: str, value: Value, other: Value) -> Value:
        payloads = (
            declared
            for one in self._program.sums[owner].values()
            for declared in (*one.types, *dict(one.fields).values())
        )
        if any(map(self.may_change, payloads)):
            value = choice(value.is_(VARIANT), replace(value, field=other.field), value)
        return choice(t.and_(value.is_(STRING), other.truth), other.only(VARIANT), value)

    def _default(self, field: n.Param) -> Value | None:
        """Return the stored default of a field, or the Int that `convert` widens to it."""
        match field.default:
            case n.Int(amount) | n.Duration(amount):
                return v.of_int(amount)
        try:
            return constant(default_of(field, self._program), self._program)
        except NotConstant:  # `verify` continues after that error
            return None

    def _record(self, record: n.RecordFields, value: Value, other: Value) -> Value:
        fields = {one.name: one for one in record.fields}

        def field(name: str) -> Value:
            found, free = value.field(name), other.field(name)
            if name not in fields:  # it may be omitted
                return choice(free.truth, NULL, found)
            declared = fields[name]
            if declared.default is not None:
                default = self._default(declared) or free
                is_certain = t.boolean(not declared.type.optional)
                filled = choice(t.or_(is_certain, free.nan), default, NULL)
                found = choice(found.is_(UNIT), filled, found.only(*v.PRESENT))
            return self.convert(declared.type, found, free)

        found = replace(value.only(MAP), field=cache(field))
        if found.nullable is not None:  # the codec may fill a missing field with `()`
            added = (x for x in record.fields if UNIT in validated_types(self._program, x.type, ()))
            found = replace(found, nullable=(*found.nullable, *(x.name for x in added)))
        if set(value.names or ()) != fields.keys():
            found = replace(found, size=other.size, names=None)
        return choice(value.is_(MAP), found, value)


def constant(value: object, program: Program) -> Value | None:
    """Return the model of a runtime value, or None if there is no exact one."""
    if value is None:
        return NULL
    if type(value) is bool:
        return v.of_bool(t.boolean(value))
    if type(value) is int:
        return v.of_int(value)
    if type(value) is str:
        return v.of_string(value)
    if isinstance(value, Variant) and value.items is None and value.fields is None:
        qualified = f"{value.type_name}.{value.name}"
        return v.of_variant(qualified if qualified in program.variants else value.name, {})
    return v.of_elements(()) if value == [] else None
