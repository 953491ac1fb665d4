"""Searches of one node's share of a sharded table, a page at a time (decision 058).

All nodes order rows in the same way, by *position*: the index key of the sort field, then the row's
key. Their pages can therefore be merged (`cluster/replication/remote_searches.py`). As with an
index, the result consists of candidates, which the program's own condition still tests.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple, TypeVar

from ...base import limits
from ...model.query import QueryCondition
from ...storage.index_keys import IndexKey, column_index_key, comparable, may_match
from ...values import Value
from ..tables.index_sql import Position as Position
from ..tables.table import Table

T = TypeVar("T")


class NoIndex(Exception):
    """Only a full scan gives the query's result or error: an index is missing, or a field has
    values that the query cannot compare."""


class ShardQuery(NamedTuple):
    """Conditions on fields, and an order. Without a sort field, rows are in the order of their
    keys, which may be descending only if there are no conditions."""

    conditions: tuple[QueryCondition, ...] = ()
    order: str = ""
    descending: bool = False
    values: bool = True
    """Whether the values are needed. They always are for conditions and for a sort field."""
    before: str | None = None
    """The exclusive end of an ascending key range, which has no conditions."""

    def admits(self, key: str, row: Value) -> bool:
        """Return whether a row may satisfy all conditions. Raises NoIndex."""
        for column, op, value in self.conditions:
            if not comparable(column_index_key(column, key, row, "")[1], op, value):
                raise NoIndex
        return may_match(self.conditions, key, row, state=lambda: "")

    def position(self, key: str, row: Value) -> tuple[Position, int]:
        """Return a row's position, and the type flags of its sort field."""
        location, sort = column_index_key(self.order, key, row, "") if self.order else (0, 0)
        return (location, key), sort

    def precedes(self, one: Position, other: Position) -> bool:
        """Return whether position `one` comes strictly before `other`."""
        if one[0] != other[0]:
            return (_rank(one[0]) < _rank(other[0])) != self.descending
        return bool(one[1] > other[1] if self._backwards else one[1] < other[1])

    def sorted(self, items: Iterable[tuple[Position, T]]) -> list[tuple[Position, T]]:
        """Return `items` in the order of their positions."""
        found = sorted(items, key=lambda item: item[0][1], reverse=self._backwards)
        if self.order:
            found.sort(key=lambda item: _rank(item[0][0]), reverse=self.descending)
        return found

    @property
    def _backwards(self) -> bool:
        """Whether keys descend. Rows with equal sort fields never do, since `sort_by` is stable."""
        return self.descending and not self.order


def _rank(sort_key: IndexKey) -> tuple[bool, IndexKey]:
    """Return a sort key that orders index keys as SQLite does: numbers before strings."""
    return isinstance(sort_key, str), sort_key


def search(
    table: Table, query: ShardQuery, after: Position | None, most: int
) -> tuple[list[Position], int]:
    """Return the next `most` positions that may hold a match, and the sort field's type flags.

    Raises NoIndex, or SomaError if the table is corrupt.
    """
    if not (query.conditions or query.order):
        keys = table.keys(None if after is None else after[1], most, query.descending)
        return [(0, key) for key in keys if query.before is None or key < query.before], 0
    indexes = table.secondary
    if indexes is not None and indexes.ready():
        found = indexes.range(query.conditions, query.order, query.descending)
        positions = None if found is None else indexes.positions(found, after, most)
        if positions is not None:
            return positions, indexes.sorts(query.order) if query.order else 0
    if table.visible() >= limits.INDEXED_ROWS:
        raise NoIndex
    return _scan(table, query, after, most)


def _scan(
    table: Table, query: ShardQuery, after: Position | None, most: int
) -> tuple[list[Position], int]:
    """Search a table that is too small to have indexes."""
    found: list[tuple[Position, None]] = []
    sorts = 0
    for key, entry in table.items():
        if query.admits(key, entry.value):
            position, sort = query.position(key, entry.value)
            sorts |= sort
            if after is None or query.precedes(after, position):
                found.append((position, None))
    return [position for position, _ in query.sorted(found)[:most]], sorts
