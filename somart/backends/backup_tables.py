"""Point-in-time copies of a node's tables for a backup, and the empty tables of a restore.

The file format is in `cluster/backup.py`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from heapq import merge
from itertools import chain
from operator import itemgetter
from typing import TYPE_CHECKING

from ..model.slot_properties import SlotRules
from ..storage.rows import Key, TableEntry
from .eventual.replica_state import entry_of_write, from_wire
from .eventual.replicated_memory import ReplicatedStore
from .eventual.version_table import VersionInfo, VersionSnapshot
from .tables.table import Table

if TYPE_CHECKING:
    from ..protocols.wire.messages import Write
    from .sqlite.database import Database
    from .sqlite.engine import StandaloneEngine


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

    def _version_info(self, key: str) -> VersionInfo | None:
        return self.fetched.get(key) or (None if self.versions is None else self.versions.get(key))

    def take(self, writes: Iterable[Write]) -> None:
        """Merge newer writes from other nodes. Raises SomaError if a value cannot be decoded."""
        for write in writes:
            version = from_wire(write.version)
            known = self._version_info(write.key)
            if known is not None and known.version.stamp >= version.stamp:
                continue
            entry = entry_of_write(write)
            self.fetched[write.key] = VersionInfo(version, write.expires, entry is not None)
            if entry is not None:
                self.entries[write.key] = entry
            else:
                self.entries.pop(write.key, None)

    def present(self) -> Iterator[tuple[Key, TableEntry, VersionInfo | None]]:
        """Yield each live entry once, with its version if it has one. A log is in order."""
        own = (row for row in self.rows or () if row[0] not in self.fetched)
        rows: Iterable[tuple[Key, TableEntry]] = chain(own, self.entries.items())
        if self.table.log:  # the records of other nodes are held in the order of their arrival
            in_order = ((key, self.entries[key]) for key in sorted(self.entries))
            rows = merge(own, in_order, key=itemgetter(0))
        for key, entry in rows:
            yield key, entry, self._version_info(key)

    def absent(self) -> Iterator[tuple[str, VersionInfo]]:
        """Yield the tombstones: keys that have a version but no entry."""
        for key, held in () if self.versions is None else self.versions.items():
            has_entry = key in self.entries if self.rows is None else held.present
            if not has_entry and key not in self.fetched:
                yield key, held
        yield from ((key, held) for key, held in self.fetched.items() if not held.present)


def table_backups(engine: StandaloneEngine, shared: ReplicatedStore | None) -> list[TableBackup]:
    """Snapshot all tables, sorted by name.

    Histories are copied in their final history store layout, without buffered pages.
    """
    tables = list(engine.stored())
    parts = [_backup_table(table, shared) for table in tables]
    for beside in (table.beside for table in tables if table.beside is not None):
        parts.append(TableBackup(beside.buckets, {}, None, beside.copy(endings=False)[1]))
    return sorted(parts, key=lambda part: part.table.name)


def _backup_table(table: Table, shared: ReplicatedStore | None) -> TableBackup:
    table.ready()
    versions = None if shared is None else shared.versions_of(table)
    found = versions.moment() if versions is not None and len(versions) else None
    if table.resident:
        return TableBackup(table, dict(table.scan()), found)
    return TableBackup(table, {}, found, table.moment())


def create_tables(database: Database, layouts: Iterable[tuple[str, bool, bool]]) -> None:
    """Create tables from their names and their `log` and `textual` flags. Raises SomaError."""
    tables = []
    for name, log, textual in layouts:
        tables.append(Table(name, SlotRules(persistent=True), log))
        tables[-1].textual = textual
    database.prepare(tables)
