"""The form in which variants leave a program: wire names, and fields as JSON.

See design/compiler.md.
"""

from __future__ import annotations

from ..values import Value, Variant
from .stored_types import StoredTypes

_NESTED = frozenset({list, dict, Variant})


class WireForm:
    """Prepares any value for JSON or CSV. It needs no declared type, as a variant knows its own."""

    def __init__(self, types: StoredTypes) -> None:
        self._renamed = {
            (name, one.name): Variant("", one.wire_name)
            for name, declared in types.sums.items()
            for one in declared.variants
            if not types.prints_payloads(name) and (one.fields or one.wire_name != one.name)
        }
        self.is_needed = bool(self._renamed)

    def __call__(self, value: Value) -> Value:
        """Return a value in which each variant prints as its wire name, or is `{name: fields}`."""
        return self._converted(value) if self.is_needed else value

    def _converted(self, value: Value) -> Value:
        kind, convert = type(value), self._converted
        if kind is dict:
            return {key: convert(x) if type(x) in _NESTED else x for key, x in value.items()}
        if kind is list:
            if _NESTED.isdisjoint(map(type, value)):
                return value
            return [convert(x) if type(x) in _NESTED else x for x in value]
        if (
            kind is not Variant
            or (wire := self._renamed.get((value.type_name, value.name))) is None
        ):
            return value
        if value.items:
            return {wire.name: convert(list(value.items) if value.items[1:] else value.items[0])}
        return {wire.name: convert(value.fields)} if value.fields else wire
