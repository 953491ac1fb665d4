"""Searches of one node's share of a sharded table, a page at a time (design/replicas.md).

All nodes order rows in the same way, by *position*, so their pages can be merged
(`cluster/replication/remote_searches.py`).
"""

from collections.abc import Iterable
from operator import itemgetter
from typing import Any, NamedTuple

from ...core.backends.tables.index_reader import TableIndexReader
from ...core.backends.tables.table import Table
from ...core.storage.index_questions import EntriesOf
from ...core.storage.index_ranges import IndexRange
from ...core.storage.indexes import FIRST, SEPARATOR, flags_of, index_key_of, key_of
from ...core.storage.rows import TableEntry

Position = tuple[Any, str]
"""A row's index key in hexadecimal, or 0 in a range of keys, and the row's key."""


class ShardQuery(NamedTuple):
    """A range of an index, in which each row has one entry, or else the keys below `before`."""

    entries: IndexRange | None = None
    descending: bool = False
    values: bool = True
    """Whether the values are needed. They always are for an index."""
    before: str | None = None

    def position(self, key: str, row: TableEntry | None) -> tuple[Position | None, int]:
        """Return a row's position, or None if it is outside the range, and its type flags."""
        if (wanted := self.entries) is None:
            is_inside = self.before is None or key < self.before
            return (0, key) if is_inside else None, 0
        entries = wanted.index.entries(key, row)
        inside = (_position(entry) for entry in entries if wanted.low <= entry < wanted.high)
        return next(inside, None), sum(flags_of(entry) for entry in entries if entry < FIRST)

    def precedes(self, position: Position, other: Position) -> bool:
        """Return whether `position` comes strictly before `other`."""
        return position > other if self.descending else position < other

    def sorted[T](self, items: Iterable[tuple[Position, T]]) -> list[tuple[Position, T]]:
        """Return `items` in the order of their positions."""
        return sorted(items, key=itemgetter(0), reverse=self.descending)


def _position(entry: bytes) -> Position:
    return index_key_of(entry).hex(), key_of(entry)


def entry_at(position: Position) -> bytes:
    return bytes.fromhex(position[0]) + SEPARATOR + position[1].encode()


def search(
    table: Table, query: ShardQuery, after: Position | None, limit: int
) -> tuple[list[Position], int]:
    """Return the next `limit` positions, and the type flags of the index.

    Raises IndexUnusable, or SomaError if the table is corrupt.
    """
    if query.entries is None:
        keys = table.keys(None if after is None else after[1], limit, query.descending)
        return [(0, key) for key in keys if query.before is None or key < query.before], 0
    rest = query.entries
    if after is not None:
        rest = rest.after(entry_at(after), query.descending)
    index = TableIndexReader(table, rest.index)
    entries, flags = index.read(EntriesOf(rest, limit, query.descending))
    return list(map(_position, entries)), flags
