"""Decodes the stored rows of a slot in one call, if they have exactly their declared type."""

from collections.abc import Callable, Collection
from functools import cached_property
from typing import Any, TypedDict

lazy import msgspec

from ...model.normalizer import Convert, unchanged
from ...model.stored_types import ANY, StoredTypes, TypeName
from ...storage.value_codec import encode, fast_encoder
from ...values import Value, Variant

_PYTHON_TYPES: dict[str, Any] = {"String": str, "Int": int, "Bool": bool}


class _NoExactForm(Exception):
    """The values of a type may need a conversion that their JSON does not reveal."""


class RowDecoder:
    """The decoder of a slot whose rows have the type `row`.

    `read` converts any stored value to what the program sees, or to None if `Slot.get` would
    convert it further.
    """

    def __init__(
        self, types: StoredTypes | None = None, row: TypeName = ANY, read: Convert = unchanged
    ) -> None:
        self._types, self._row, self.read = types or StoredTypes(), row, read

    def exact(self, stored: Collection[bytes]) -> list[Value] | None:
        """Return the values of rows, or None unless `read` would leave all unchanged.

        A row is its JSON or, if it is of another kind, `!`, that kind, a space and its content.
        """
        if self._decode is None:
            rows = list(map(self._unit_rows.get, stored))
            return rows if all(rows) else None
        json_of, array = fast_encoder(), b"[%b]" % b",".join(stored)
        try:
            rows = self._decode(array)
            if json_of(rows) != array:  # the decoder drops unknown fields
                return None
            for field, variants in self._enums.items():
                for row in rows:
                    row[field] = variants[json_of(row[field])]
        except Exception:  # another type, an unknown variant or damage; `decode` tells which
            return None
        return rows

    @cached_property
    def _decode(self) -> Callable[[bytes], list[Value]] | None:
        try:
            row = self._record(self._row.name, dict.fromkeys(self._enums, Any), ())
        except _NoExactForm:
            return None
        return msgspec.json.Decoder(list[row]).decode  # type: ignore[valid-type]

    @cached_property
    def _enums(self) -> dict[str, dict[bytes, Value]]:
        """For each field of a sum type, its values without a payload by their JSON."""
        record = self._types.records.get(self._row.name)
        if record is None:
            return {}
        fields = [field for field in record.fields if field.declared.name in self._types.sums]
        return {field.name: self._variants(field.declared) for field in fields}

    @cached_property
    def _unit_rows(self) -> dict[bytes, Value]:
        """If the rows have a sum type, its values without a payload by their stored form."""
        variants = self._variants(self._row) if self._row.name in self._types.sums else {}
        return {b"!variant " + stored: value for stored, value in variants.items()}

    def _variants(self, declared: TypeName) -> dict[bytes, Value]:
        name, kind = declared.name, self._types.sums[declared.name]
        values: dict[bytes, Value] = {b"null": None} if declared.optional else {}
        for variant in (variant for variant in kind.variants if not variant.fields):
            stored = encode(Variant(kind.stored, variant.stored))[1].encode()
            values[stored] = Variant(name, variant.name)
        return values

    def _record(self, name: str, given: dict[str, Any], outer: tuple[str, ...]) -> Any:
        record = self._types.records.get(name)
        if record is None or record.partial or name in outer:
            raise _NoExactForm
        if any(field.name != field.stored or field.name[:2] == "__" for field in record.fields):
            raise _NoExactForm
        fields = {
            field.name: given.get(field.name) or self._python(field.declared, (*outer, name))
            for field in record.fields
        }
        return TypedDict(name, fields)  # type: ignore[operator]

    def _python(self, declared: TypeName, outer: tuple[str, ...]) -> Any:
        if declared.name == "List":
            item = self._python(declared.item, outer)
            python: Any = list[item]  # type: ignore[valid-type]
        elif (scalar := self._types.scalar(declared)) and scalar.format is not None:
            python = str
        else:
            python = _PYTHON_TYPES.get(declared.name) or self._record(declared.name, {}, outer)
        return python | None if declared.optional else python
