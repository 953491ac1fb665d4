"""The rows of a slot with pending migrations, in the form that the running program declares."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Any

from ..base import limits
from ..errors import UNAVAILABLE
from ..storage.index_ranges import IndexPage, IndexRange, IndexUnusable
from ..storage.indexes import key_of
from ..storage.interface import ALL, KeyRange, Reader
from ..storage.rows import Item, Key, TableEntry
from .cell_migrations import CellMigrations, Entries, values_of
from .converter import Pending, RowFailure
from .history import Fence


class _BrokenEntry(TableEntry):
    """A row that cannot be converted. It can still be counted, replaced and deleted."""

    __slots__ = ("_failure",)

    def __init__(self, failure: RowFailure) -> None:
        self._failure = failure.message, failure.kind
        self.written = self.expires = 0
        self.revision = 1

    @property
    def value(self) -> Any:
        raise RowFailure(*self._failure)


class ConvertedSlot:
    """Reads one slot through `reader`."""

    def __init__(
        self, reader: Reader, cell: CellMigrations, slot: str, fence: Fence, pending: Pending
    ) -> None:
        self._reader = reader
        self._cell = cell
        self._slot = slot
        self._floor = fence.floor
        self._indexed = pending.indexed
        self._inputs = pending.family if pending.derived else (slot,)
        self._table = cell.slots[slot].table
        self.derived = pending.derived
        """Whether it has rows that are not yet stored in its table."""

    def get(self, key: Key) -> TableEntry | None:
        """See `Reader.get`."""
        return self._converted(key, self._cell.entries(self._reader, self._inputs, key))

    def _converted(self, key: Key, stored: Entries) -> TableEntry | None:
        cell, slot = self._cell, self._slot
        try:
            rows = cell.converter.upgrade(key, values_of(stored), self._floor, cell.version)
        except RowFailure as failure:
            return _BrokenEntry(failure)
        test = cell.unreadable.get(slot)
        if test and slot in rows and (problem := test(key, rows[slot])):
            return _BrokenEntry(RowFailure(problem, UNAVAILABLE))
        return cell.entry(slot, rows[slot], stored) if slot in rows else None

    def _own(self, key: Key, entry: TableEntry) -> TableEntry:
        found = self._converted(key, {self._slot: entry})
        assert found is not None  # a conversion deletes no row of its own slot
        return found

    def scan(self, wanted: KeyRange) -> list[Item]:
        """See `Reader.scan`."""
        if not self.derived:
            rows = self._reader.scan(self._table, wanted)
            return [(key, self._own(key, entry)) for key, entry in rows]
        if wanted.last and wanted.limit is not None:
            found = list(self._merged(wanted._replace(limit=None)))
            return found[max(0, len(found) - wanted.limit) :]
        return list(islice(self._merged(wanted), wanted.limit))

    def stream(self) -> Iterator[Item]:
        """See `Reader.stream`. What it needs from elsewhere is fetched before it returns."""
        if self.derived:
            return iter(self.scan(ALL))
        return ((key, self._own(key, entry)) for key, entry in self._reader.stream(self._table))

    def _merged(self, wanted: KeyRange) -> Iterator[Item]:
        """Yield the rows in a range, from a page of each table of the family at a time."""
        after, size = wanted.after, wanted.limit and max(wanted.limit, limits.ROWS_PER_PAGE)
        while True:
            stored: dict[Key, Entries] = {}
            ends = []
            for slot in self._inputs:
                table = self._cell.slots[slot].table
                page = self._reader.scan(table, KeyRange(after, wanted.before, size))
                ends += [page[-1][0]] if page and len(page) == size else []
                for key, entry in page:
                    stored.setdefault(key, {})[slot] = entry
            after = min(ends, default=None)
            for key in sorted(key for key in stored if after is None or key <= after):
                if (found := self._converted(key, stored[key])) is not None:
                    yield key, found
            if after is None:
                return

    def read_index(self, wanted: IndexRange) -> IndexPage:
        """See `Reader.read_index`. The conversions must keep all fields of the index."""
        fields, kept = wanted.index.fields, self._indexed
        if self.derived or (kept is not None and (fields is None or not {*fields} <= {*kept})):
            raise IndexUnusable
        matches, flags = self._reader.read_index(self._table, wanted)
        if wanted.form == "rows":
            matches = [(entry, self._own(key_of(entry), row)) for entry, row in matches]
        return IndexPage(matches, flags)
