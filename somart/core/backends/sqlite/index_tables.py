"""The indexes of tables on disk, written in the same SQLite transaction as their rows.

Triggers on the indexed tables empty an index and clear its `format` in the catalog at any write.
Only a connection that maintains the entries suppresses that, so an older release or `sqlite3`
cannot leave an index outdated.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection, Generator, Iterator, Mapping, Set
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from functools import cache, partial
from itertools import filterfalse, islice, product
from operator import itemgetter
from typing import Any, Protocol
from unicodedata import unidata_version

import apsw

from ...base import limits
from ...errors import SomaError
from ...storage.index_keys import successor
from ...storage.index_ranges import IndexRange, IndexUnusable
from ...storage.indexes import (
    FIRST,
    FORMAT,
    MARKER,
    Index,
    flags_of,
    index_key_of,
    index_of,
    keys_of,
)
from ...storage.rows import Key, TableEntry
from ...storage.value_codec import decode
from ..tables.indexes import SavedEntries
from ..tables.table import StoredRows
from .disk_health import StorageHealth
from .encryption import SEALED
from .index_batch import IndexBatch
from .index_catalog import CATALOG, EVENTS, BuildReason, register, remove, triggers_of
from .index_deletions import IndexDeletion
from .index_snapshots import IndexSnapshots, Sources
from .long_write import LongWrite
from .table_rows import SqlRows

_ANY_UNICODE = f"{FORMAT + 1}, Unicode "
"""Format 1 has another entry for a DateTime with microseconds, so files are one format ahead."""
_FORMAT = _ANY_UNICODE + unidata_version
"""The version matters only if an index `uses_unicode`, but Soma 0.9.0 expects it of all."""
_COMPUTED_FORMAT = f"{_FORMAT}, computed"
"""The format of an index on an expression, which Soma 0.9.0 would rebuild under another."""

_MAINTENANCE = """
CREATE TEMP TRIGGER IF NOT EXISTS soma_maintained BEFORE UPDATE OF format ON main.soma_indexes
    WHEN OLD.id NOT IN ({invalid}) BEGIN SELECT RAISE(IGNORE); END;
