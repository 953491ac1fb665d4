"""Uncommitted writes to one table, with the summaries that counts and queries need.

A summary is created when it is first asked for. From then on it examines only the keys that were
written since its last use, so a loop that writes and asks takes linear time.
"""

from collections.abc import Callable, Collection, Hashable, Sequence
from functools import partial

from .fetching import gather
from .rows import Key, TableEntry, is_reserved_key
lazy from .index_entries import ChangedEntries
lazy from .indexes import Index

Changed = dict[Key, TableEntry | None]
"""Entries by key. None stands for a deletion."""


class _Growth:
    """By how much each write, and all together, change the number of keys."""

    __slots__ = ("changes", "stale", "total", "version")

    def __init__(self, data: Changed, version: Hashable) -> None:
        self.version = version
        self.changes: dict[Key, int] = {}
        self.total = 0
        self.stale = dict.fromkeys(data)


class TableWrites:
    """The writes in `data`, which is changed only through these methods."""

    __slots__ = ("_summaries", "cascaded", "data", "estimated_bytes", "sampled_at")

    def __init__(self) -> None:
        self.data: Changed = {}
        self.cascaded: set[Key] | None = None
        """Those of its keys that a cascade has deleted."""
        self.estimated_bytes = self.sampled_at = 0
        """For a store that limits the size: its estimate, and the number of keys at that time."""
        self._summaries: dict[Index | None, ChangedEntries | _Growth] | None = None

    @property
    def direct(self) -> int:
        """The number of keys that no cascade has deleted."""
        return len(self.data) - len(self.cascaded or ())

    def put(self, key: Key, entry: TableEntry | None) -> None:
        """Add or replace the write of a key."""
        self.data[key] = entry
        if self._summaries is not None:
            self._invalidate(key)

    def erase(self, keys: Collection[Key], by_cascade: bool = False) -> None:
        """Add or replace the writes of some keys with deletions."""
        if by_cascade:
            self.cascaded = self.cascaded or set()
            self.cascaded.update(keys)
        if self._summaries is None:
            self.data.update(dict.fromkeys(keys))
            return
        for key in keys:
            self.put(key, None)

    def discard(self, key: Key) -> None:
        """Remove the write of a key."""
        del self.data[key]
        if self.cascaded:
            self.cascaded.discard(key)
        if self._summaries is not None:
            self._invalidate(key)

    def _invalidate(self, key: Key) -> None:
        assert self._summaries is not None
        for name, summary in list(self._summaries.items()):
            summary.stale[key] = None
            if len(summary.stale) > 2 * len(self.data) + 64:  # nobody asks any more
                del self._summaries[name]

    def renumber(self, keys: Sequence[Key], next_key: Callable[[], Key]) -> None:
        """Give these new records of a log other keys, in the same order."""
        for entry in [self.data.pop(key) for key in sorted(keys)]:
            self.data[next_key()] = entry
        self._summaries = None

    def entries(self, index: Index) -> ChangedEntries:
        """Return the entries of the written rows in an index without states."""
        summaries, data = self._summaries or {}, self.data
        self._summaries, found = summaries, summaries.get(index)
        if found is None or isinstance(found, _Growth):
            found = summaries[index] = ChangedEntries(data)
        found.update(lambda key: index.entries(key, data[key]) if key in data else None)
        return found

    def growth(self, version: Hashable, exists: Callable[[Key], bool]) -> int:
        """Return by how much the writes change the number of keys, given the committed ones.

        `version` must change whenever a result of `exists` does.
        """
        summaries, data = self._summaries or {}, self.data
        self._summaries, growth = summaries, summaries.get(None)
        if not isinstance(growth, _Growth) or growth.version != version:
            growth = summaries[None] = _Growth(data, version)
        written = [key for key in growth.stale if key in data and not is_reserved_key(key)]
        existed = dict(zip(written, gather(partial(exists, key) for key in written), strict=True))
        for key in growth.stale:
            change = (data[key] is not None) - existed[key] if key in existed else 0
            growth.total += change - growth.changes.pop(key, 0)
            if change:
                growth.changes[key] = change
        growth.stale.clear()
        return growth.total
