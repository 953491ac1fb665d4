"""The background work on a table's indexes: builds with their log lines, and snapshots."""

from collections.abc import Iterator

from ...base import limits
from .indexes import IndexHost, TableIndex, TableIndexes
from .table import Table


class IndexUpkeep:
    """Builds and saves the `indexes` of one table, a step at a time."""

    def __init__(self, table: Table, host: IndexHost[Table]) -> None:
        self.indexes = TableIndexes(table, host)
        self._table, self._host = table, host
        self._logged_at: int | None = None
        """When the progress of the current build was last logged."""
        self._entries_before = 0
        self._saving: Iterator[bool] = iter(())
        self._saved_at = host.clock()
        self._spent = self._pause = 0
        """The milliseconds that the last snapshots took, and from their start until the next."""

    def build_some(self) -> bool:
        """Take a step of a build or a purge, and return whether there was one to take."""
        for index in self.indexes.values():
            if index.purge():
                return True
            if index.build_some():
                self._log_progress(index)
                return True
        if self._logged_at is not None and all(index.complete for index in self.indexes.values()):
            self._logged_at = None
            self._host.notify(f"the indexes of '{self._table.name}' are built")
        return False

    def _log_progress(self, index: TableIndex[Table]) -> None:
        """A build is logged unless the table is small, or a snapshot has most of the entries."""
        name, rows, now = self._table.name, self._table.total(), self._host.clock()
        storage = self._host.index_storage()
        if storage is None or index.is_from_snapshot or rows < limits.INDEX_SNAPSHOT_ROWS:
            return
        entries = storage.built_entries
        if self._table.resident:
            entries = sum(other.entries_in_memory for other in self.indexes.values())
        if self._logged_at is None:
            self._entries_before = entries
            reason = storage.build_reason(self._table.stored_rows)
            if index.storable() is None:
                reason = "they cannot be stored"
            self._host.notify(f"building indexes of '{name}', which has {rows:,} rows: {reason}")
        elif now - self._logged_at >= limits.INDEX_PROGRESS_MS:
            position = f"index {[*self.indexes.values()].index(index) + 1} of {len(self.indexes)}"
            progress = f"{position}, {entries - self._entries_before:,} entries so far"
            self._host.notify(f"building indexes of '{name}': {progress}")
        else:
            return
        self._logged_at = now

    def save_some(self) -> bool:
        """Take a step of saving the snapshots if they are due, and return whether there was one."""
        now = self._host.clock()
        if next(self._saving, False):
            self._spent += self._host.clock() - now
            pause = self._spent * limits.INDEX_SNAPSHOT_PAUSE_FACTOR
            self._pause = max(self._pause, pause)
            return True
        age = now - self._saved_at
        if 0 <= age < self._pause:
            return False
        if age >= limits.INDEX_SNAPSHOT_AGE_MS:
            return self._begin_saving(0)
        return self._begin_saving(self._table.total() // limits.INDEX_SNAPSHOT_CHANGED_SHARE)

    def save(self) -> None:
        """Leave no snapshot that is outdated."""
        while next(self._saving, False):
            pass
        self._begin_saving(0)
        while next(self._saving, False):
            pass

    def _begin_saving(self, tolerated_rows: int) -> bool:
        """Begin to save the snapshots, if one is missing or more rows than these have changed."""
        indexes = {
            stored: index
            for index in self.indexes.values()
            if index.complete and (stored := index.snapshot_storage()) is not None
        }
        storage = self._host.index_storage() if indexes else None
        if storage is None or not storage.are_snapshots_due(indexes, tolerated_rows):
            return False
        self._saving = storage.save({stored: index.snapshot for stored, index in indexes.items()})
        self._saved_at = self._host.clock()
        self._spent, self._pause = 0, limits.INDEX_SNAPSHOT_PAUSE_MS
        return True
