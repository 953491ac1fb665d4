"""The old and new types of converted rows: checking a row, and guessing its earlier form."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress

from ...errors import SomaError
from ...txn.program import ProgramSpec
from ...validation.declared_types import RECORD_MARK
from ...validation.slot_types import SlotTypes
from ...values import Value, equal, text


class RowTypes:
    """The types of one program, named by their text."""

    def __init__(self, spec: ProgramSpec) -> None:
        self._records = spec.records
        self._types = SlotTypes(spec)

    def is_record(self, declared: str) -> bool:
        """Return whether a type is a record type."""
        return declared.removesuffix("?") in self._records

    def read(self, stored: Value, slot: str, declared: str) -> Value:
        """Return a stored row as a program sees it. Raises SomaError if it has another type."""
        return self._types.checked(stored, slot, declared)

    def write(self, value: Value, slot: str, declared: str) -> Value:
        """Return a row as it is stored. Raises SomaError if it has another type."""
        return self._types.checked(value, slot, declared)

    def same(self, one: Value, other: Value, declared: str) -> bool:
        """Return whether two rows are equal. In a record, a missing field equals `()`."""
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
        for name, kind in self._records[declared.removesuffix("?")]:
            if name in maps[0]:
                found[name] = self.guess(kind, [one[name] for one in maps if name in one])
                continue
            parts = [one.get(name, one) if type(one) is dict else one for one in hints[1:]]
            found[name] = self.guess(kind, parts)
        return found

    def _fits(self, value: Value, declared: str) -> bool:
        try:
            self._types.checked(value, "", declared)
        except SomaError:
            return False
        return True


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
