"""The rows of a slot with pending migrations, in the form that the running program declares.

Rows are converted on read. After `convert users into emails`, for example, a row of `emails` may
exist only as part of a stored row of `users`. Such a slot is *derived*: reading a key reads it in
all the slots of the family.
"""

from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from itertools import islice
from typing import Any

from ..base import limits
from ..errors import UNAVAILABLE
from ..storage.fetching import gather
from ..storage.index_questions import IndexResult, Question, RowsOf
from ..storage.index_ranges import IndexUnusable
from ..storage.indexes import key_of
from ..storage.interface import ALL, KeyRange, Reader
from ..storage.overlay import first_of_range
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
    """A view of one slot that converts the rows which the store's `reader` returns."""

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
        """Return the converted row with a key, or None if there is none."""
        return self._converted(key, self._cell.entries(self._reader, self._inputs, key))

    def _converted(self, key: Key, stored: Entries) -> TableEntry | None:
        """Return the slot's row, given the `stored` rows of a key, or None if they yield none.

        A row that cannot be converted fails only when its value is read.
        """
        cell = self._cell
        slot = self._slot
        try:
            rows = cell.converter.upgrade(key, values_of(stored), self._floor, cell.version)
        except RowFailure as failure:
            return _BrokenEntry(failure)
        find_problem = cell.unreadable.get(slot)
        if find_problem and slot in rows and (problem := find_problem(key, rows[slot])):
            return _BrokenEntry(RowFailure(problem, UNAVAILABLE))
        return cell.entry(slot, rows[slot], stored) if slot in rows else None

    def _converted_in_place(self, key: Key, entry: TableEntry) -> TableEntry:
        """Return the converted form of an entry of the slot's own table."""
        converted = self._converted(key, {self._slot: entry})
        assert converted is not None  # a conversion deletes no row of its own slot
        return converted

    def scan(self, wanted: KeyRange) -> list[Item]:
        """Return the converted rows in a range of keys, like `Reader.scan`."""
        if not self.derived:
            # A row may get a substring only by its conversion.
            rows = self._reader.scan(self._table, wanted._replace(substrings=()))
            return [(key, self._converted_in_place(key, entry)) for key, entry in rows]
        if wanted.among is not None:
            keys = sorted(wanted.among)
            looked_up = zip(keys, gather([partial(self.get, key) for key in keys]), strict=True)
            return first_of_range([row for row in looked_up if row[1] is not None], wanted)
        if wanted.last and wanted.limit is not None:
            # The tables are merged in ascending order, so the last rows need the whole range.
            merged = list(self._merged(wanted._replace(limit=None)))
            return merged[max(0, len(merged) - wanted.limit) :]
        return list(islice(self._merged(wanted), wanted.limit))

    def stream(self) -> Iterator[Item]:
        """Return all converted rows, like `Reader.stream`. Remote rows are fetched beforehand."""
        if self.derived:
            return iter(self.scan(ALL))
        return (
            (key, self._converted_in_place(key, entry))
            for key, entry in self._reader.stream(self._table)
        )

    def _merged(self, wanted: KeyRange) -> Iterator[Item]:
        """Yield the converted rows in a range, by merging pages of all tables of the family."""
        after = wanted.after
        size = wanted.limit
        if size:
            size = max(size, limits.ROWS_PER_PAGE)
        while True:
            stored: dict[Key, Entries] = {}
            page_ends = []
            for slot in self._inputs:
                table = self._cell.slots[slot].table
                page = self._reader.scan(table, KeyRange(after, wanted.before, size))
                if page and len(page) == size:
                    last_key, _ = page[-1]
                    page_ends.append(last_key)
                for key, entry in page:
                    stored.setdefault(key, {})[slot] = entry
            # Beyond the end of a full page, a key may have a row that has not been read yet.
            after = min(page_ends, default=None)
            for key in sorted(key for key in stored if after is None or key <= after):
                if (converted := self._converted(key, stored[key])) is not None:
                    yield key, converted
            if after is None:
                return

    def read_index(self, question: Question[Any]) -> IndexResult[Any]:
        """Read a range of an index, like `Reader.read_index`.

        Raises IndexUnusable unless the conversions leave all its fields unchanged, because it has
        entries for old and new rows.
        """
        wanted = question.range
        fields = wanted.index.fields
        unchanged = self._indexed
        if self.derived or (
            unchanged is not None and (fields is None or not {*fields} <= {*unchanged})
        ):
            raise IndexUnusable
        if wanted.substrings:
            question = replace(question, range=wanted._replace(substrings=()))
        value, flags = self._reader.read_index(self._table, question)
        if isinstance(question, RowsOf):
            value = [(entry, self._converted_in_place(key_of(entry), row)) for entry, row in value]
        return IndexResult(value, flags)
