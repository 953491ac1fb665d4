"""Reads an index of one of this node's tables."""

from collections.abc import Iterator
from itertools import islice
from typing import override

from ...base import limits
from ...storage.index_folds import Total
from ...storage.index_keys import successor
from ...storage.index_questions import (
    CountOf,
    DistinctOf,
    EntriesAmong,
    EntriesOf,
    FoldOf,
    GroupsOf,
    IndexReader,
    IndexRow,
    KeySetOf,
    RowsOf,
)
from ...storage.index_ranges import IndexRange, IndexUnusable
from ...storage.indexes import Index, index_key_of, keys_of
from .intersection import IntersectedEntries
from .key_sets import KeySets
from .table import Table


class TableIndexReader(IndexReader):
    """Reads an index of a table, without the rows that have expired by the time `expired_by`.

    An expired row has entries until it is deleted. While there are any, most questions therefore
    use their defaults, since `scan` looks at the rows. The constructor raises IndexUnusable.
    """

    def __init__(self, table: Table, definition: Index, expired_by: int = 0) -> None:
        if table.indexes is None or (index := table.indexes.get(definition.text)) is None:
            raise IndexUnusable
        self._table, self._index, self._expired_by = table, index, expired_by
        self._source = index.source()
        self.flags = self._source.flags()

    def _entries_in(self, wanted: IndexRange, limit: int | None, backwards: bool) -> list[bytes]:
        if wanted.intersection is None:
            return self._source.entries(wanted, limit, backwards)
        intersected = IntersectedEntries(self._source, wanted, self._index.entries_of)
        return intersected.entries(wanted, limit, backwards)

    def _has_expired_rows(self) -> bool:
        table, time = self._table, self._expired_by
        return table.has_expiry_backlog or bool(time and table.overdue(time, 1))

    def scan(self, question: RowsOf) -> Iterator[IndexRow]:
        return islice(self._unexpired_rows(question), question.limit)

    def _unexpired_rows(self, question: RowsOf) -> Iterator[IndexRow]:
        table, rest, backwards = self._table, question.range, question.backwards
        is_in_key_order = question.limit and rest.fixed == len(rest.index.columns)
        size = question.limit or limits.ROWS_PER_PAGE
        while True:
            entries = self._entries_in(rest, size, backwards)
            keys = keys_of(entries)
            rows = dict(table.entries(keys))
            yield from [
                (entry, row)
                for entry, row in zip(entries, map(rows.get, keys), strict=True)
                if row is not None and not 0 < row.expires <= self._expired_by
            ]
            if len(entries) != size:
                return
            is_page_expired = table.has_expiry_backlog and not rows and size >= limits.ROWS_PER_PAGE
            if is_in_key_order and is_page_expired:
                raise IndexUnusable  # a scan of the table skips expired rows much faster
            rest = rest.after(entries[-1], backwards)
            size = min(8 * size, limits.ROWS_PER_PAGE)

    @override
    def rows(self, question: RowsOf) -> list[IndexRow]:
        table = self._table
        if not table.resident or self._expired_by or table.has_expiry_backlog:
            return super().rows(question)
        entries = self._entries_in(question.range, question.limit, question.backwards)
        return list(zip(entries, map(table.entry, keys_of(entries)), strict=True))

    @override
    def entries(self, question: EntriesOf) -> list[bytes]:
        if self._has_expired_rows():
            return super().entries(question)
        return self._entries_in(question.range, question.limit, question.backwards)

    @override
    def entries_among(self, question: EntriesAmong) -> list[bytes]:
        """The keys come from `key_set`, so their rows have not expired."""
        return KeySets(self._source, self._index.entries_of).entries_among(question)

    @override
    def count(self, question: CountOf) -> int:
        if self._has_expired_rows():
            return super().count(question)
        return self._source.count(question.range)

    @override
    def groups(self, question: GroupsOf) -> list[Total]:
        if self._has_expired_rows():
            return super().groups(question)
        wanted, count = question.range, self._source.count
        groups = islice(self._seek_groups(wanted), question.limit)
        return [(first, count(wanted._replace(low=first, high=end))) for first, end in groups]

    @override
    def distinct(self, question: DistinctOf) -> list[bytes]:
        if self._has_expired_rows():
            return super().distinct(question)
        return [first for first, _ in islice(self._seek_groups(question.range), question.limit)]

    def _seek_groups(self, rest: IndexRange) -> Iterator[tuple[bytes, bytes]]:
        """Yield the first entry of each index key, and the bound after its last one."""
        while first := self._source.entries(rest, 1):
            end = successor(index_key_of(first[0]))
            yield first[0], end
            rest = rest._replace(low=end)

    @override
    def fold(self, question: FoldOf) -> list[Total]:
        if self._has_expired_rows():
            return super().fold(question)
        return [] if self.flags else question.merged(self._totals_of_batches(question.range))

    def _totals_of_batches(self, rest: IndexRange) -> Iterator[list[Total]]:
        """Yield the totals of each batch of entries, so that a fold does not hold them all."""
        packing, size = rest.index.packing, 4 * limits.ROWS_PER_PAGE
        assert packing is not None
        while entries := self._source.entries(rest, size):
            totals = packing.fold(entries)
            yield totals
            # A total costs more than an entry, so a batch must be longer if it has many groups.
            size = min(max(len(entries), 16 * len(totals)), 32 * limits.ROWS_PER_PAGE)
            rest = rest.after(entries[-1])

    @override
    def key_set(self, question: KeySetOf) -> frozenset[str] | int:
        if not question.range.index.has_items:
            return super().key_set(question)
        table = self._table
        keys = KeySets(self._source, self._index.entries_of).keys(question.range)
        if table.has_expiry_backlog:
            keys = {key for key in keys if table.entry(key) is not None}
        if self._expired_by:
            keys.difference_update(table.overdue(self._expired_by))
        return frozenset(keys)
