"""The memory budget for a node's stored tables.

Small tables are fully resident; for the others, recently used rows are cached. Sizes are estimated
from the stored form, since Python does not report the size of a value.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Protocol

from ...base import limits
from ...base.gc_tuning import collect_young
lazy from ...model.slot_properties import SlotRules
lazy from ...storage.rows import Key

_LOOK_BYTES = 64 * 1024
"""Sizes are checked every `bound // _LOOK_BYTES` written rows, and at least every 1,000."""

_ROW_BYTES = 320
"""The overhead per row: its entry, its key and its slots in hash tables."""


def size_of(tag: str, stored: str | bytes) -> int:
    """Estimate the size in memory, in bytes, of an entry with this stored value."""
    length = len(stored)
    return _ROW_BYTES + (length if tag == "string" else 3 * length)


class MeasuredTable(Protocol):
    """A table that takes `size` bytes while it is resident, and may be `movable` to disk."""

    rules: SlotRules

    @property
    def size(self) -> int: ...

    @property
    def movable(self) -> bool: ...

    def measure(self) -> None:
        """Update the estimate of `size`."""


class CachingTable(Protocol):
    """A disk-backed table whose rows in memory take `cached` bytes, of at most `share`."""

    cached: int
    share: int

    def evict_cached(self, size: int) -> None:
        """Evict the least recently used rows until `size` bytes are free."""


class RowCache[Measured: MeasuredTable, Caching: CachingTable]:
    """A memory limit in bytes, shared by several tables. At least a quarter is reserved for the
    rows of disk-backed tables.
    """

    def __init__(self, bound: int = limits.CACHE_BYTES) -> None:
        self.bound = bound
        self.largest = bound // 16
        """The size of the largest row worth caching, given the rows that it would evict."""
        self.large: dict[str, Caching] = {}
        """The disk-backed tables, by name."""
        self._sizes: dict[Measured, int] = {}
        """The size of each table, as of its last load or the last check. `_whole` is their sum."""
        self._whole = 0
        self._used = 0
        self.every = max(1, min(1_000, bound // _LOOK_BYTES))
        self.written = 0
        """The rows written since the last check. Writers increment it and call `look` when it
        reaches `every`.
        """
        self._uncollected = 0
        self._spared = max(1, min(_LOOK_BYTES, bound // 256))
        """The number of bytes evicted in one batch."""

    def add(self, table: Measured) -> None:
        """Register a table that shares the limit."""
        self._sizes[table] = 0

    def spare(self, table: Measured) -> int:
        """Return the maximum size at which `table` may be fully resident."""
        others = self._whole - self._sizes[table]
        return min(max(0, self.bound * 3 // 4 - others), self.share_of(table))

    def share_of(self, table: Measured) -> int:
        """Return the most that one table may take, whatever the others need."""
        if table.rules.binary:
            return min(limits.FILE_CACHE_BYTES, self.bound // limits.TRANSIENT_CACHE_SHARE)
        return self.bound // limits.TRANSIENT_CACHE_SHARE if table.rules.transient else self.bound

    def look(self, move: Callable[[Measured], None]) -> None:
        """Check the table sizes after enough rows were `written`.

        If the resident tables have grown too large, `move` is called for those that must go to
        disk.
        """
        self._uncollected += self.written
        self.written = 0
        if self.large and self._uncollected >= limits.COLLECT_ROWS:  # new rows evict old ones
            self._uncollected = 0
            collect_young()
        for table in self._sizes:
            table.measure()
            self.update_resident_size(table)
        most = self.bound * 3 // 4
        for table in sorted(self._sizes, key=lambda table: table.size, reverse=True):
            if (
                table.movable
                and table.size
                and (self._whole > most or table.size > self.share_of(table))
            ):
                move(table)
        self.evict_rows()

    def update_resident_size(self, table: Measured) -> None:
        """Account for the current size of one table in the total of the resident ones."""
        size = table.size
        self._whole += size - self._sizes[table]
        self._sizes[table] = size

    # --- rows of disk-backed tables ---------------------------------------------------------------

    def add_size(self, table: CachingTable, size: int) -> None:
        """Account for a table's newly cached rows, evicting others if necessary."""
        self._used += size
        if table.cached > table.share:
            table.evict_cached(table.cached - table.share + self._spared)
        if self._used > self.bound - self._whole:
            self.evict_rows()

    def subtract_size(self, size: int) -> None:
        """Account for rows removed from the cache."""
        self._used -= size

    @property
    def full(self) -> bool:
        """Whether caching more rows requires eviction, or soon will."""
        return self._used + 2 * self._spared > self._row_budget

    @property
    def _row_budget(self) -> int:
        return max(self.bound - self._whole, self.bound // 4)

    def evict_rows(self) -> None:
        """Evict least recently used rows from the table with the largest cache, until within
        budget.

        Slightly more than necessary are evicted, since batches are cheaper.
        """
        while self._used > self._row_budget:
            max(self.large.values(), key=lambda one: one.cached).evict_cached(self._spared)


Unstored = Mapping["Key", int]
"""The unflushed keys, each with the ticket of the commit that will write it, or 0 if none is
queued.
"""
