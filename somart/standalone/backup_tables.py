"""Point-in-time copies of a node's tables for a backup, and the tables and indexes of a restore.

The file format is in `core/backends/backup_file.py`.
"""

import sys
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from heapq import merge
from itertools import chain
from operator import itemgetter
from typing import Any, NamedTuple, Protocol

from ..core.backends.backup_file import Report
from ..core.backends.backup_indexes import indexing_progress, restorable_indexes
from ..core.backends.history.write_buffer import BUCKETS, PAGES, HistoryBuffer
from ..core.backends.placement import ADDED_FIELDS
from ..core.backends.sqlite.staging_tables import NEXT
from ..core.backends.sqlite.table_rows import SqlRows
from ..core.backends.tables.table import Table
from ..core.backends.version_rows import STAMPS, VersionInfo, VersionSnapshot
from ..core.base import limits
from ..core.model.slot_properties import LOGS, SlotRules
from ..core.storage.rows import Key, TableEntry
from ..core.txn.sessions import REVOCATIONS
from ..core.txn.slots.file_store import CHUNKS, FILES
lazy from ..core.backends.sqlite.database import Database, Storage
lazy from ..core.backends.sqlite.engine import StandaloneEngine

StoredRows = Iterator[Sequence[Any]]

_DURABLE = SlotRules(persistent=True)
_KEPT_PAGE_ROWS = 32
"""Few, because each row may be a chunk of a file."""


class _Versions(Protocol):
    def __len__(self) -> int: ...

    def moment(self) -> VersionSnapshot: ...


class VersionSource(Protocol):
    """The replicated memory of a cluster node."""

    def versions_of(self, table: Table) -> _Versions | None: ...


@dataclass(slots=True)
class TableBackup:
    """The snapshot of one table."""

    table: Table
    entries: dict[Key, TableEntry]
    """The entries in memory. If `rows` is set, only those fetched from other nodes."""
    versions: VersionSnapshot | None
    """The versions, including tombstones, or None if there are none."""
    rows: Iterator[tuple[Key, TableEntry]] | None = None
    """For a disk table, its entries, read page by page."""
    fetched: dict[str, VersionInfo] = field(default_factory=dict)
    """Versions fetched from other nodes, which override the local ones."""
    live_keys: Container[Key] | None = None
    """For a sharded slot, its keys in the whole cluster. Local copies of others are outdated."""

    def version_info(self, key: str) -> VersionInfo | None:
        """Return the newest known version of a key."""
        return self.fetched.get(key) or (None if self.versions is None else self.versions.get(key))

    def present(self) -> Iterator[tuple[Key, TableEntry, VersionInfo | None]]:
        """Yield each live entry once, with its version if it has one. A log is in order."""
        own = (row for row in self.rows or () if row[0] not in self.fetched)
        rows: Iterable[tuple[Key, TableEntry]] = chain(own, self.entries.items())
        if self.table.log:  # the records of other nodes are held in the order of their arrival
            in_order = ((key, self.entries[key]) for key in sorted(self.entries))
            rows = merge(own, in_order, key=itemgetter(0))
        for key, entry in rows:
            if self.live_keys is None or key in self.live_keys:
                yield key, entry, self.version_info(key)

    def absent(self) -> Iterator[tuple[str, VersionInfo]]:
        """Yield the tombstones: keys that have a version but no entry."""
        if self.versions is not None:
            for key, held in self.versions.items():
                has_entry = key in self.entries if self.rows is None else held.present
                if not has_entry and key not in self.fetched:
                    yield key, held
        yield from ((key, held) for key, held in self.fetched.items() if not held.present)


class KeptTable(NamedTuple):
    """A table that only another version declares. Each stored row ends with its version, or ""."""

    table: Table
    is_versioned: bool
    rows: StoredRows


def table_backups(engine: StandaloneEngine, shared: VersionSource | None) -> list[TableBackup]:
    """Snapshot all tables, sorted by name.

    Histories are copied in their final history store layout, without buffered pages.
    """
    tables = list(engine.stored())
    parts = [_backup_table(table, shared) for table in tables]
    for beside in (table.beside for table in tables if table.beside is not None):
        parts.append(TableBackup(beside.buckets, {}, None, beside.copy(endings=False)[1]))
    return sorted(parts, key=lambda part: part.table.name)


def _backup_table(table: Table, shared: VersionSource | None) -> TableBackup:
    table.ready()
    versions = None if shared is None else shared.versions_of(table)
    snapshot = versions.moment() if versions is not None and len(versions) else None
    if table.resident:
        return TableBackup(table, dict(table.scan()), snapshot)
    return TableBackup(table, {}, snapshot, table.moment())


