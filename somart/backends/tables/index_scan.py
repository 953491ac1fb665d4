"""Answers a query from the indexes of a table, and records the range that it has read.

An index yields candidate rows in the order of the unoptimized pipeline. The rows that it omits
would have failed the program's condition without an error (see `storage/index_keys.py`).
"""

from __future__ import annotations

from collections.abc import Sequence

from ...base import limits
from ...model.query import QueryCondition
from ...storage.index_keys import ABSENT, SORTS, column_index_key, comparable, index_key, sortable
from ...storage.interface import Query, QueryResult
from ...storage.range_reads import RangeBound, RangeRead
from ...storage.rows import Item, Key
from .index_sql import IndexRange
from .indexes import TableIndexes
from .read_set import ReadSet
from .table import Table

_FIRST_PAGE = 2
"""The number of extra keys in the first page, beyond those needed if every row matches."""
_NEXT_PAGES = 8
"""The factor by which the page size grows when a page has too few matches."""


def scan_index(
    indexes: TableIndexes, query: Query, reads: ReadSet | None, hide: int
) -> QueryResult | None:
    """Answer a query, without the rows that have expired by `hide`. None: a scan is needed.

    A full scan is faster for a small table or a large share of the rows, but it conflicts with
    every write. A transaction whose `reads` are recorded therefore prefers the index for longer.
    """
    tracked, table = reads is not None, indexes.table
    if not indexes.ready(tracked) or (query.order and not indexes.sortable(query.order)):
        return None
    found = indexes.range(query.conditions, query.order, query.descending)
    if found is None:
        return None
    # Expired rows may fill the start of an index, and a page scan skips them faster.
    worthwhile = table.total() // limits.INDEX_SHARE + 1
    if table.behind and query.limit is not None and found.by_key:
        worthwhile = limits.ROWS_PER_PAGE
    if tracked:
        worthwhile = max(worthwhile, limits.SPAN_KEYS)
    page_size = worthwhile if query.limit is None else query.limit + _FIRST_PAGE
    rows: list[Item] = []
    read = 0
    while True:
        keys = indexes.keys(found, page_size)
        if keys is None or (query.limit is None and len(keys) == page_size):
            return None
        read = _collect(table, query, keys, read, hide, rows)
        if len(rows) == query.limit:  # later keys were not read, so they are not recorded
            keys, page_size = keys[:read], read
            break
        if len(keys) < page_size:
            break
        if page_size > max(worthwhile, query.limit or 0):
            return None
        page_size *= _NEXT_PAGES
    if reads is not None:
        reads.parts.append(IndexRead(indexes, found, query.conditions, keys, page_size))
    return QueryResult(rows, indexes.sorts(query.order))


def _collect(
    table: Table, query: Query, keys: list[Key], start: int, hide: int, rows: list[Item]
) -> int:
    """Add the accepted rows of `keys[start:]` to `rows`. Returns how many keys have been read."""
    accept, limit = query.accept, len(keys) if query.limit is None else query.limit
    while len(rows) < limit and start < len(keys):
        end = min(start + limit - len(rows), len(keys))
        found = table.entries(keys[start:end])
        if hide:
            found = [one for one in found if not 0 < one[1].expires <= hide]
        rows += found if accept is None else [one for one in found if accept(*one)]
        start = end
    return start


class IndexRead:
    """A read of the first `most` keys of an index range. Fewer `keys` mean that it was exhausted.

    It stays valid while the same query finds the same rows: none has changed, and no phantom has
    appeared.
    """

    __slots__ = ("_conditions", "_found", "_indexes", "_keys", "_most", "_sorts", "_versions")

    def __init__(
        self,
        indexes: TableIndexes,
        found: IndexRange,
        conditions: Sequence[QueryCondition],
        keys: Sequence[Key],
        most: int,
    ) -> None:
        self._indexes = indexes
        self._found = found
        self._conditions = conditions
        self._versions = indexes.versions()
        self._sorts = self._column_types()
        self._keys = self._with_revisions(keys)
        self._most = most

    def _column_types(self) -> list[int]:
        columns = (self._found.order[0], *(condition.column for condition in self._conditions))
        return [self._indexes.sorts(column) for column in columns]

    def _with_revisions(self, keys: Sequence[Key]) -> list[tuple[Key, int]]:
        revision = self._indexes.table.revision
        return [(key, revision(key)) for key in keys]

    def valid(self) -> bool:
        indexes = self._indexes
        if indexes.versions() == self._versions:
            return True
        if not indexes.ready() or not indexes.is_well_typed(self._conditions):
            return False
        if self._column_types() != self._sorts:  # index order may no longer match value order
            return False
        keys = indexes.keys(self._found, self._most)
        return keys is not None and self._with_revisions(keys) == self._keys

    @property
    def tables(self) -> tuple[Table, ...]:
        table, machine = self._indexes.table, self._indexes.machine
        return (table,) if machine is None else (table, machine)

    def span(self) -> RangeRead:
        indexes, seen = self._indexes, tuple(key for key, _ in self._keys)
        last = seen[-1] if 0 < self._most == len(seen) else None
        return RangeRead(
            indexes.table.name,
            seen,
            last,
            bounds=tuple(map(_bound, self._conditions)),
            order=self._order(last),
            machine="" if indexes.machine is None else indexes.machine.name,
            initial=indexes.initial,
        )

    def _order(self, last: Key | None) -> RangeBound | None:
        column, descending = self._found.order
        if not column:
            return None
        row = None if last is None else self._indexes.table.entry(last)
        at = (
            ABSENT
            if last is None or row is None
            else column_index_key(column, last, row.value, "")[0]
        )
        known = self._indexes.sorts(column)
        sorts = sum(sort for sort in SORTS if sortable(known | sort))
        return RangeBound(column, ">" if descending else "<", at, sorts)


def _bound(condition: QueryCondition) -> RangeBound:
    column, op, value = condition
    sorts = sum(sort for sort in SORTS if comparable(sort, op, value))
    return RangeBound(column, op, index_key(value)[0], sorts)
