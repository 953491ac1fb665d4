"""Storage for the versions of replicated tables: in memory if they are few, otherwise on disk.

Every release of Soma reads and writes `{table}#stamps`. A large table has a second copy of its
versions, in the order that replication needs (`cluster/eventual/disk_versions.py`), which is
written in the same commits. That copy is valid only if it is marked with the number of the node's
last start. A process that did not maintain the copy has not updated the mark, so the copy is then
rebuilt.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import islice

from ...core.backends.tables.table import Table
from ...core.backends.version_rows import GONE, VersionInfo
from ...core.base import limits
from ...core.errors import SomaError
from ...core.protocols.key_versions import Version, decode_version, encode_version
from ...core.protocols.record_keys import record_timestamp
from ...core.protocols.ring_hash import SEGMENTS, segment_of
from ...core.storage.rows import Key, TableEntry
from .disk_versions import VersionsOnDisk
from .standalone_import import VersionedTable
from .version_table import VersionChange, VersionsInMemory, VersionTable
lazy from ...core.backends.sqlite.database import Changes, Storage
lazy from ...core.backends.sqlite.engine import StandaloneEngine
lazy from ...core.backends.sqlite.group_commit import Undo
lazy from ...core.backends.tables.disk_table import RowStore

VERSION_BYTES = 400
"""The approximate size of a version in memory."""
MAX_CACHED_VERSIONS = 10_000
"""The maximum number of cached versions per table on disk."""
WRITES_PER_SIZE_CHECK = 1_000
"""The maximum number of writes between two counts of the versions in memory."""
SPILL_PACE = 4
"""The number of versions that a commit moves to disk per written key, rounded up to segments."""

_COPY = "#cluster.versions."
"""The name prefix of the second copy. As a system table, it is not backed up, and is deleted when
the directory forgets its cluster.
"""
_MARK = "!"
_Records = Callable[[Table], Iterator[tuple[Key, TableEntry]]]

VersionChanges = dict[VersionTable, list[VersionChange]]
"""The version changes of one commit."""


@dataclass(slots=True)
class _DiskSpill:
    """A version table that is being moved to disk.

    `source` serves reads until the move completes. Segments before `next` have been copied, and
    writes to them go to both copies.
    """

    table: Table
    source: VersionTable
    target: VersionsOnDisk
    next: int = 0


class VersionStore:
    """The versions of all replicated tables of `local`.

    Those of durable tables may use a quarter as much memory as the cache of `local`.
    """

    def __init__(self, local: StandaloneEngine) -> None:
        self.tables: dict[Table, VersionTable] = {}
        self._local = local
        self._max_in_memory = local.cache.bound // 4 // VERSION_BYTES
        self._spillable: dict[Table, RowStore] = {}
        """The durable tables whose versions are in memory, each with its empty table on disk."""
        self._spill: _DiskSpill | None = None
        self._writes_until_check = 0
        self._boot = 0

    def add(self, table: Table) -> None:
        """Register a replicated table, before the data directory is opened."""
        self.tables[table] = VersionsInMemory(table.name)
        if table.durable:
            self._local.internal_table(_COPY + table.name)

    # --- opening ---------------------------------------------------------------------------------

    def renew(self, tables: Sequence[VersionedTable], last_boot: str | None, boot: int) -> Changes:
        """Adopt the copies left by the start `last_boot`, unless their tables have become small.

        `last_boot` is None if another process has written since. Returns the new marks, which must
        be stored together with the number of this start.
        """
        self._boot = boot
        self._spillable = {}
        self._spill = None
        marks: Changes = {}
        for versioned in tables:
            self.tables[versioned.table] = VersionsInMemory(versioned.table.name)
            with suppress(SomaError):  # the database reports corruption
                rows = self._rows(versioned.table)
                mark = None if rows is None else rows.read(_MARK)
                if rows is None or mark is None or mark.value != last_boot:
                    continue
                versions = self._open_disk_versions(versioned.table, rows)
                # A table that has become small goes back to memory.
                if len(versions) > self._max_in_memory // 8:
                    self.tables[versioned.table] = versions
                    self._mark(versioned.table.name, marks)
        return marks

    def open(self, tables: Sequence[VersionedTable]) -> None:
        """Load the remaining tables' versions on first use, or copy them now if they are large."""
        for versioned in tables:
            versions = self.tables[versioned.table]
            if isinstance(versions, VersionsInMemory):
                versions.load_lazily(partial(self._stored, versioned, _scan))
                with suppress(SomaError):  # full or corrupt: stay in memory until a restart
                    self._rebuild(versioned)

    def _rebuild(self, versioned: VersionedTable) -> None:
        """Discard a table's outdated copy on disk, and build a new one if the table is large."""
        table = versioned.table
        rows = self._rows(versioned.table)
        if rows is None:
            return
        copy = self._local.internal_table(_COPY + table.name)
        if rows.more_than(0):
            self._database.rewrite(copy, [])
        if not self._is_large(versioned):
            self._spillable[table] = rows
            return
        self._local.notify(f"cluster: building the version index of '{table.name}' on disk")
        try:
            self.tables[table] = self._copy_all(versioned, rows)
        except SomaError:
            self._database.rewrite(copy, [])  # free the space of the partial copy
            raise

    def _copy_all(self, versioned: VersionedTable, rows: RowStore) -> VersionsOnDisk:
        """Write all versions of a table to its empty copy, and then mark the copy as valid."""
        table = versioned.table
        target = self._open_disk_versions(table, rows)
        stored = self._stored(versioned, self._database.load)
        while page := list(islice(stored, max(self._max_in_memory // 4, limits.ROWS_PER_PAGE))):
            steps = [
                VersionChange(key, None, VersionInfo(decode_version(text), expires, present))
                for key, text, expires, present in page
            ]
            for step in steps:
                target.apply(step)
            changes = _changes(target, steps)
            self._store_now(dict(sorted(changes.items())))  # adjacent keys share database pages
            target.stored(steps)
        self._store_now(self._mark(table.name, {}))
        return target

    def _store_now(self, changes: Changes) -> None:
        ticket = self._local.enqueue(changes, [])
        self._local.flush()
        self._local.check(ticket)

    def _stored(
        self, versioned: VersionedTable, records: _Records
    ) -> Iterator[tuple[str, str, int, bool]]:
        """See `version_table.Loader`. A log record needs no row, because its key is its version."""
        table, stamps, stamped = versioned
        known = set()
        for key, entry in self._database.load(stamps):
            if stamped:
                known.add(key)
            yield key, entry.value, entry.expires, entry.written != GONE
        if stamped:
            for key, entry in records(table):
                if key not in known:
                    yield key, encode_version(Version(record_timestamp(key))), entry.expires, True

    def _is_large(self, versioned: VersionedTable) -> bool:
        tables = (versioned.stamps, versioned.table) if versioned.stamped else (versioned.stamps,)
        row_stores = [self._database.rows_of(table) for table in tables]
        return any(rows is not None and rows.more_than(self._max_in_memory) for rows in row_stores)

    @property
    def _database(self) -> Storage:
        assert self._local.database is not None
        return self._local.database

    def _rows(self, table: Table) -> RowStore | None:
        return self._database.rows_of(self._local.internal_table(_COPY + table.name))

    def _open_disk_versions(self, table: Table, rows: RowStore) -> VersionsOnDisk:
        return VersionsOnDisk(
            table.name, rows, min(MAX_CACHED_VERSIONS, self._max_in_memory // 8 + 1)
        )

    def _mark(self, name: str, changes: Changes) -> Changes:
        """Add the row that marks a table's copy as valid for this start, and return `changes`."""
        changes[_COPY + name, _MARK] = (_MARK, str(self._boot), "string", 0, 0)
        return changes

    # --- commits ---------------------------------------------------------------------------------

    def enqueue(self, changes: Changes, undo: Undo, steps: VersionChanges) -> int:
        """Queue a commit whose `steps` have been applied, with their rows, and return its
        ticket."""
        written = sum(map(len, steps.values()))
        self._writes_until_check -= written
        if written and self._spill is None and self._writes_until_check < 0:
            self._maybe_spill()
        spill = self._spill
        first_segment = 0 if spill is None else spill.next
        if written and spill is not None:
            self._copy(spill, steps, SPILL_PACE * written, changes)
        on_disk = [versions for versions in steps if isinstance(versions, VersionsOnDisk)]
        for versions in on_disk:
            changes.update(_changes(versions, steps[versions]))
        ticket = self._local.enqueue(
            changes, undo, partial(_undo_steps, steps, spill, first_segment)
        )
        if on_disk:
            # Reads switch to the copy only once the commit with its last segment is durable.
            finished_spill = (
                spill if spill is not None and first_segment < spill.next == SEGMENTS else None
            )
            self._local.commits.on_durable(
                ticket, partial(self._on_commit_result, steps, finished_spill)
            )
        return ticket

    def _maybe_spill(self) -> None:
        """Start moving the largest table's versions to disk if all together exceed their limit."""
        sizes = {table: len(self.tables[table]) for table in self._spillable}
        spare = self._max_in_memory - sum(sizes.values())
        self._writes_until_check = min(spare, WRITES_PER_SIZE_CHECK)
        if spare < 0:
            table = max(sizes, key=sizes.__getitem__)
            rows = self._spillable.pop(table)
            with suppress(SomaError):  # the commit must go on: the table stays in memory
                self._spill = _DiskSpill(
                    table, self.tables[table], self._open_disk_versions(table, rows)
                )

    def _copy(
        self, spill: _DiskSpill, steps: VersionChanges, min_keys: int, changes: Changes
    ) -> None:
        """Add to a commit its writes to the segments already copied, and copy the next segments."""
        source, first = spill.source, spill.next
        own = [step for step in steps.get(source, ()) if segment_of(step.key) < first]
        copied: list[VersionChange] = []
        while spill.next < SEGMENTS and len(copied) < min_keys:
            if spill.next in source.digests:
                copied += [
                    VersionChange(key, None, source.info(key)) for key in source.keys_of(spill.next)
                ]
            spill.next += 1
        steps[spill.target] = own + copied
        for step in steps[spill.target]:
            spill.target.apply(step)
        if first < spill.next == SEGMENTS:
            self._mark(spill.table.name, changes)

    def _on_commit_result(
        self, steps: VersionChanges, finished_spill: _DiskSpill | None, ok: bool
    ) -> None:
        """After a durable commit, release its unstored versions and complete `finished_spill`."""
        if not ok:
            return
        for versions, table_changes in steps.items():
            if isinstance(versions, VersionsOnDisk):
                versions.stored(table_changes)
        if finished_spill is not None and finished_spill is self._spill:
            self.tables[finished_spill.table] = finished_spill.target
            self._spill = None


def _scan(table: Table) -> Iterator[tuple[Key, TableEntry]]:
    table.ready()
    return table.scan()


def _changes(versions: VersionsOnDisk, steps: list[VersionChange]) -> Changes:
    name = _COPY + versions.name
    return {(name, key): row for key, row in versions.rows_for(steps).items()}


def _undo_steps(steps: VersionChanges, spill: _DiskSpill | None, first: int) -> None:
    """Undo the version changes of a lost commit, and rewind the spill to segment `first`."""
    for versions, table_changes in steps.items():
        for step in reversed(table_changes):
            versions.undo(step)
    if spill is not None:
        spill.next = first