def kept_tables(engine: StandaloneEngine) -> list[KeptTable]:
    """Return the tables that only another version declares, as after a rollback, with their rows.

    Nothing writes to them, so the rows are read when they are sent.
    """
    if (database := engine.database) is None:
        return []
    besides = (table.beside for table in engine.tables if table.beside is not None)
    own = {table.name for beside in besides for table in (beside.pages, beside.buckets)}
    kept: dict[str, KeptTable] = {}
    for name in database.table_names():
        if engine.known(name) is not None or name in own or not _is_of_a_program(name):
            continue
        if not database.stored_page(table := Table(name, _DURABLE), None, 1):
            continue
        if name.endswith((PAGES, BUCKETS)):
            states = name.removesuffix(PAGES).removesuffix(BUCKETS)
            table = Table(states + BUCKETS, _DURABLE)
            kept[table.name] = KeptTable(table, False, _kept_histories(engine, states))
        else:
            kept[name] = _kept_table(database, name)
    return [kept[name] for name in sorted(kept)]


def _is_of_a_program(name: str) -> bool:
    """Return whether a table has a program's data, and not that of a node or of a cluster."""
    if name.startswith("#"):
        return name in (FILES, CHUNKS, ADDED_FIELDS, REVOCATIONS)
    return not name.endswith((STAMPS, NEXT))


def _kept_table(database: Storage, name: str) -> KeptTable:
    is_numbered = database.has_integer_keys(Table(name, _DURABLE))
    table = Table(name, _DURABLE, log=is_numbered or name.endswith(LOGS))
    table.textual = table.log and not is_numbered
    is_versioned = not is_numbered and name + STAMPS in database.table_names()
    stamps = _kept_rows(database, Table(name + STAMPS, _DURABLE)) if is_versioned else iter(())
    return KeptTable(table, is_versioned, _with_versions(_kept_rows(database, table), stamps))


def _with_versions(rows: StoredRows, stamps: StoredRows) -> StoredRows:
    """Join rows with their versions. Both are in key order. A new cluster needs no tombstone."""
    stamp = next(stamps, None)
    for row in rows:
        while stamp is not None and stamp[0] < row[0]:
            stamp = next(stamps, None)
        yield (*row, stamp[1] if stamp is not None and stamp[0] == row[0] else "")


def _kept_rows(database: Storage, table: Table) -> StoredRows:
    after = None
    while page := database.stored_page(table, after, _KEPT_PAGE_ROWS):
        yield from page
        after = page[-1][0]


def _kept_histories(engine: StandaloneEngine, states: str) -> StoredRows:
    """Yield a machine's histories as buckets. How many lines its version retains is not known."""
    assert engine.database is not None
    histories = HistoryBuffer(states, "", sys.maxsize, engine.clock(), engine.clock)
    histories.open(engine.database)
    for key, entry in histories.copy(endings=False)[1]:
        row = engine.database.row(histories.buckets, key, entry)
        assert row is not None
        yield (*row, "")


def create_tables(database: Database, layouts: Iterable[tuple[str, bool, bool]]) -> None:
    """Create tables from their names and their `log` and `textual` flags. Raises SomaError."""
    tables = []
    for name, log, textual in layouts:
        tables.append(Table(name, _DURABLE, log))
        tables[-1].textual = textual
    database.prepare(tables)


def index_definitions(engine: StandaloneEngine) -> dict[str, list[str]]:
    """Return the indexes of each table whose entries may be stored."""
    tables = (table for table in engine.stored() if not table.rules.encrypted)
    return {table.name: sorted(table.indexes) for table in tables if table.indexes}


def build_indexes(database: Database, header: Mapping[str, Any], report: Report) -> None:
    """Build the costly indexes of a restore: those on the words or items of large tables.

    A node builds the others before it is ready, and faster if their table fits in its memory.
    """
    for name, index in restorable_indexes(header):
        rows = database.rows_of(Table(name, _DURABLE))
        if index.has_items and isinstance(rows, SqlRows) and rows.more_than(limits.ROWS_PER_TURN):
            states = database.rows_of(Table(index.machine, _DURABLE))
            if not isinstance(states, SqlRows | None) or (index.machine and states is None):
                continue
            stored = database.index_storage().index(index, rows, states)
            while stored.build_some():
                report(indexing_progress(name, stored.file.built_entries))
