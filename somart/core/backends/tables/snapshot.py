"""Snapshots of this node's tables, for handlers that only read (design/execution.md).

A snapshot copies nothing at first. It saves a row's entry when that row first changes, and shows
the saved entries on top of the current tables.
"""

from collections.abc import Callable, Hashable, Iterable, Mapping

from ...base import limits
from ...storage.index_entries import ChangedEntries
from ...storage.index_ranges import IndexRange
from ...storage.indexes import Index
from ...storage.interface import Conflict
from ...storage.rows import Key, TableEntry
from ...storage.table_writes import TableWrites
from .read_set import ReadSet
from .reader import RecordingOverlay, TableReader, Uses
from .table import Table


class EarlierRows:
    """The `entries` that rows had at its creation, for those that have changed before `close`.

    If too many change, or a table is reloaded, it is `broken`. Its reader is then validated.
    """

    __slots__ = ("_clock", "_tables", "broken", "count", "entries")

    def __init__(self, tables: Iterable[Table], clock: Callable[[], int]) -> None:
        self._clock = clock
        self._tables = [table for table in tables if not table.remote]
        self.entries: dict[Table, TableWrites] = {}
        self.count = 0
        self.broken = False
        for table in self._tables:
            table.watchers += (self._on_change,)

    def _on_change(
        self, table: Table, key: Key, old: TableEntry | None, new: TableEntry | None
    ) -> None:
        """Save the entry that a key had before its first change. `key` is None for a reload."""
        if table.loading and key is not None:
            return
        if key is None or self.count >= limits.SNAPSHOT_ROWS:
            self.broken = True
            return
        has_expired = old is not None and 0 < old.expires <= self._clock()
        if not self._has(table, key) and not (new is None and has_expired):
            self.count += 1
            self.entries.setdefault(table, TableWrites()).put(key, None if has_expired else old)

    def _has(self, table: Table, key: Key) -> bool:
        return table in self.entries and key in self.entries[table].data

    def validate(self, reads: ReadSet) -> None:
        """Raise Conflict unless everything that was read is still the current data."""
        ranges = (*reads.shapes, *(*part.tables for part in reads.parts))
        if not self.entries.keys().isdisjoint(ranges) or any(self._has(*row) for row in reads.keys):
            raise Conflict
        reads.validate()

    def require_current(self, table: Table, key: Key) -> None:
        """Break the snapshot if a row has changed, since its reader needs the current one."""
        self.broken = self.broken or self._has(table, key)

    def give_up(self) -> None:
        """Break the snapshot, because its reader must see a commit."""
        self.broken = True
        self.close()

    def close(self) -> None:
        """Stop saving entries."""
        for table in self._tables:
            table.watchers = tuple(
                watcher for watcher in table.watchers if watcher != self._on_change
            )
        self._tables = []


class SnapshotReader(RecordingOverlay):
    """Reads the tables of a single node as they were at the commit `ticket`."""

    __slots__ = ("_entries_with_states", "earlier", "ticket")

    def __init__(self, earlier: EarlierRows, clock: Callable[[], int], ticket: int) -> None:
        super().__init__(TableReader(clock, ReadSet()), earlier.entries)
        self.earlier = earlier
        self.ticket = ticket
        self._entries_with_states: dict[Index, ChangedEntries] = {}

    def _changed_entries(self, table: Table, wanted: IndexRange) -> ChangedEntries:
        """Compute the entries of each row only once, since they do not change in a snapshot."""
        if wanted.machine is None:
            return super()._changed_entries(table, wanted)
        index, machine = wanted.index, wanted.machine
        own = self._entries_with_states.setdefault(index, ChangedEntries(()))
        changed = self._changed(table).keys() | self._changed(machine).keys()
        own.stale.update(dict.fromkeys(changed.difference(own.by_key)))
        own.update(lambda key: index.entries(key, self.get(table, key), self.get(machine, key)))
        return own

    @property
    def uses(self) -> Uses | None:
        return self.root.uses

    def key_version(self, table: Table, local: bool = False) -> Hashable:
        return self.root.key_version(table, local), self.earlier.count

    def tolerate(self, writes: Mapping[Table, TableWrites]) -> Callable[[], None]:
        self.earlier.give_up()
        return self.root.tolerate(writes)

    def confirm(self, has_writes: bool) -> int:
        """Return the last commit that it may have seen. Raises Conflict."""
        if not (has_writes or self.earlier.broken):
            return self.ticket
        self.earlier.validate(self.reads)
        return self.root.wait_for
