"""The tables of strong cells, which only log entries change and which all replicas share."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from itertools import chain
from typing import Protocol

from ...core.backends.history.write_buffer import BUCKETS
from ...core.backends.sqlite.staging_tables import NEXT, STEPS, staging_step
from ...core.backends.tables.durable_table import StoredTable
from ...core.backends.tables.table import Table
from ...core.storage.rows import TableEntry
from ...core.storage.value_codec import decode, encode
from ..raft.keepalive import with_keepalive
from ..raft.log_storage import Changes
from ..raft.proposal import Key, Row
from ..raft.snapshot_chunks import SnapshotRow
lazy from ...core.backends.sqlite.database import Row as StoredRow
lazy from ...core.backends.tables.disk_table import RowStore

SMALL_TABLE_ROWS = 256
SMALL_TABLE_BYTES = 128 * 1024
"""Up to these sizes, a snapshot overwrites a table's rows instead of swapping in a staging table.
SQLite scans its whole schema to create or drop a table, so staging all of them is quadratic.
"""


@dataclass(slots=True)
class _BufferedRows:
    """The rows that a snapshot has brought for one table, and that are not on disk."""

    rows: dict[Key, Row] = field(default_factory=dict)
    size: int = 0

    def add(self, key: Key, row: Row) -> None:
        self.rows[key] = row
        self.size += len(str(key)) + len(row[0])

    @property
    def is_small(self) -> bool:
        return len(self.rows) <= SMALL_TABLE_ROWS and self.size <= SMALL_TABLE_BYTES


class StrongTableStorage(Protocol):
    """Stores strong tables on this node's disk; implemented by the Raft log."""

    @property
    def stores(self) -> bool:
        """Whether the node has a data directory."""

    def stored_form(self, table: Table, key: Key, entry: TableEntry, row: Row) -> StoredRow:
        """Return the database row for an entry, encrypted if its slot is."""

    def successor(self, table: Table) -> RowStore | None:
        """Return the rows of a table's staging table."""

    def unknown(self, name: str, log: bool) -> Table | None:
        """Create a table that only a newer build of the program has, or return None to skip it.

        This node needs its rows after an upgrade, and for the snapshots that it sends.
        """

    def send_keepalives(self) -> None:
        """Called periodically while a snapshot is installed."""


