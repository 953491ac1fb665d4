"""Converts the forms in which earlier programs have stored values to their declared types.

These are an Int for a Decimal or Float, a String for a variant, and a record with `_type` or
without its optional fields.
"""

from collections.abc import Callable, Mapping
from decimal import Decimal
from operator import is_

from ..values import Value, Variant
from ..values.numbers import int_to_float
from .stored_types import RECORD_MARK, StoredRecord, StoredSum, StoredTypes, TypeName

Convert = Callable[[Value], Value]


def unchanged(value: Value) -> Value:
    """Return the value. This is the conversion of types that need none."""
    return value


class Normalizer:
    """The conversions of a program's types. They never fail, and copy only what they change.

    `defaults` has the values for absent fields, by the name of their record.
    """

    def __init__(self, types: StoredTypes, defaults: Mapping[str, Value] | None = None) -> None:
        self._defaults = defaults or {}
        self._types = types
        self._known: dict[TypeName, Convert] = {}

    def of(self, declared: TypeName) -> Convert:
        """Return the conversion for a type."""
        if declared not in self._known:
            # A recursive type refers to its conversion before that exists.
            self._known[declared] = lambda value: self._known[declared](value)
            self._known[declared] = self._build(declared)
        return self._known[declared]

    def _build(self, declared: TypeName) -> Convert:
        name, types = declared.name, self._types
        has_defaults = any(self._defaults.get(one.name) for one in types.reachable(declared))
        if not (has_defaults or types.has_older_forms(declared)):
            return unchanged
        if name in types.records:
            return self._record(types.records[name], self._defaults.get(name, {}))
        if name in types.sums:
            return self._sum(name)
        if name in ("Decimal", "Float"):
            widen = Decimal if name == "Decimal" else int_to_float
            return lambda value: widen(value) if type(value) is int else value
        items = _collection(self.of(declared.item)) if name in ("List", "Map") else unchanged
        if name == "Map" and declared.key.name in types.sums:
            return _with_variant_keys(types.sums[declared.key.name], items)
        return items

    def _record(self, record: StoredRecord, defaults: Mapping[str, Value]) -> Convert:
        every = {one.name: self.of(one.declared) for one in record.fields}
        fields = [(name, convert) for name, convert in every.items() if convert is not unchanged]
        names = every.keys()
        if not record.partial:
            nullable = (f for f in record.fields if f.declared.optional or f.type == "Any")
            defaults = {**{f.name: None for f in nullable if not f.default}, **defaults}

        def with_declared_fields(value: dict[str, Value]) -> dict[str, Value]:
            undeclared = value.keys() - names
            # A field that an earlier program had may be left as `()`.
            if stale := [key for key in undeclared if key == RECORD_MARK or value[key] is None]:
                value = {key: item for key, item in value.items() if key not in stale}
            return value if defaults.keys() <= value.keys() else {**value, **defaults, **value}

        def normalize(value: Value) -> Value:
            if type(value) is not dict:
                return value
            if value.keys() != names:
                value = with_declared_fields(value)
            for name, convert in fields:
                if (new := convert(old := value.get(name))) is not old:
                    value = {**value, name: new}
            return value

        return normalize

    def _sum(self, name: str) -> Convert:
        declared = self._types.sums[name]
        strings = declared.by_string if self._types.is_enum(name) else {}
        named = {word: Variant(name, one.name) for word, one in strings.items()}
        payloads = {one.name: self._record(one, {}) for one in declared.variants if one.fields}

        def normalize(value: Value) -> Value:
            if type(value) is str:
                return named.get(value, value)
            if type(value) is not Variant or value.name not in payloads or value.type_name != name:
                return value
            new = payloads[value.name](old := value.payload)
            return value if new is old else value.with_payload(new)

        return normalize


def _with_variant_keys(declared: StoredSum, convert: Convert) -> Convert:
    names = {word: one.name for word, one in declared.by_string.items() if word != one.name}

    def normalize(value: Value) -> Value:
        if type(value) is dict and not names.keys().isdisjoint(value):
            renamed = {names.get(key, key): item for key, item in value.items()}
            value = renamed if len(renamed) == len(value) else value
        return convert(value)

    return normalize


def _collection(convert: Convert) -> Convert:
    def normalize(value: Value) -> Value:
        if type(value) not in (list, dict):
            return value
        old = value if type(value) is list else value.values()
        new = list(map(convert, old))
        if all(map(is_, old, new)):
            return value
        return new if type(value) is list else dict(zip(value, new, strict=True))

    return normalize
