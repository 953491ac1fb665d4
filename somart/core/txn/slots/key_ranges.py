"""Reads of the keys that satisfy conditions such as `k >= a && k < b` (design/storage.md).

A range only skips keys. The program's own condition still tests each key that is returned.
"""

import sys
from collections.abc import Iterable
from dataclasses import dataclass

from ...model.query import EQUAL, KEY, PREFIX, Comparison
from ...storage.interface import KeyRange
from ...values import Value
from ...values.slot_keys import escaped
from ...values.string_order import ends_in_microseconds

_SURROGATES = range(0xD800, 0xE000)
_HIGHEST = chr(sys.maxunicode)


@dataclass
class KeyBounds:
    """The stored keys from `low` up to but excluding `high`. A `high` of None is unbounded."""

    low: str = ""
    high: str | None = None

    def narrow(self, op: str, key: str) -> None:
        """Exclude the keys `k` for which `k op key` is false."""
        if op in (EQUAL, PREFIX, ">=", ">"):
            self.low = max(self.low, f"{key}\0" if op == ">" else key)
        if op not in (">=", ">"):
            high = after_prefix(key) if op == PREFIX else key if op == "<" else f"{key}\0"
            if high is not None and (self.high is None or high < self.high):
                self.high = high

    def ranges(self) -> list[KeyRange]:
        """Return the range to read, or none if it is empty."""
        if self.high is not None and self.low >= self.high:
            return []
        return [KeyRange(_just_below(escaped(self.low)), self.high and escaped(self.high))]


def after_prefix(prefix: str) -> str | None:
    """Return the lowest string above all that start with `prefix`, or None if there is none."""
    stem = prefix.rstrip(_HIGHEST)
    if not stem:
        return None
    code = ord(stem[-1]) + 1
    return stem[:-1] + chr(_SURROGATES.stop if code in _SURROGATES else code)


def _just_below(key: str) -> str | None:
    """Return an exclusive bound that includes `key` and hardly any key below it."""
    if not key:
        return None
    code = ord(key[-1]) - 1
    if code < 0:
        return key[:-1]
    return key[:-1] + chr(_SURROGATES.start - 1 if code in _SURROGATES else code) + _HIGHEST


def is_bound(value: Value, op: str = EQUAL) -> bool:
    """Return whether a value is a String that every backend can compare its keys with."""
    if op == PREFIX and type(value) is str and ends_in_microseconds(value):
        return False
    return type(value) is str and (value.isascii() or not any(ord(c) in _SURROGATES for c in value))


def string_bounds(conditions: Iterable[Comparison[Value]]) -> tuple[KeyBounds, bool]:
    """Return the bounds of String keys, and whether they reflect all conditions.

    A condition that may fail ends the list, so that it fails for the same keys as in a full scan.
    """
    bounds = KeyBounds()
    for column, op, value in conditions:
        if column != KEY or not is_bound(value, op):
            return bounds, False
        bounds.narrow(op, value)
    return bounds, True
