"""The readers of a cluster node's transactions: of pending writes, and of a snapshot."""

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping

from ...core.backends.tables.reader import RecordingOverlay, TableReader
from ...core.backends.tables.snapshot import EarlierRows
from ...core.backends.tables.table import Table
from ...core.storage.interface import ALL, KeyRange, NotFetched, RunPlan
from ...core.storage.rows import Item, Key
from ...core.storage.table_writes import TableWrites


class NodeReader(RecordingOverlay):
    """Reads committed rows and, on top of them, `writes` that are still pending.

    Every row that it returns is in `reads`, also a pending one. `fresh` means that the node had
    applied everything acknowledged before the call began. `evicts_from` is a table whose eviction
    order it has used although pending writes are going to change that. A run that `lacks_ids` has
    to start over, even if something has caught the exception that says so.
    """

    __slots__ = ("evicts_from", "fresh", "lacks_ids", "plan")

    def __init__(self, root: TableReader, writes: dict[Table, TableWrites], plan: RunPlan) -> None:
        super().__init__(root, writes)
        self.plan = plan
        self.fresh = False
        self.lacks_ids = False
        self.evicts_from: Table | None = None

    def note_lack_of_ids(self) -> None:
        self.lacks_ids = True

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


class NodeSnapshotReader(NodeReader):
    """Reads the tables as they were when `earlier` was created."""

    __slots__ = ("earlier",)

    def __init__(self, root: TableReader, earlier: EarlierRows, plan: RunPlan) -> None:
        super().__init__(root, earlier.entries, plan)
        self.earlier = earlier

    def key_version(self, table: Table, local: bool = False) -> Hashable:
        return self.root.key_version(table, local), self.earlier.count

    def tolerate(self, writes: Mapping[Table, TableWrites]) -> Callable[[], None]:
        self.earlier.give_up()
        return self.root.tolerate(writes)
