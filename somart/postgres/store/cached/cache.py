"""A node's bounded cache. Whatever is read from it is validated before it takes effect."""

from collections import OrderedDict
from typing import NamedTuple

from ....core.base import limits
from ....core.storage.rows import HeaderKey, RowHeader, TableEntry
from ..layout.table import PostgresTable, RowId
from .range_cache import CachedIndex, RangeCache

_OVERHEAD = 300
"""The bytes that a row takes here beyond those of `size_of`."""
_WEIGHT = 1 / 256
"""The weight of one observation in a table's `staleness`."""
_RANGE_SHARE = 4
_DOUBTS = 8
RISK = 0.05
"""The chance of a rerun that a run accepts in order to read from the cache."""


class Cached(NamedTuple):
    """A row, or None if it is absent, as it was no earlier than `tick`.

    It may be a `RowHeader`. It `is_own` if this node has written it.
    """

    entry: TableEntry | None
    tick: int
    size: int
    is_own: bool


def version_of(entry: TableEntry | None) -> int:
    return 0 if entry is None else entry.revision


def is_enough(entry: TableEntry | None, row: RowId) -> bool:
    """Return whether an entry has all that is wanted of a row, which may be a `HeaderKey`."""
    return type(entry) is not RowHeader or type(row) is HeaderKey


def observe(source: PostgresTable | CachedIndex, outdated: bool) -> None:
    """Record whether a cached row of a table, or a page of an index, was outdated."""
    source.staleness += (outdated - source.staleness) * _WEIGHT


class Cache:
    """The most recently used rows and `ranges`, within `bound` bytes.

    Ticks order this node's requests. `refuted` has the latest keys, and starts of index ranges,
    that were wrongly assumed to be absent.
    """

    def __init__(self, bound: int) -> None:
        self._bound = bound
        self._size = 0
        self._tick = 0
        self.rows: OrderedDict[RowId, Cached] = OrderedDict()
        self.ranges = RangeCache(bound // _RANGE_SHARE)
        self.refuted: OrderedDict[RowId, None] = OrderedDict()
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
        return [row for row in rows if row[0].staleness >= share or not self._has(row)]

    def _has(self, row: RowId) -> bool:
        known = self.rows.get(row)
        return known is not None and is_enough(known.entry, row)

    def put(
        self, row: RowId, entry: TableEntry | None, tick: int, size: int, is_own: bool = False
    ) -> None:
        """Remember a row and its `size_of`, unless a later state of it is known."""
        known = self.rows.get(row)
        if known is not None and known.tick > tick:
            return
        self.forget(row)
        size += _OVERHEAD + (0 if row[0].log else len(row[1]))
        if size > self._bound // 16:  # it would evict too many others
            return
        self.rows[row] = Cached(entry, tick, size, is_own)
        self._size += size
        if row[0].rules.transient:
            self._transient[row] = None
            self._transient_size += size
            while self._transient_size > self._bound // limits.TRANSIENT_CACHE_SHARE:
                self.forget(next(iter(self._transient)))
        self.shrink()

    def confirm(self, row: RowId, tick: int) -> None:
        """Record that a cached row was still current at a tick."""
        known = self.rows[row]
        if known.tick <= tick:
            self.rows[row] = Cached(known.entry, tick, known.size, known.is_own)
            self.rows.move_to_end(row)
            if row[0].rules.transient:
                self._transient.move_to_end(row)

    def shrink(self) -> None:
        """Evict rows until they fit beside the ranges."""
        while self.rows and self._size + self.ranges.size > self._bound:
            self.forget(next(iter(self.rows)))

    def refute(self, assumed: RowId) -> None:
        """Record a wrong assumption, so that the rerun reads instead."""
        assumed[0].doubts = _DOUBTS
        self.refuted[assumed] = None
        if len(self.refuted) > limits.POSTGRES_BUFFERED_ROWS:
            self.refuted.popitem(last=False)

    def forget(self, row: RowId) -> None:
        if (known := self.rows.pop(row, None)) is not None:
            self._size -= known.size
            if row[0].rules.transient:
                del self._transient[row]
                self._transient_size -= known.size