CREATE TEMP TABLE IF NOT EXISTS soma_removed(id, entry, PRIMARY KEY (id, entry)) WITHOUT ROWID;
"""
"""`soma_removed` has the entries that commits have removed since a build read their rows.
Being a table, it is rolled back with a commit that fails."""
_ADVANCE = "UPDATE soma_indexes SET next_key = ? WHERE id = ?"
_REMOVED = "SELECT entry FROM soma_removed WHERE id = ? AND entry BETWEEN ? AND ?"
_FILTER_SPEEDUP = 16
"""How many times longer it takes to delete the entries of a row than to pass them in a filter."""
_UNREADABLE = TableEntry(b"")
"""Stands for a corrupt or encrypted row. It has no fields, so it makes queries scan."""

RowOf = Callable[[str, Key], TableEntry | None]
"""Returns the row with a key in an SQL table."""


class IndexedFile(Protocol):
    """See `Database`."""

    condition: StorageHealth
    long_write: LongWrite

    def lock_for_read(self, is_overlaid: bool) -> threading.Lock: ...


@dataclass(frozen=True)
class SqlIndex:
    """A `StoredIndex` of the SQL table `rows`, with the states in the SQL table `states`."""

    file: IndexTables
    index: Index
    rows: str
    states: str

    @property
    def complete(self) -> bool:
        return self.file.next_keys.get(self, "") is None

    def build_some(self) -> bool:
        return self.file.build_step(self) and not self.complete

    @property
    def snapshot_key(self) -> tuple[Index, Sources]:
        return self.index, Sources(self.rows, self.states)

    def saved_entries(self) -> SavedEntries | None:
        if not self.complete:
            with self.file.locked():
                return self.file.snapshots.read(*self.snapshot_key)
        with suppress(IndexUnusable):
            return SavedEntries(self.entries(IndexRange(self.index, MARKER), None, False), ())
        return None

    def entries_of(self, key: Key, row: RowOf) -> list[bytes]:
        state = row(self.states, key) if self.states else None
        return self.index.entries(key, row(self.rows, key), state)

    def flags(self) -> int:
        flags, low = 0, MARKER
        while found := self.entries(IndexRange(self.index, low, FIRST), 1, False):
            flags, low = flags | flags_of(found[0]), successor(index_key_of(found[0]))
        return flags

    def entries(self, wanted: IndexRange, limit: int | None, backwards: bool) -> list[bytes]:
        with self.file.reading(self) as source:
            if wanted.tests:
                with closing(self._passing(source, wanted, backwards)) as entries:
                    return list(islice(entries, limit))
            direction = "DESC" if backwards else ""
            sql = f"SELECT entry FROM {source} ORDER BY entry {direction} LIMIT ?"
            rows = self.file.run(sql, (wanted.low, wanted.high, limit or -1))
            return [entry for (entry,) in rows]

    def count(self, wanted: IndexRange, without: Collection[Key]) -> int:
        with self.file.reading(self) as source:
            # During a long write, the hidden rows may not match their entries.
            is_unsettled = without and self.file.long_write.is_running
            if is_unsettled or len(without) > limits.INLINE_COMMIT_ROWS:
                keys = keys_of(self._passing(source, wanted, False))
                return len(keys) - sum(map(without.__contains__, keys))
            if wanted.tests:
                total = sum(1 for _ in self._passing(source, wanted, False))
            else:
                sql = f"SELECT count(*) FROM {source}"
                ((total,),) = self.file.run(sql, (wanted.low, wanted.high))
            hidden = (*self.entries_of(key, self.file.row) for key in without)
            return int(total) - sum(map(wanted.has, hidden))

    def _passing(self, source: str, wanted: IndexRange, backwards: bool) -> Generator[bytes]:
        """Yield the entries of a range with tests. SQLite skips those that lack an equal value."""
        parts = [test.part for test in wanted.tests if test.part]
        searches = "".join(" AND instr(entry, ?)" for _ in parts)
        direction = "DESC" if backwards else ""
        sql = f"SELECT entry FROM {source}{searches} ORDER BY entry {direction}"
        with closing(self.file.run(sql, (wanted.low, wanted.high, *parts))) as found:
            yield from wanted.passing(map(itemgetter(0), found))


class IndexTables:
    """The `IndexStorage` of a file. `tables` has the number of each index, and `next_keys` the
    key at which its build continues, or None.

    Except for those of `IndexStorage`, `locked`, `change`, `build_step` and `reading`, methods need
    the lock and raise apsw.Error.
    """

    def __init__(
        self, connection: apsw.Connection, lock: threading.Lock, file: IndexedFile
    ) -> None:
        self._connection, self._lock, self._file = connection, lock, file
        self.long_write = file.long_write
        self.run: Callable[..., Any] = connection.execute
        self.tables: dict[SqlIndex, int] = {}
        self.next_keys: dict[SqlIndex, str | None] = {}
        self.built_entries = 0
        self._reasons: dict[str, BuildReason] = {}
        self.snapshots = IndexSnapshots(connection, self._reasons)
        self._saving = 0
        """The number of calls of `save` that have begun and not ended."""
        self._batches: dict[SqlIndex, IndexBatch] = {}
        self._step_entries = limits.INDEX_STEP_ENTRIES
        self._invalid: set[int] = set()
        self._damaged: set[SqlIndex] = set()
        if connection.table_exists("main", "soma_indexes"):
            listed: list[Any] = self.run("SELECT * FROM soma_indexes ORDER BY id").fetchall()
            for row in listed:
                if not self.snapshots.load(*row):
                    self._load(*row)
            self._open_catalog()

    def _open_catalog(self) -> None:
        """Start to suppress the triggers, except those of indexes that nothing maintains."""
        self.run(CATALOG)
        self.run(_MAINTENANCE.format(invalid=", ".join(map(str, self._invalid))))

    def _load(self, number: int, text: str, rows: str, states: str, format: str, key: Any) -> None:
        # A table that was recreated has lost its triggers.
        triggers = len(triggers_of(self._connection, number))
        is_intact = triggers == 1 + len(EVENTS) * (1 + bool(states))
        if is_intact and str(format).startswith(_ANY_UNICODE):
            with suppress(ValueError):  # its expression has another revision
                index = SqlIndex(self, index_of(text), rows, states)
                if format in (_FORMAT, _COMPUTED_FORMAT) or not index.index.uses_unicode:
                    self.tables[index], self.next_keys[index] = number, key
                    return
        is_written = not (is_intact and format)
        self._reasons[rows] = BuildReason.FOREIGN_WRITE if is_written else BuildReason.OTHER_RULES
        self._invalid.add(number)

    def index(self, index: Index, rows: SqlRows, states: SqlRows | None) -> SqlIndex:
        return SqlIndex(self, index, rows.name, "" if states is None else states.name)

    def build_reason(self, rows: SqlRows | None) -> str:
        return self._reasons.pop("" if rows is None else rows.name, BuildReason.NEW)

    @contextmanager
    def locked(self) -> Iterator[None]:
        lock = self._file.lock_for_read(is_overlaid=False)
        try:
            yield
        finally:
            lock.release()

    @contextmanager
    def reading(self, index: SqlIndex) -> Iterator[str]:
        """Hold the lock, and yield the SQL for a range of an index. Raises IndexUnusable."""
        lock = self._file.lock_for_read(is_overlaid=True)
        try:
            if not index.complete:
                raise IndexUnusable
            yield f"soma_index_{self.tables[index]} WHERE entry >= ? AND entry < ?"
        except apsw.Error as error:
            self._damaged.add(index)
            raise IndexUnusable from error
        finally:
            lock.release()

    def row(self, table: str, key: Key) -> TableEntry | None:
        found = self.run(f'SELECT * FROM "{table}" WHERE key = ?', (key,)).fetchall()
        return _decoded(found[0] if found else None)

    def update(self, changes: StoredRows, sql: Mapping[str, str]) -> None:
        """Change the entries of the rows that the current transaction is about to write."""
        written: dict[str, dict[Key, Any]] = {}
        for (name, key), row in changes.items():
            written.setdefault(sql.get(name, name), {})[key] = row

        @cache
        def old(table: str, key: Key) -> TableEntry | None:
            self.long_write.pause()
            return self.row(table, key)

        @cache
        def new(table: str, key: Key) -> TableEntry | None:
            rows = written.get(table, {})
            return _decoded(rows[key]) if key in rows else old(table, key)

        for index in self.tables:
            rows, is_unaffected = index.rows, index.index.is_unaffected
            try:
                done = self._delete_unread(index, written.get(rows, {}), old)
                keys = {
                    key
                    for key in filterfalse(done.__contains__, written.get(rows, ()))
                    if not is_unaffected(old(rows, key), new(rows, key))
                }
                keys.update(filterfalse(done.__contains__, written.get(index.states, ())))
                self._replace_entries(index, keys, old, new)
            except apsw.CorruptError:
                self._damaged.add(index)
                raise

    def _replace_entries(self, index: SqlIndex, keys: set[Key], old: RowOf, new: RowOf) -> None:
        before: set[bytes] = set()
        after: set[bytes] = set()
        for part in self.long_write.steps(keys):
            before.update(*(index.entries_of(key, old) for key in part))
            after.update(*(index.entries_of(key, new) for key in part))
        number = self.tables[index]
        self._write(f"DELETE FROM soma_index_{number} WHERE entry = ?", before - after)
        self._insert(number, after - before)
        if index in self._batches:
            removed = list(filter(self._batches[index].covers, before - after))
            self._write(f"INSERT OR IGNORE INTO soma_removed VALUES ({number}, ?)", removed)

    def _delete_unread(self, index: SqlIndex, written: Mapping[Key, Any], old: RowOf) -> Set[Key]:
        """Delete the entries of many deleted rows where that needs no row. Return their keys."""
        if len(written) <= limits.ROWS_PER_PAGE:
            return frozenset()
        deleted = {key for key, row in written.items() if row is None}
        table = f"soma_index_{self.tables[index]}"
        deletion, remaining = IndexDeletion(self._connection, table, self.long_write), set(deleted)
        if index.complete and index.index.has_one_entry:
            deletion.by_runs(remaining, partial(index.entries_of, row=old))
        if remaining and self._has_at_most(index.rows, len(remaining) * _FILTER_SPEEDUP):
            self._batches.pop(index, None)  # a build reads the rows of that batch again
            deletion.by_filter(remaining)
            return deleted
        return deleted - remaining

    def _has_at_most(self, table: str, rows: int) -> bool:
        """Return False also if the table's rows are not counted."""
        if not self._connection.table_exists("main", "soma_counts"):
            return False
        sql = "SELECT 1 FROM soma_counts WHERE tbl = ? AND visible <= ?"
        return bool(self.run(sql, (table, rows)).fetchall())

    @contextmanager
    def without_triggers(self) -> Iterator[None]:
        """Spare a long write the triggers that are suppressed anyway, but run for each row.

        If the block fails, the rollback restores them.
        """
        triggers = {*triggers_of(self._connection, number) for number in self.tables.values()}
        listed = self.run("SELECT name, sql FROM sqlite_master WHERE type = 'trigger'")
        definitions = {name: sql for name, sql in listed if name in triggers}
        for name in definitions:
            self.run(f'DROP TRIGGER "{name}"')
        yield
        for sql in definitions.values():
            self.run(sql)

    def _write(self, sql: str, entries: Collection[bytes]) -> None:
        for part in self.long_write.steps(sorted(entries)):
            self._connection.executemany(sql, zip(part))

    def _insert(self, number: int, entries: Collection[bytes]) -> None:
        self._write(f"INSERT OR IGNORE INTO soma_index_{number} VALUES (?)", entries)

    # --- building and dropping --------------------------------------------------------------------

    def change(self, action: Callable[[], object]) -> bool:
        """Run `action` with the lock. Return False if the file takes no write."""
        if self._file.condition.doubt or self._file.condition.full:
            return False
        try:
            with self.locked():
                action()
        except apsw.Error, UnicodeDecodeError:  # the next commit or scan reports it
            return False
        return True

    def build_step(self, index: SqlIndex) -> bool:
        """Take the next step of a build, and return whether it succeeded."""
        succeeded = self.change(lambda: self._read_rows(index))
        if succeeded and (batch := self._batches.get(index)) is not None:
            if not batch.is_closed:
                self._compute_entries(index.index, batch)
            if batch.is_closed:
                succeeded = self.change(lambda: self._write_entries(index))
                self._resize_steps(succeeded)
        return succeeded

    def _resize_steps(self, has_written: bool) -> None:
        budget = self._step_entries
        budget = budget + budget // 4 + 1 if has_written else max(1, budget // 2)
        self._step_entries = min(budget, limits.INDEX_STEP_ENTRIES)

    def _read_rows(self, index: SqlIndex) -> None:
        """Give the batch its next page of rows, after creating the index if it is new."""
        if index not in self.tables:
            with self._connection:
                number = self._create(index)
            self.tables[index], self.next_keys[index] = number, ""
        batch = self._batches.setdefault(index, IndexBatch(self.next_keys[index] or ""))
        if batch.is_closed or batch.waiting:
            return
        sql = f'SELECT * FROM "{index.rows}" WHERE key >= ? ORDER BY key'
        page: list[tuple[Any, TableEntry | None]] = []
        size, next_key = 0, None
        with closing(self.run(sql, (batch.next_key,))) as rows:
            for row in rows:
                if len(page) == limits.ROWS_PER_PAGE or size > limits.PAGE_BYTES:
                    next_key = row[0]
                    break
                page.append((row, self.row(index.states, row[0]) if index.states else None))
                size += len(row[1])
        batch.waiting += page
        batch.next_key = next_key

    def _compute_entries(self, index: Index, batch: IndexBatch) -> None:
        """Add the entries of some waiting rows. This needs no lock, so commits continue."""
        entries: list[bytes] = []
        count = 0
        for row, state in batch.waiting:
            if len(entries) >= self._step_entries:
                break
            entries += index.entries(row[0], _decoded(row), state)
            count += 1
        batch.add(entries)
        del batch.waiting[:count]
        self.built_entries += len(entries)
        is_full = batch.size >= limits.INDEX_SORT_BYTES
        if not batch.waiting and (is_full or batch.next_key is None):
            batch.close()

    def _write_entries(self, index: SqlIndex) -> None:
        """Write the next entries of a batch, except for those that commits have removed."""
        batch = self._batches.pop(index, None)  # After a failure, it is collected again.
        if batch is None:  # A commit has dropped the index.
            return
        entries = batch.take(self._step_entries)
        number = self.tables[index]
        with self._connection:
            if entries:  # A commit that brings a removed entry back writes it itself.
                removed = set(self.run(_REMOVED, (number, entries[0], entries[-1])))
                self._insert(number, [entry for entry in entries if (entry,) not in removed])
            if batch.is_drained:
                self.run(_ADVANCE, (batch.next_key, number))
                self.run("DELETE FROM soma_removed WHERE id = ?", (number,))
        if batch.is_drained:
            self.next_keys[index] = batch.next_key
        else:
            self._batches[index] = batch

    def _create(self, index: SqlIndex) -> int:
        self._open_catalog()
        version = _COMPUTED_FORMAT if index.index.is_computed else _FORMAT
        number = register(self._connection, index.index.text, index.rows, index.states, version)
        name = f"soma_index_{number}"
        self.run(f"""
            CREATE TABLE {name}(entry BLOB PRIMARY KEY) WITHOUT ROWID;
            CREATE TRIGGER {name}_emptied AFTER UPDATE OF format ON soma_indexes
                WHEN NEW.id = {number} BEGIN DELETE FROM {name}; END""")
        for table, event in product(filter(None, (index.rows, index.states)), EVENTS):
            self.run(f"""
                CREATE TRIGGER "{name}_{event}_{table}" AFTER {event} ON "{table}" BEGIN
                    UPDATE soma_indexes SET format = '' WHERE id = {number} AND format <> '';
                END""")
        return number

    def keep_only(self, used: Collection[object], saved: Collection[Any] = ()) -> None:
        unused = [one for one in list(self.tables) if one not in used or one in self._damaged]
        if unused or self._invalid:
            self.change(lambda: self._drop(unused))
        unneeded = self.snapshots.unneeded([index.snapshot_key for index in saved])
        if unneeded and not self._saving:
            self.change(lambda: self.snapshots.drop(unneeded))

    def drop_for(self, names: set[str]) -> None:
        """Drop the indexes of SQL tables that are about to be replaced."""
        self._drop([one for one in self.tables if names & {one.rows, one.states}])
        self.snapshots.drop_for(names)

    def drop_damaged(self) -> bool:
        """Drop the corrupt indexes, or else all change logs, and return whether there were any."""
        damaged, logs = list(self._damaged), list(self.snapshots.logs)
        self._drop(damaged)
        if not damaged:
            self.snapshots.drop(logs)
        return bool(damaged or logs)

    def _drop(self, indexes: Collection[SqlIndex]) -> None:
        for index in indexes:
            self._batches.pop(index, None)
            if index in self.tables:
                remove(self._connection, self.tables[index])
                del self.tables[index], self.next_keys[index]
            if index in self._damaged:
                self._damaged.remove(index)
                self._reasons[index.rows] = BuildReason.DAMAGED
        for number in list(self._invalid):
            remove(self._connection, number)
            self._invalid.remove(number)

    # --- snapshots --------------------------------------------------------------------------------

    def are_snapshots_due(self, indexes: Collection[SqlIndex], tolerated_rows: int) -> bool:
        """Return False during a write, which could stall the node."""
        if not self._lock.acquire(blocking=False):
            return False
        try:
            changed = self.snapshots.changed_rows([index.snapshot_key for index in indexes])
        except apsw.Error:  # a log is damaged
            return True
        finally:
            self._lock.release()
        return changed is None or changed > tolerated_rows

    def save(self, indexes: Mapping[SqlIndex, Callable[[], SavedEntries | None]]) -> Iterator[bool]:
        """If the file takes no write, the older snapshots stay."""
        condition, steps = self._file.condition, self._saving_steps(indexes)
        self._saving += 1
        try:
            while not (condition.doubt or condition.full):
                if self._lock.acquire(True, limits.READ_WAIT_SECONDS):
                    try:
                        if not next(steps, False):
                            return
                    finally:
                        self._lock.release()
                yield True
        except apsw.Error:  # the next commit reports it
            return
        finally:
            self._saving -= 1

    def _saving_steps(
        self, indexes: Mapping[SqlIndex, Callable[[], SavedEntries | None]]
    ) -> Iterator[bool]:
        # One log serves all indexes of a table, since each log costs every write a trigger.
        log_of = cache(self.snapshots.create_log)
        for index, current_entries in indexes.items():
            if (current := current_entries()) is not None:
                yield from self.snapshots.write(index.index, log_of(index.snapshot_key[1]), current)


def _decoded(row: tuple[Any, ...] | None) -> TableEntry | None:
    if row is None:
        return None
    with suppress(SomaError):
        if row[2] != SEALED:
            return TableEntry(decode(row[2], row[1]), row[3])
    return _UNREADABLE
