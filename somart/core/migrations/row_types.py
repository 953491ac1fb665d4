"""The old and new types of converted rows and keys."""

from collections.abc import Sequence
from functools import cached_property

from ..errors import SomaError
from ..model.migration_spec import ConversionSpec
from ..model.stored_types import ANY, RECORD_MARK, StoredTypes, TypeName, parse_type
from ..txn.program import ProgramSpec
from ..txn.translation import Translator
from ..validation.codecs import Codecs
from ..validation.constraints import unconstrained
from ..validation.violations import ConstraintViolation, copied_from
from ..values import Value, Variant, equal, text
from ..values.json_codec import looks_like_json
from ..values.slot_keys import escaped, unescaped
from ..values.tuple_keys import decode_key, encode_key


class RowTypes:
    """Reads and writes stored rows and keys as values of a type, given by its source text."""

    def __init__(self, spec: ProgramSpec) -> None:
        self.spec = spec
        self._records = spec.types.records
        self._readers = Translator(spec.types, reads=True)
        self._writers = Translator(spec.types, reads=False)

    @cached_property
    def _types(self) -> Codecs:
        return Codecs(self.spec.types)

    def is_record(self, declared: str) -> bool:
        """Return whether a type is a record type."""
        return declared.removesuffix("?") in self._records

    def read(self, stored: Value, slot: str, declared: str) -> Value:
        """Return a stored row as a program sees it. Raises SomaError if it has another type."""
        return unconstrained(
            self._types.checked, self._translated(stored, declared), slot, declared
        )

    def read_row(self, stored: Value, slot: str, declared: str, target: str = "Any") -> Value:
        """Return a whole stored row like `read`, but first parse a JSON String as `get` would."""
        row = type_as_read(self.spec.types, declared, target)
        return self.read(as_read(self.spec.types, stored, row), slot, declared)

    def write(self, value: Value, slot: str, declared: str, sources: Sequence[Value]) -> Value:
        """Return a row as it is stored. It may keep the violations that it copies from `sources`.

        Raises SomaError for any other violation, and if it has another type.
        """
        try:
            value = self._types.checked(value, slot, declared)
        except ConstraintViolation:
            value = self._types.tolerated(value, slot, declared, copied_from(sources))
        return self._writers.of(parse_type(declared))(value)

    def _translated(self, stored: Value, declared: str) -> Value:
        """Return a stored value with the names that the program uses, without checking its type."""
        return self._readers.of(parse_type(declared))(stored)

    def unchanged_fields(self, step: ConversionSpec) -> frozenset[str]:
        """Return the stored names of the fields that a conversion leaves as they are stored."""
        old, new = (self._records.get(name.removesuffix("?")) for name in (step.old, step.new))
        if old is None or new is None:
            return frozenset()
        before = {(field.name, field.stored, field.default) for field in old.fields}
        return frozenset(
            field.stored
            for field in new.fields
            if field.name in step.keeps and (field.name, field.stored, field.default) in before
        )

    def same(self, left: Value, right: Value, declared: str) -> bool:
        """Return whether two rows are equal. In a record, a missing field equals `()`."""
        type_name = parse_type(declared)
        return self._same(
            self._translated(left, declared), self._translated(right, declared), type_name
        )

    def _same(self, left: Value, right: Value, type_name: TypeName) -> bool:
        """Do what `same` does for values that have been translated already."""
        if type_name.name in self._records and type(left) is type(right) is dict:
            fields = {field.name: field.declared for field in self._records[type_name.name].fields}
            names = {*left, *right} - {RECORD_MARK}
            return all(
                self._same(left.get(name), right.get(name), fields.get(name, ANY)) for name in names
            )
        return equal(left, right)

    def read_key(self, stored: str, slot: str, declared: str) -> Value:
        """Return a stored key as a value of type `declared`. Raises SomaError if it is not one."""
        key: Value = unescaped(stored)
        if (name := parse_type(declared).name) == "List":
            key = decode_key(key)
        elif name == "Int" and key.removeprefix("-").isdecimal():
            key = int(key)
        return self._types.key(self._translated(key, declared), slot, declared)

    def write_key(self, key: Value, slot: str, declared: str) -> str:
        """Return a key as it is stored. Raises SomaError if it has another type."""
        key_type = parse_type(declared)
        parts = key if type(key) is list else [key]
        if key_type.name in ("List", "Any"):
            part_types = (ANY,) * len(parts)
        else:
            part_types = key_type.args or (key_type,)
        if len(parts) != len(part_types):
            raise SomaError(f"a key of slot '{slot}' is {key_type}")
        stored_parts = []
        for part, part_type in zip(parts, part_types, strict=True):
            stored = self._writers.of(part_type)(self._types.key(part, slot, part_type.text))
            stored_parts.append(stored.name if type(stored) is Variant else stored)
        if any(type(part) not in (int, str) for part in stored_parts):
            raise SomaError(f"a key of slot '{slot}' consists of Strings and Ints")
        return escaped(encode_key(stored_parts) if type(key) is list else text(stored_parts[0]))


def type_as_read(types: StoredTypes, declared: str, target: str) -> TypeName:
    """Return the type that decides whether a conversion's row is parsed if it is a String of JSON.

    A conversion from `Any` also repairs the rows of a typed slot, so its `target` decides.
    """
    row = parse_type(declared)
    return parse_type(target) if row.name == "Any" and types.keeps_strings(row) else row


def as_read(types: StoredTypes, stored: Value, declared: TypeName) -> Value:
    """Return a row as `get` does, which may parse a String that contains JSON."""
    is_parsed = type(stored) is str and stored and not types.keeps_strings(declared)
    return looks_like_json(stored) if is_parsed else stored
