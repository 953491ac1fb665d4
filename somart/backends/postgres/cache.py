"""A node's bounded cache of rows. Whatever is read from it is validated before it takes effect."""

from __future__ import annotations

from collections import OrderedDict
from typing import NamedTuple

from ...base import limits
from ...storage.rows import Key, TableEntry
from ..tables.row_cache import size_of
from .table import PostgresTable

RowId = tuple[PostgresTable, Key]

_OVERHEAD = 300
"""The bytes that a row takes here beyond those of `size_of`."""
_WEIGHT = 1 / 256
"""The weight of one observation in a table's `staleness`."""
RISK = 0.05
"""The chance of a rerun that a run accepts in order to read from the cache."""


class Cached(NamedTuple):
    """A row, or None if it is absent, as it was no earlier than `tick`."""

    entry: TableEntry | None
    tick: int
    size: int


def version_of(entry: TableEntry | None) -> int:
    return 0 if entry is None else entry.revision


def observe(table: PostgresTable, outdated: bool) -> None:
    """Record whether a cached row of a table was outdated."""
    table.staleness += (outdated - table.staleness) * _WEIGHT


class Cache:
    """The most recently used rows, within `bound` bytes. Ticks order this node's requests."""

    def __init__(self, bound: int) -> None:
        self._bound = bound
        self._size = 0
        self._tick = 0
        self.rows: OrderedDict[RowId, Cached] = OrderedDict()
        self._transient: OrderedDict[RowId, None] = OrderedDict()
        """The rows of transient tables, oldest first."""
        self._transient_size = 0

    def tick(self) -> int:
        """Return a tick that is later than all earlier ones."""
        self._tick += 1
        return self._tick

    def untrusted(self, rows: list[RowId], risk: float) -> list[RowId]:
        """Return those of a run's rows that it cannot take from here within a `risk`."""
        share = risk / (len(rows) or 1)
        return [row for row in rows if row[0].staleness >= share or row not in self.rows]

    def put(
        self, row: RowId, entry: TableEntry | None, tick: int, kind: str = "", content: bytes = b""
    ) -> None:
        """Remember a row and its stored form's size, unless a later state of it is known."""
        known = self.rows.get(row)
        if known is not None and known.tick > tick:
            return
        self.forget(row)
        size = size_of(kind, content) + _OVERHEAD + (0 if row[0].log else len(row[1]))
        if size > self._bound // 16:  # it would evict too many others
            return
        self.rows[row] = Cached(entry, tick, size)
        self._size += size
        if row[0].rules.transient:
            self._transient[row] = None
            self._transient_size += size
            while self._transient_size > self._bound // limits.TRANSIENT_CACHE_SHARE:
                self.forget(next(iter(self._transient)))
        while self._size > self._bound:
            self.forget(next(iter(self.rows)))

    def forget(self, row: RowId) -> None:
        if (known := self.rows.pop(row, None)) is not None:
            self._size -= known.size
            if row[0].rules.transient:
                del self._transient[row]
                self._transient_size -= known.size
