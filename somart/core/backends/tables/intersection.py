"""Reads the entries of a local index that occur in several ranges (`storage/narrowing.py`)."""

from collections.abc import Callable, Iterator
from itertools import islice

from ...base import limits
from ...storage.index_entries import SortedEntries
from ...storage.index_keys import successor
from ...storage.index_ranges import IndexRange
from ...storage.indexes import SEPARATOR, index_key_of, key_of
from ...storage.narrowing import probe_sizes
from ...storage.rows import Key
from .indexes import DiskEntries


class IntersectedEntries:
    """The entries of `source` that pass the `intersection` of `wanted`.

    `entries_of` returns all entries of a row.
    """

    def __init__(
        self,
        source: SortedEntries | DiskEntries,
        wanted: IndexRange,
        entries_of: Callable[[Key], list[bytes]],
    ) -> None:
        assert wanted.intersection is not None
        self._source, self._index, self._entries_of = source, wanted.index, entries_of
        self._others = wanted.intersection

    def entries(
        self, wanted: IndexRange, limit: int | None = None, backwards: bool = False
    ) -> list[bytes]:
        """Return the first entries of a part of the range."""
        start, shortest = self._shortest(wanted, limit)
        if start:
            candidates = self._partners(wanted, shortest, backwards)
        else:
            candidates = self._in_order(wanted, limit or limits.ROWS_PER_PAGE, backwards)
        head = self._others.head
        whole = [head + part for part in self._others.parts if head + part != start]
        partial = [head + prefix for prefix in self._others.prefixes if head + prefix != start]
        shared = (entry for entry in candidates if self._occurs_with(entry, whole, partial))
        return list(islice(shared, limit))

    def _shortest(self, wanted: IndexRange, limit: int | None) -> tuple[bytes, list[bytes]]:
        """Return the start and the entries of a short other range, or nothing to read `wanted`."""
        if self._others.own:
            for size in probe_sizes(limit):
                if len(self._source.entries(wanted, size)) < size:
                    break
                for start in self._others.starts():
                    if len(entries := self._beginning_with(start, size)) < size:
                        return start, entries
        return b"", []

    def _in_order(self, rest: IndexRange, size: int, backwards: bool) -> Iterator[bytes]:
        while entries := self._source.entries(rest, size, backwards):
            yield from entries
            rest, size = rest.after(entries[-1], backwards), limits.ROWS_PER_PAGE

    def _partners(
        self, wanted: IndexRange, others: list[bytes], backwards: bool
    ) -> Iterator[bytes]:
        """Yield the entries of a range that continue like some entries of another, in order."""
        own = self._others.head + self._others.own
        for suffix in sorted(set(map(self._suffix, others)), reverse=backwards):
            for entry in sorted(self._continuing(own, suffix), reverse=backwards):
                if wanted.low <= entry < wanted.high:
                    yield entry

    def _occurs_with(self, entry: bytes, whole: list[bytes], partial: list[bytes]) -> bool:
        suffix = self._suffix(entry)
        if not all(self._continuing(start, suffix) for start in whole):
            return False
        of_row = self._entries_of(key_of(entry)) if partial else []
        return all(any(other.startswith(start) for other in of_row) for start in partial)

    def _suffix(self, entry: bytes) -> bytes:
        """Return what an entry has in common with its counterparts in the other ranges."""
        length = sum(map(len, self._index.parts(entry)[: self._others.column + 1]))
        if self._index.has_items:
            return entry[length:]
        return index_key_of(entry)[length:] + SEPARATOR

    def _continuing(self, start: bytes, suffix: bytes) -> list[bytes]:
        low = start + suffix
        high = low + b"\0" if self._index.has_items else successor(low)
        return self._source.entries(IndexRange(self._index, low, high))

    def _beginning_with(self, start: bytes, most: int) -> list[bytes]:
        return self._source.entries(IndexRange(self._index, start, successor(start)), most)
