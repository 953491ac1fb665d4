"""Storage for the versions of replicated tables: in memory if they are few, otherwise on disk.

Every release of Soma reads and writes `{table}#stamps`. A large table has a second copy of its
versions, in the order that replication needs (`cluster/eventual/disk_versions.py`), which is
written in the same commits. That copy is valid only if it is marked with the number of the node's
last start. A process that did not maintain the copy has not updated the mark, so the copy is then
rebuilt.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING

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

if TYPE_CHECKING:
    from ...core.backends.sqlite.database import Changes, Storage
    from ...core.backends.sqlite.engine import StandaloneEngine
    from ...core.backends.sqlite.group_commit import Undo
    from ...core.backends.tables.disk_table import RowStore

VERSION_BYTES = 400
"""The approximate size of a version in memory."""
RECENT_MOST = 10_000
"""The maximum number of cached versions per table on disk."""
LOOK_EVERY = 1_000
"""The maximum number of writes between two counts of the versions in memory."""
PACE = 4
"""The number of versions that a commit moves to disk per written key, rounded up to segments."""

_COPY = "#cluster.versions."
"""The name prefix of the second copy. As a system table, it is not backed up, and is deleted when
the directory forgets its cluster.
"""
_MARK = "!"
_Records = Callable[[Table], Iterator[tuple[Key, TableEntry]]]

Steps = dict[VersionTable, list[VersionChange]]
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
        self._room = local.cache.bound // 4 // VERSION_BYTES
        self._movable: dict[Table, RowStore] = {}
        """The durable tables whose versions are in memory, each with its empty table on disk."""
        self._move: _DiskSpill | None = None
        self._until_look = 0
        self._boot = 0

    def add(self, table: Table) -> None:
        """Register a replicated table, before the data directory is opened."""
        self.tables[table] = VersionsInMemory(table.name)
        if table.durable:
            self._local.internal_table(_COPY + table.name)

    # --- opening ---------------------------------------------------------------------------------

    def renew(
        self, retained: Sequence[VersionedTable], last_boot: str | None, boot: int
    ) -> Changes:
        """Adopt the copies left by the start `last_boot`, unless their tables have become small.

        `last_boot` is None if another process has written since. Returns the new marks, which must
        be stored together with the number of this start.
        """
        self._boot, self._movable, self._move = boot, {}, None
        marks: Changes = {}
        for one in retained:
            self.tables[one.table] = VersionsInMemory(one.table.name)
            with suppress(SomaError):  # the database reports corruption
                rows = self._rows(one.table)
                mark = None if rows is None else rows.read(_MARK)
                if rows is None or mark is None or mark.value != last_boot:
                    continue
                versions = self._open_disk_versions(one.table, rows)
                if len(versions) > self._room // 8:
                    self.tables[one.table] = versions
                    self._mark(one.table.name, marks)
        return marks

    def open(self, retained: Sequence[VersionedTable]) -> None:
        """Load the remaining tables' versions on first use, or copy them now if they are large."""
        for one in retained:
            versions = self.tables[one.table]
            if isinstance(versions, VersionsInMemory):
                versions.load_lazily(partial(self._stored, one, _scan))
                with suppress(SomaError):  # full or corrupt: stay in memory until a restart
                    self._rebuild(one)

    def _rebuild(self, retained: VersionedTable) -> None:
        table, rows = retained.table, self._rows(retained.table)
        if rows is None:
            return
        copy = self._local.internal_table(_COPY + table.name)
        if rows.more_than(0):
            self._database.rewrite(copy, [])
        if not self._is_large(retained):
            self._movable[table] = rows
            return
        self._local.notify(f"cluster: building the version index of '{table.name}' on disk")
        try:
            self.tables[table] = self._copy_all(retained, rows)
        except SomaError:
            self._database.rewrite(copy, [])  # free the space of the partial copy
            raise

    def _copy_all(self, retained: VersionedTable, rows: RowStore) -> VersionsOnDisk:
        table = retained.table
        target, stored = self._open_disk_versions(table, rows), self._stored(
            retained, self._database.load
        )
        while page := list(islice(stored, max(self._room // 4, limits.ROWS_PER_PAGE))):
            steps = [
                VersionChange(key, None, VersionInfo(decode_version(text), expires, present))
                for key, text, expires, present in page
            ]
            for step in steps:
                target.step(step)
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
        self, retained: VersionedTable, records: _Records
    ) -> Iterator[tuple[str, str, int, bool]]:
        """See `version_table.Loader`. A log record needs no row, because its key is its version."""
        table, stamps, stamped = retained
        known = set()
        for key, entry in self._database.load(stamps):
            if stamped:
                known.add(key)
            yield key, entry.value, entry.expires, entry.written != GONE
        if stamped:
            for key, entry in records(table):
                if key not in known:
                    yield key, encode_version(Version(record_timestamp(key))), entry.expires, True

    def _is_large(self, retained: VersionedTable) -> bool:
        tables = (retained.stamps, retained.table) if retained.stamped else (retained.stamps,)
        found = [self._database.rows_of(table) for table in tables]
        return any(rows is not None and rows.more_than(self._room) for rows in found)

    @property
    def _database(self) -> Storage:
        assert self._local.database is not None
        return self._local.database

    def _rows(self, table: Table) -> RowStore | None:
        return self._database.rows_of(self._local.internal_table(_COPY + table.name))

    def _open_disk_versions(self, table: Table, rows: RowStore) -> VersionsOnDisk:
        return VersionsOnDisk(table.name, rows, min(RECENT_MOST, self._room // 8 + 1))

    def _mark(self, name: str, changes: Changes) -> Changes:
        changes[_COPY + name, _MARK] = (_MARK, str(self._boot), "string", 0, 0)
        return changes

    # --- commits ---------------------------------------------------------------------------------

    def enqueue(self, changes: Changes, undo: Undo, steps: Steps) -> int:
        """Queue a commit whose `steps` have been applied, with their rows, and return its
        ticket."""
        written = sum(map(len, steps.values()))
        self._until_look -= written
        if written and self._move is None and self._until_look < 0:
            self._maybe_spill()
        move = self._move
        first = 0 if move is None else move.next
        if written and move is not None:
            self._copy(move, steps, PACE * written, changes)
        on_disk = [versions for versions in steps if isinstance(versions, VersionsOnDisk)]
        for versions in on_disk:
            changes.update(_changes(versions, steps[versions]))
        ticket = self._local.enqueue(changes, undo, partial(_undo_steps, steps, move, first))
        if on_disk:
            arrives = move if move is not None and first < move.next == SEGMENTS else None
            self._local.commits.on_durable(ticket, partial(self._on_commit_result, steps, arrives))
        return ticket

    def _maybe_spill(self) -> None:
        """Start moving the largest table's versions to disk if all together exceed their limit."""
        sizes = {table: len(self.tables[table]) for table in self._movable}
        spare = self._room - sum(sizes.values())
        self._until_look = min(spare, LOOK_EVERY)
        if spare < 0:
            table = max(sizes, key=sizes.__getitem__)
            rows = self._movable.pop(table)
            with suppress(SomaError):  # the commit must go on: the table stays in memory
                self._move = _DiskSpill(
                    table, self.tables[table], self._open_disk_versions(table, rows)
                )

    def _copy(self, move: _DiskSpill, steps: Steps, most: int, changes: Changes) -> None:
        """Add to a commit its writes to the segments already copied, and copy the next segments."""
        source, first = move.source, move.next
        own = [step for step in steps.get(source, ()) if segment_of(step.key) < first]
        copied: list[VersionChange] = []
        while move.next < SEGMENTS and len(copied) < most:
            if move.next in source.digests:
                copied += [
                    VersionChange(key, None, source.held(key)) for key in source.keys_of(move.next)
                ]
            move.next += 1
        steps[move.target] = own + copied
        for step in steps[move.target]:
            move.target.step(step)
        if first < move.next == SEGMENTS:
            self._mark(move.table.name, changes)

    def _on_commit_result(self, steps: Steps, arrives: _DiskSpill | None, ok: bool) -> None:
        if not ok:
            return
        for versions, made in steps.items():
            if isinstance(versions, VersionsOnDisk):
                versions.stored(made)
        if arrives is not None and arrives is self._move:
            self.tables[arrives.table], self._move = arrives.target, None


def _scan(table: Table) -> Iterator[tuple[Key, TableEntry]]:
    table.ready()
    return table.scan()


def _changes(versions: VersionsOnDisk, steps: list[VersionChange]) -> Changes:
    name = _COPY + versions.name
    return {(name, key): row for key, row in versions.rows_for(steps).items()}


def _undo_steps(steps: Steps, move: _DiskSpill | None, first: int) -> None:
    for versions, made in steps.items():
        for step in reversed(made):
            versions.take_back(step)
    if move is not None:
        move.next = first
