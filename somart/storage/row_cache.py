"""How much memory the stored tables of a node take: small ones lie in it whole, of the others the
rows that were used last.

Sizes are estimates, made of what is stored, since Python does not say what a value takes.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from ..base import limits
from ..base.gc_tuning import collect_young

if TYPE_CHECKING:
    from .disk_table import DiskTable
    from .durable_table import StoredTable
    from .table import Key

_LOOK_BYTES = 64 * 1024
"""Sizes are looked at after as many written rows as the bound has of these, up to a thousand."""

_ROW_BYTES = 320
"""What a row takes besides its value: an entry, a key, and its places in tables."""


def size_of(tag: str, stored: str | bytes) -> int:
    """About how many bytes an entry takes whose value is stored like this."""
    length = len(stored)
    return _ROW_BYTES + (length if tag == "string" else 3 * length)


class RowCache:
    """The bound, in bytes, and the tables that share it. At least a quarter of it is for rows of
    tables on disk."""

    def __init__(self, bound: int = limits.CACHE_BYTES) -> None:
        self.bound = bound
        self.largest = bound // 16
        """A row of more bytes is not worth the rows that would have to go for it."""
        self.large: dict[str, DiskTable] = {}
        """What lies on disk, by the names of the tables."""
        self._tables: list[StoredTable] = []
        self._whole = 0
        self._used = 0
        self.every = max(1, min(1_000, bound // _LOOK_BYTES))
        self.written = 0
        """Who writes rows counts them here, and calls `look` after `every` so many."""
        self._uncollected = 0
        self._spared = max(1, min(_LOOK_BYTES, bound // 256))
        """So many bytes of rows go together."""

    def add(self, table: StoredTable) -> None:
        """One table more shares the bound."""
        self._tables.append(table)

    def spare(self, table: StoredTable) -> int:
        """How large a table may be that is to lie in memory whole."""
        others = sum(one.size for one in self._tables if one is not table)
        return max(0, self.bound * 3 // 4 - others)

    def look(self, move: Callable[[StoredTable], None]) -> None:
        """Enough rows were `written`. That may have made the tables in memory too large: `move` is
        told which ones have to go to disk."""
        self._uncollected += self.written
        self.written = 0
        if self.large and self._uncollected >= limits.COLLECT_ROWS:  # rows go for those that come
            self._uncollected = 0
            collect_young()
        for table in self._tables:
            table.measure()
        most = self.bound * 3 // 4
        self.update_resident_size()
        for table in sorted(self._tables, key=lambda one: one.size, reverse=True):
            if self._whole <= most:
                break
            if table.movable and table.size:
                move(table)
        self.evict_rows()

    def update_resident_size(self) -> None:
        """The tables that lie in memory whole have other sizes now."""
        self._whole = sum(one.size for one in self._tables)

    # --- rows of tables on disk ------------------------------------------------------------------

    def add_size(self, size: int) -> None:
        """A row has come, or several."""
        self._used += size
        if self._used > self.bound - self._whole:
            self.evict_rows()

    def subtract_size(self, size: int) -> None:
        """Rows have gone."""
        self._used -= size

    @property
    def full(self) -> bool:
        """Whether rows have to go for those that come, or will have to soon."""
        return self._used + 2 * self._spared > self._row_budget

    @property
    def _row_budget(self) -> int:
        return max(self.bound - self._whole, self.bound // 4)

    def evict_rows(self) -> None:
        """Lets rows go that were not used for long, of the table that has most of them: some more
        than have to, since many at once cost less."""
        while self._used > self._row_budget:
            max(self.large.values(), key=lambda one: one.cached).evict_cached(self._spared)


Unstored = Mapping["Key", int]
"""Keys that are not on disk yet as they are in memory, with the tickets of the commits that will
write them; 0: none of those that there are."""
