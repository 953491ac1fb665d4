"""Reads of the keys that satisfy conditions such as `k >= a && k < b` (decision 028).

A range only skips keys. The program's own condition still tests each key that is returned.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any

from ..model.query import EQUAL, QueryCondition
from ..storage.interface import KeyRange, TableHandle
from ..values import Value
from ..values.slot_keys import escaped
from .transaction import Transaction

WHOLE_KEY = ""
"""The column of a condition on a key itself. That of a tuple's component is its position."""
PREFIX = "starts_with"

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

    def pages(
        self, transaction: Transaction, table: TableHandle, size: int | None
    ) -> Iterator[list[str]]:
        """Yield the keys in ascending order: in growing pages from `size` on, or all at once."""
        if self.high is not None and self.low >= self.high:
            return
        after, high = _just_below(escaped(self.low)), self.high and escaped(self.high)
        while True:
            page = transaction.keys(table, KeyRange(after, high, size))
            yield page
            if size is None or len(page) < size:
                return
            after, size = page[-1], 2 * size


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


def is_bound(value: Value) -> bool:
    """Return whether a value is a String that every backend can compare its keys with."""
    return type(value) is str and (value.isascii() or not any(ord(c) in _SURROGATES for c in value))


def string_bounds(conditions: Iterable[QueryCondition]) -> tuple[KeyBounds, bool]:
    """Return the bounds of String keys, and whether they reflect all conditions.

    A condition that may fail ends the list, so that it fails for the same keys as in a full scan.
    """
    bounds = KeyBounds()
    for column, op, value in conditions:
        if column != WHOLE_KEY or not is_bound(value):
            return bounds, False
        bounds.narrow(op, value)
    return bounds, True


def first_keys(pages: Iterable[list[Any]], most: int, passes: Callable[[Any], bool]) -> list[Any]:
    """Return the first `most` keys that pass, or all if `most` is negative."""
    found: list[Any] = []
    for page in pages:
        found += filter(passes, page)
        if 0 <= most <= len(found):
            return found[:most]
    return found
