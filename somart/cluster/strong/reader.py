"""The readers of a cluster node's transactions: of pending writes, and of a snapshot."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from ...core.backends.tables.read_set import ReadSet
from ...core.backends.tables.reader import TableReader
from ...core.backends.tables.table import Table
from ...core.base import limits
from ...core.storage.interface import ALL, KeyRange, NotFetched, RunPlan
from ...core.storage.overlay import Overlay
from ...core.storage.rows import Item, Key, TableEntry
from ...core.storage.table_writes import TableWrites


class NodeReader(Overlay[Table]):
    """Reads committed rows and, on top of them, `writes` that are still pending.

    Every row that it returns is in `reads`, also a pending one. `fresh` means that the node had
    applied everything acknowledged before the call began. `evicts_from` is a table whose eviction
    order it has used although pending writes are going to change that. A run that `lacks_ids` has
    to start over, even if something has caught the exception that says so.
    """

    __slots__ = ("evicts_from", "fresh", "lacks_ids", "plan", "reads", "root")

    def __init__(self, root: TableReader, writes: dict[Table, TableWrites], plan: RunPlan) -> None:
        assert root.reads is not None
        self.base = self.root = root
        self.reads: ReadSet = root.reads
        self.writes = writes
        self.plan = plan
        self.fresh = False
        self.lacks_ids = False
        self.evicts_from: Table | None = None

    def note_lack_of_ids(self) -> None:
        self.lacks_ids = True

    def get(self, table: Table, key: Key) -> TableEntry | None:
        entry = self.root.get(table, key)
        pending = self.writes.get(table)
        return entry if pending is None else pending.data.get(key, entry)

    def lacking(self, rows: Iterable[tuple[Table, Key]]) -> list[NotFetched]:
        """Return the fetches of those rows that other nodes hold."""
        lacking = getattr(self.root, "lacking", None)
        return lacking(rows) if lacking else []

    def keys(self, table: Table, wanted: KeyRange = ALL) -> list[Key]:
        keys = super().keys(table, wanted)
        if wanted != ALL:
            self._record(table, keys)
        return keys

    def scan(self, table: Table, wanted: KeyRange = ALL) -> list[Item]:
        items = super().scan(table, wanted)
        if wanted != ALL:
            self._record(table, (key for key, _ in items))
        return items

    def _row(self, table: Table, key: Key) -> TableEntry | None:
        return self.get(table, key)

    def _record(self, table: Table, keys: Iterable[Key]) -> None:
        """Record the pending rows of a result, which the recorded range does not list."""
        if (pending := self.writes.get(table)) is None:
            return
        if table.log:  # pending records get other keys when they are committed
            self.reads.add_table(table, values=True)
            return
        for key in keys:
            if key in pending.data:
                self.root.get(table, key)  # adds the key to the read set

    def victims(self, table: Table) -> Iterator[Key]:
        return self._unsettled_victims(table) if table in self.writes else self.root.victims(table)

    def _unsettled_victims(self, table: Table) -> Iterator[Key]:
        """Yield the committed eviction order, and record its use once it is iterated."""
        self.evicts_from = table
        yield from self.root.victims(table)


class SnapshotReader(NodeReader):
    """Reads the tables as they were at its creation, until `close`.

    `writes` holds the earlier entries of the rows that have changed since. If there are too many,
    or a table is reloaded, the snapshot is `broken`.
    """

    __slots__ = ("_saved_rows", "_tables", "broken")

    def __init__(self, root: TableReader, tables: Iterable[Table], plan: RunPlan) -> None:
        super().__init__(root, {}, plan)
        self._tables = [table for table in tables if not table.remote]
        self._saved_rows = 0
        self.broken = False
        for table in self._tables:
            table.watchers += (self._on_change,)

    def _on_change(
        self, table: Table, key: Key, old: TableEntry | None, new: TableEntry | None
    ) -> None:
        """Save the entry that a key had before its first change. `key` is None for a reload."""
        if table.loading and key is not None:
            return
        if key is None or self._saved_rows >= limits.SNAPSHOT_ROWS:
            self.broken = True
        elif key not in self._changed(table) and not (new is None and self._has_expired(old)):
            self._saved_rows += 1
            self.write(table, key, None if self._has_expired(old) else old)

    def _has_expired(self, entry: TableEntry | None) -> bool:
        return entry is not None and 0 < entry.expires <= self.root.clock()

    def key_version(self, table: Table, local: bool = False) -> tuple[Any, int]:
        return self.root.key_version(table, local), self._saved_rows

    def has_read_earlier_rows(self) -> bool:
        """Return whether it may have returned an entry that is no longer the current one."""
        reads = self.reads
        ranges = (*reads.shapes, *(*part.tables for part in reads.parts))
        if any(map(self._changed, ranges)):
            return True
        return any(key in self._changed(table) for table, key in reads.keys)

    def tolerate(self, writes: Mapping[Table, TableWrites]) -> Callable[[], None]:
        self.broken = True  # it must see these writes, so it is validated like any other reader
        self.close()
        return self.root.tolerate(writes)

    def close(self) -> None:
        """Stop keeping earlier entries."""
        for table in self._tables:
            table.watchers = tuple(
                watcher for watcher in table.watchers if watcher != self._on_change
            )
        self._tables = []
