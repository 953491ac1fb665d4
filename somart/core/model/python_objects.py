"""Gives Python code objects for the values that Soma or JSON represent as strings."""

from collections.abc import Collection, Mapping
from contextlib import suppress

from ..values import Value, Variant
from ..values.python_variants import python_variant
from ..values.scalars import SCALARS
from .stored_types import TypeName, parse_type

_MAKERS = {
    name: scalar.from_json_string for name, scalar in SCALARS.items() if scalar.from_json_string
}


class PythonObjects:
    """Converts the strings of the types `names`.

    `fields` has the field types of each record, and of each variant under `Type.Variant`.
    `enums` has the wire names of the variants without fields, under the same keys.
    """

    def __init__(
        self,
        names: Collection[str],
        fields: Mapping[str, Mapping[str, str]],
        enums: Mapping[str, str | int] | None = None,
    ) -> None:
        self._enums = enums or {}
        self._names = names
        self._fields = fields

    def __call__(self, value: Value, declared: str) -> Value:
        """Return a value of a type with its objects. What has another type stays as it is."""
        return self._converted(value, parse_type(declared)) if self._names or self._enums else value

    def _converted(self, value: Value, declared: TypeName) -> Value:
        kind = type(value)
        if kind is str and declared.name in self._names:
            with suppress(ValueError, ArithmeticError):
                return _MAKERS[declared.name](value)
        if kind is dict and declared.name in self._fields:
            return self._record(value, declared.name)
        if kind is Variant and (name := f"{value.type_name}.{value.name}") in self._fields:
            if name in self._enums:
                return python_variant(value, self._enums[name])
            return value.with_payload(self._record(value.payload, name))
        if kind is dict and (declared.args or self._enums):
            return {key: self._converted(item, declared.item) for key, item in value.items()}
        if kind is list and (declared.args or self._enums):
            return [self._converted(item, declared.item) for item in value]
        return value

    def _record(self, value: dict[str, Value], name: str) -> dict[str, Value]:
        return {key: self(item, self._fields[name].get(key, "")) for key, item in value.items()}
