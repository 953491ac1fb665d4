"""Comparisons that a store makes on the later columns of index entries (design/storage.md).

Unlike the conditions of `narrowing.py`, they are part of a range, so every store must apply them.
"""

import re
from bisect import bisect_right
from collections.abc import Callable, Iterable
from functools import cache
from typing import Any, NamedTuple

from .indexes import HASH_BYTES, Index


class EntryTest(NamedTuple):
    """Passes an entry if an odd number of the sorted `edges` is at most its rest from `column` on.

    The edges are thus the ends of intervals. An equality also has its encoded value as `part`:
    searching for that rejects most entries without finding the column.
    """

    column: int
    edges: tuple[bytes, ...]
    part: bytes = b""

    def passing(self, index: Index, entries: Iterable[bytes]) -> Iterable[bytes]:
        """Return those of some entries that pass, lazily."""
        skip, edges = _columns_before(index, self.column), self.edges
        return (x for x in entries if bisect_right(edges, x[skip(x).end() :]) & 1)


@cache
def _columns_before(index: Index, number: int) -> Callable[[bytes], Any]:
    """Return a function that matches the first columns of an entry, as `Index.parts` splits it."""
    pattern = b""
    for column in index.columns[:number]:
        end, room = rb"\xff" if column.descending else rb"\x00", column.room
        pattern += b"(?>[^%b]{0,%d}+%b|.{%d})" % (end, room - 1, end, room + HASH_BYTES)
    return re.compile(pattern, re.DOTALL).match


def passing(index: Index, tests: Iterable[EntryTest], entries: Iterable[bytes]) -> Iterable[bytes]:
    """Return the entries that pass all tests, lazily."""
    for part in filter(None, (test.part for test in tests)):
        entries = filter(re.compile(re.escape(part)).search, entries)
    for test in tests:
        entries = test.passing(index, entries)
    return entries
