"""The old and new types of converted rows: checking a row, and guessing its earlier form."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress

from ..errors import SomaError
from ..model.migration_spec import ConversionSpec
from ..model.stored_types import RECORD_MARK, parse_type
from ..txn.program import ProgramSpec
from ..txn.translation import Translator
from ..validation.codecs import Codecs
from ..values import Value, equal, text
from ..values.json_codec import looks_like_json


class RowTypes:
    """The types of one program, named by their text. Rows are in their stored form."""

    def __init__(self, spec: ProgramSpec) -> None:
        self._records = spec.types.records
        self._readers = Translator(spec.types, reads=True)
        self._writers = Translator(spec.types, reads=False)
        self._types = Codecs(spec.types)

    def is_record(self, declared: str) -> bool:
        """Return whether a type is a record type."""
        return declared.removesuffix("?") in self._records

    def read(self, stored: Value, slot: str, declared: str) -> Value:
        """Return a stored row as a program sees it. Raises SomaError if it has another type."""
        return self._types.checked(self._seen(stored, declared), slot, declared)

    def write(self, value: Value, slot: str, declared: str) -> Value:
        """Return a row as it is stored. Raises SomaError if it has another type."""
        return self._writers.of(parse_type(declared))(self._types.checked(value, slot, declared))

    def _seen(self, stored: Value, declared: str) -> Value:
        return self._readers.of(parse_type(declared))(stored)

    def unchanged_fields(self, step: ConversionSpec) -> frozenset[str]:
        """Return the stored names of the fields that a conversion leaves as they are stored."""
        old, new = (self._records.get(one.removesuffix("?")) for one in (step.old, step.new))
        if old is None or new is None:
            return frozenset()
        before = {(one.name, one.stored, one.default) for one in old.fields}
        return frozenset(
            one.stored
            for one in new.fields
            if one.name in step.keeps and (one.name, one.stored, one.default) in before
        )

    def same(self, one: Value, other: Value, declared: str) -> bool:
        """Return whether two rows are equal. In a record, a missing field equals `()`."""
        one, other = self._seen(one, declared), self._seen(other, declared)
        if self.is_record(declared) and type(one) is type(other) is dict:
            return all(equal(one.get(name), other.get(name)) for name in {*one, *other})
        return equal(one, other)

    def guess(self, declared: str, hints: Sequence[Value]) -> Value:
        """Return a value that probably has the type `declared`, made of the first useful hints.

        A field of a record comes from a hint's field of that name, or else from a whole hint.
        """
        for hint in hints:
            if type(hint) is dict and self.is_record(declared) and not self._fits(hint, declared):
                return self._record(declared, hints)
            for value in _readings(hint):
                if self._fits(value, declared):
                    return value
        return None

    def _record(self, declared: str, hints: Sequence[Value]) -> Value:
        maps = [hint for hint in hints if type(hint) is dict]
        found = {RECORD_MARK: maps[0][RECORD_MARK]} if RECORD_MARK in maps[0] else {}
        for field in self._records[declared.removesuffix("?")].fields:
            name, kind = field.stored, field.type
            if name in maps[0]:
                found[name] = self.guess(kind, [one[name] for one in maps if name in one])
                continue
            if field.default is not None and not any(name in one for one in maps):
                continue
            parts = [one.get(name, one) if type(one) is dict else one for one in hints[1:]]
            found[name] = self.guess(kind, parts)
        return found

    def _fits(self, value: Value, declared: str) -> bool:
        try:
            self.read(value, "", declared)
        except SomaError:
            return False
        return True


def as_read(stored: Value, declared: str) -> Value:
    """Return a row as `get` does, which parses a string of JSON unless the slot holds Strings."""
    is_parsed = type(stored) is str and stored and parse_type(declared).name != "String"
    return looks_like_json(stored) if is_parsed else stored


def _readings(value: Value) -> Iterator[Value]:
    """Yield a value, and the values of other types that it may have been converted from."""
    yield value
    if type(value) in (int, float):
        yield text(value)
    if type(value) in (str, float):
        for kind in (int, float):
            with suppress(ValueError, OverflowError):
                yield kind(value)
    if type(value) is list and len(value) == 1:
        yield value[0]