class StrongTables:
    """Strong tables by name. Without `storage`, nothing is stored and other tables are skipped."""

    def __init__(self, storage: StrongTableStorage | None = None) -> None:
        self.tables: dict[str, Table] = {}
        self._storage = storage
        self._rows: Changes = {}
        self._buffered: defaultdict[str, _BufferedRows] = defaultdict(_BufferedRows)
        """A snapshot's rows of small tables, or of all tables if there is no disk."""
        self._staging: dict[str, None] = {}
        """The names of the tables that have a staging table."""

    def __contains__(self, table: Table) -> bool:
        return self.tables.get(table.name) is table

    def add(self, table: Table) -> None:
        table.strong = True
        self.tables[table.name] = table

    def _unknown(self, name: str, log: bool) -> Table | None:
        return None if self._storage is None else self._storage.unknown(name, log)

    def _durable_storage(self) -> StrongTableStorage | None:
        return self._storage if self._storage is not None and self._storage.stores else None

    def _keepalive(self) -> None:
        if self._storage is not None:
            self._storage.send_keepalives()

    # --- for the replicated state -----------------------------------------------------------------

    def has(self, name: str, key: Key) -> bool:
        """Return whether a key exists, even if expired: replicas must not decide by their
        clocks."""
        table = self.tables.get(name)
        if table is None:
            return False
        if table.loading:
            table.ready()
        return table.has(key)

    def entry(self, name: str, key: Key) -> TableEntry | None:
        """Return the entry of a key, even if it has expired."""
        table = self.tables.get(name)
        if table is None:
            return None
        table.ready()
        return table.entry(key)

    def next_key(self, name: str) -> Key:
        """Return the number of a log's next record."""
        table = self.tables.get(name) or self._unknown(name, True)
        if table is None:
            return 1
        table.ready()
        number: int = table.next_key
        return number

    def expect(self, tables: set[str]) -> None:
        """Prepare these tables for a bulk write."""
        for name in tables & self.tables.keys():
            self.tables[name].invalidate_key_order()

    def write(self, name: str, key: Key, row: Row | None, revision: int) -> None:
        """Write a row, or delete the key if `row` is None."""
        table = self.tables.get(name) or self._unknown(name, isinstance(key, int))
        if table is None:
            return
        storage = self._durable_storage()
        if table.loading:
            table.ready()
        if row is None:
            table.drop(key)
            if storage is not None:
                self._rows[name, key] = None
            return
        text, kind, written, expires = row
        entry = TableEntry(decode(kind, text), written, expires, revision)
        table.put(key, entry)
        if table.log and isinstance(key, int):
            table.next_key = max(table.next_key, key + 1)
        if storage is not None:
            self._rows[name, key] = storage.stored_form(table, key, entry, row)

    def delete_all(self, name: str, keys: list[Key]) -> None:
        """Do `write` for the deletions of many keys."""
        table = self.tables.get(name) or self._unknown(name, isinstance(keys[0], int))
        if table is None:
            return
        table.ready()
        table.drop_all(keys, self._keepalive)
        if self._durable_storage() is not None:
            self._rows.update(dict.fromkeys((name, key) for key in keys))

    def add_history(self, name: str, lines: str, mark: int) -> None:
        """Add lines to the histories of a table's entities, if this build has its state machine."""
        table = self.tables.get(name)
        if table is not None and table.beside is not None:
            table.beside.agree(lines, mark)

    # --- for the service --------------------------------------------------------------------------

    def take_rows(self) -> Changes:
        """Return the rows changed since the last call, and queue the histories for the same
        write."""
        for table in self.tables.values():
            if table.beside is not None:
                table.beside.release()
        rows, self._rows = self._rows, {}
        return rows

    def waiting(self) -> Iterable[tuple[str, Key]]:
        """Return the tables and keys of the rows that `take_rows` will return."""
        return self._rows

    # --- snapshots -------------------------------------------------------------------------------

    def moment(self) -> tuple[int, Iterator[SnapshotRow]]:
        """Return the row count and an iterator over a point-in-time view of all rows."""
        tables = [self.tables[name] for name in sorted(self.tables)]
        for table in tables:
            table.ready()
        snapshots = [_snapshot_rows(table.name, table.moment()) for table in tables]
        row_count = sum(table.total() for table in tables)
        for beside in (table.beside for table in tables if table.beside is not None):
            history_rows, rows = beside.copy()
            snapshots.append(_snapshot_rows(beside.buckets.name, rows))
            row_count += history_rows
        return row_count, chain.from_iterable(snapshots)

    def stage(self, rows: Iterable[SnapshotRow], begin: bool) -> Changes:
        """Stage snapshot rows alongside the current ones, and return the changes to store.

        `begin` marks the first rows of a snapshot.
        """
        storage = self._durable_storage()
        changes = self.give_up() if begin else {}
        if begin and storage is not None:
            for existing in filter(_is_large, self.tables.values()):
                self._begin(existing, changes)
        received: dict[str, Table] = {}
        for name, key, row in rows:
            if self._merge_histories((name, key, row)):
                continue
            table = self.tables.get(name) or self._unknown(name, isinstance(key, int))
            if table is not None:
                received[name] = table
                self._buffered[name].add(key, row)
        if storage is not None:
            for name, table in received.items():
                if name in self._staging or not self._buffered[name].is_small:
                    self._stage_on_disk(table, storage, changes)
        return changes

    def _stage_on_disk(self, table: Table, storage: StrongTableStorage, changes: Changes) -> None:
        """Add the changes that move a table's buffered rows to its staging table."""
        if table.name not in self._staging:
            self._begin(table, changes)
        for key, row in self._buffered.pop(table.name).rows.items():
            entry = TableEntry(decode(row[1], row[0]), row[2], row[3])
            changes[table.name + NEXT, key] = storage.stored_form(table, key, entry, row)

    def _merge_histories(self, snapshot_row: SnapshotRow) -> bool:
        """Merge a snapshot row at once if it belongs to a history, and return whether it does.

        Histories only grow, so they need no staging.
        """
        name, _, row = snapshot_row
        if not name.endswith(BUCKETS):
            return False
        table = self.tables.get(name.removesuffix(BUCKETS))
        if table is not None and table.beside is not None:
            table.beside.hear(row[0])
        return True

    def _begin(self, table: Table, changes: Changes) -> None:
        """Add the step that creates an empty staging table for `table` to `changes`."""
        self._staging[table.name] = None
        changes[STEPS, table.name] = staging_step(table.name, "begin log" if table.log else "begin")

    def give_up(self) -> Changes:
        """Discard the staged rows, and return the changes to store."""
        self._buffered.clear()
        staging, self._staging = self._staging, {}
        return {(STEPS, name): staging_step(name, "give up") for name in staging}

    def install(self, revision: int) -> Changes:
        """Replace all rows with the staged ones, which must already be stored.

        Returns the changes to store together with the snapshot's state and the next `take_rows`.
        """
        staging, self._staging = self._staging, {}
        self._rows = {
            (name, key): row for (name, key), row in self._rows.items() if name not in staging
        }
        for name, table in self.tables.items():
            self._keepalive()
            if name in staging:
                self._swap_in(table, revision)
            else:
                self._overwrite(table, self._buffered[name].rows, revision)
        self._buffered.clear()
        # The same write may begin another snapshot, whose steps must not replace these.
        return {(STEPS, name + NEXT): staging_step(name, "take") for name in staging}

    def _swap_in(self, table: Table, revision: int) -> None:
        assert self._storage is not None
        rows = self._storage.successor(table)
        assert isinstance(table, StoredTable)
        assert rows is not None, "the staging table must exist"
        table.replace(rows, revision, self._keepalive)

    def _overwrite(self, table: Table, rows: Mapping[Key, Row], revision: int) -> None:
        table.ready()
        for key in [key for key, _ in table.scan() if key not in rows]:
            self.write(table.name, key, None, revision)
        table.invalidate_key_order()
        for key, row in with_keepalive(rows.items(), self._keepalive):
            self.write(table.name, key, row, revision)

    def dump(self) -> Iterable[tuple[str, Key, Row]]:
        """Yield all rows of all tables, ordered by table name."""
        for name in sorted(self.tables):
            table = self.tables[name]
            table.ready()
            for key, entry in table.scan():
                yield name, key, row_of(entry)


def _is_large(table: Table) -> bool:
    """Return whether deleting a table's rows one by one could block the node."""
    stored = table.stored_rows
    if table.loading and stored is not None:  # counting its rows would load them
        return len(stored.keys(None, SMALL_TABLE_ROWS + 1, False, 0)) > SMALL_TABLE_ROWS
    return not table.resident or table.total() > SMALL_TABLE_ROWS


def _snapshot_rows(name: str, entries: Iterable[tuple[Key, TableEntry]]) -> Iterator[SnapshotRow]:
    for key, entry in entries:
        yield name, key, row_of(entry)


def row_of(entry: TableEntry) -> Row:
    """Encode an entry as a row of a proposal. Raises SomaError if it cannot be stored."""
    kind, text = encode(entry.value)
    return text, kind, entry.written, entry.expires
