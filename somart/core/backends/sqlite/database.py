"""The SQLite file of a data directory: named tables, batched changes, one owner at a time.

In schema version 1, `soma_meta(key, value)` holds metadata, and `soma_tables(name, tbl)` maps each
Soma table (`Cell.slot`, `Parent.Child.slot#log`) to its own SQL table. The mapping prevents
collisions between `A_b`.`c` and `A`.`b_c`, or between names that differ only in case. Each SQL
table has the columns `(key PRIMARY KEY, value, type, written, expires)`. On a cluster node, the
program's tables also have checksums (`row_checksums.py`). Indexes are here too
(`index_catalog.py`).
"""

import re
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import nullcontext, suppress
from functools import lru_cache, partial
from itertools import chain, repeat
from pathlib import Path
from typing import Any, Literal, Protocol

import apsw

from ...base import limits
from ...base.atomic_files import make_folder, make_private, private_opener
from ...errors import UNKNOWN, SomaError
from ...model.slot_properties import PLAIN
from ...storage.rows import Key, TableEntry
from ...storage.value_codec import decode, decode_batch, decode_tagged, encode_stored, tagged
from ..tables.durable_table import StoredTable
from ..tables.sqlite_connection import connect, delete_keys, rewrite_file
from ..tables.table import StoredRows, Table
from . import staging_tables
from .disk_health import REMEDY, StorageHealth, damaged_error, storage_error
from .encryption import SEALED, Cipher, check_key, load_key
from .long_write import LongWrite
from .member_directory import reject_etcd_member, reject_strong_member, reject_unapplied_log
from .row_checksums import (
    ADDED_OR_MISSING,
    CHANGED,
    CheckedSelect,
    RowChecksums,
    checksums,
    companion,
    query,
)
lazy from ..tables.disk_table import RowStore
lazy from ..tables.indexes import IndexStorage
lazy from .index_tables import IndexTables
lazy from .table_rows import SqlRows, row_count_script

Row = tuple[Any, ...] | None
Changes = StoredRows
_PartsOfTables = Callable[[dict[str, list[Any]]], Iterable[tuple[str, Sequence[Any]]]]

Role = Literal["standalone", "member", "tool"]
"""The kind of process that opens a file: standalone, a cluster node, or a tool such as restore."""

DATABASE = "soma.db"
RESTORING = "soma.restoring"
"""The subdirectory of a data directory in which a restore builds its database."""

_INDEX_FILES_OF_0_2 = "soma.index-*"
"""Soma 0.2 kept its indexes in these files, which nothing reads."""

BEGAN_EMPTY = "began empty"
"""The key in `soma_meta` of a file that a node has created, and not a restore or an old release."""

_VERSION = "1"


def _guarded[T](action: Callable[[], T], doing: str) -> T:
    try:
        return action()
    except (OSError, apsw.Error) as error:
        raise _failure(doing, error) from error


def _failure(doing: str, error: Exception) -> SomaError:
    return storage_error(f"{doing}: {getattr(error, 'strerror', None) or error}")


@lru_cache(maxsize=1_024)
def _upsert_sql(table: str) -> str:
    """Return the upsert statement for a table. Reusing one string speeds up apsw's cache lookup."""
    return (
        f'INSERT INTO "{table}" VALUES (?, ?, ?, ?, ?) ON CONFLICT(key) DO UPDATE SET '
        "value = excluded.value, type = excluded.type, written = excluded.written, "
        "expires = excluded.expires"
    )


def _error_code(error: apsw.Error) -> int:
    return getattr(error, "extendedresult", 0)  # errors raised in Python have no code


def _noop() -> None:
    return


class _CommitOutcomeUnknown(Exception):
    """A COMMIT failed, and may or may not have taken effect when the file is next opened."""


class Storage(Protocol):
    """The engine's interface to a database, implemented by `Database` and by the simulator."""

    path: Path
    opens: int
    condition: StorageHealth
    on_wait: Callable[[], None]

    def prepare(self, tables: Iterable[Table]) -> None: ...

    def has_integer_keys(self, table: Table) -> bool: ...

    def rows(self, table: Table) -> list[tuple[Any, ...]]: ...

    def count(self, name: str, now: int) -> int: ...

    def table_names(self) -> list[str]: ...

    def has_encrypted_rows(self, table: Table) -> bool: ...

    def stored_page(self, table: Table, after: Key | None, most: int) -> list[Any]: ...

    def rewrite(self, table: Table, rows: Iterable[Row]) -> None: ...

    def load(self, table: Table) -> Iterator[tuple[Key, TableEntry]]: ...

    def rows_of(self, table: Table, successor: bool = False) -> RowStore | None: ...

    def row(self, table: Table, key: Key, entry: TableEntry) -> Row: ...

    def write(self, changes: Changes) -> None: ...

    def index_storage(self) -> IndexStorage: ...

    def recover(self) -> None: ...

    def purge_replaced_rows(self) -> bool: ...

    def scrub(self, table: Table, after: Key | None, most: int) -> list[Any] | None: ...

    def proof(self) -> bytes | None: ...

    def cipher(self) -> Cipher | None: ...

    def close(self) -> None: ...


DatabaseFactory = Callable[[Path, Path | None], Storage]
"""Opens a database, given a data directory and a key file."""


class Database:
    """An open data directory. Raises SomaError if another process is using it."""

    def __init__(self, folder: Path, key_file: Path | None = None, role: Role = "tool") -> None:
        self._role = role
        self.path = folder / DATABASE
        self.condition = StorageHealth()
        self._key_file = key_file or folder / "soma.key"
        self._own_key = key_file is None
        self._cipher: Cipher | None = None
        self._lock = threading.Lock()
        self.on_wait: Callable[[], None] = _noop
        """Called repeatedly while a read waits for a write, so that peers still get heartbeats."""
        self.opens = 0
        """The number of times that the file has been opened, including this one."""
        self._sql: dict[str, str] = {}
        self._recorded = False
        """Whether this start has been recorded in the file."""
        self._owed: dict[str, Table] = {}
        """The tables that could not be created yet, because the disk was full."""
        self._unprotected: list[str] = []
        """The tables whose checksums could not be set up yet, for the same reason."""
        _guarded(lambda: self._create_file(folder), f"cannot create '{folder}'")
        self._connection = _guarded(lambda: connect(str(self.path)), f"cannot open '{self.path}'")
        self._cursor = self._connection.cursor()
        """A cursor for the lock holder. A new one per statement would add 20% to a short one."""
        self._checksums = RowChecksums(self._connection)
        self.long_write = LongWrite(self._connection, self._lock)
        self._indexes: IndexTables | None = None
        try:
            self._acquire_lock()
        except BaseException:
            self._connection.close()
            raise
        for path in folder.glob(_INDEX_FILES_OF_0_2):
            with suppress(OSError):
                path.unlink()

    def _create_file(self, folder: Path) -> None:
        make_folder(folder)
        if self.path.exists():
            return
        if (folder / RESTORING).exists():
            raise storage_error(
                f"'{folder}' contains an incomplete restore: run `soma restore FILE --data "
                f"{folder}` again"
            )
        open(self.path, "ab", opener=private_opener).close()  # the WAL inherits these permissions

    def _acquire_lock(self) -> None:
        """Take the exclusive lock by reading, which also works on a full disk."""
        self._connection.set_busy_timeout(limits.LOCK_WAIT_MS)
        try:
            for pragma in ("locking_mode=EXCLUSIVE", "journal_mode=WAL", "synchronous=FULL"):
                self._connection.execute(f"PRAGMA {pragma}")
            self._connection.execute(f"PRAGMA cache_size = -{limits.DATABASE_CACHE_KIB}")
            known = self._connection.execute("SELECT 1 FROM sqlite_master").fetchall()
            if known and self._role != "tool":
                reject_etcd_member(self._connection, self.path.parent)
            if known and self._role == "standalone":
                reject_strong_member(self._connection, self.path.parent)
                reject_unapplied_log(self._connection, self.path.parent)
            try:
                self._run_deferred_setup()
            except apsw.FullError as error:
                if not known:
                    raise
                self._read_catalogue()
                self.condition.full = str(error)
        except (apsw.BusyError, apsw.LockedError) as error:
            raise storage_error(
                f"the data directory '{self.path.parent}' is in use by another process"
            ) from error
        except apsw.CorruptError as error:
            raise storage_error(f"'{self.path}' is damaged ({error}): {REMEDY}") from error
        except apsw.Error as error:
            raise storage_error(f"cannot use '{self.path}': {error}") from error

    def _record_start(self) -> None:
        run = self._connection.execute
        run("CREATE TABLE IF NOT EXISTS soma_meta(key TEXT PRIMARY KEY, value NOT NULL)")
        run("CREATE TABLE IF NOT EXISTS soma_tables(name TEXT PRIMARY KEY, tbl TEXT NOT NULL)")
        run("INSERT OR IGNORE INTO soma_meta VALUES ('schema', ?)", (_VERSION,))
        run("INSERT OR REPLACE INTO soma_meta VALUES ('opened', strftime('%s', 'now'))")
        run("INSERT OR IGNORE INTO soma_meta VALUES ('opens', 0)")
        run("UPDATE soma_meta SET value = value + 1 WHERE key = 'opens'")
        staging_tables.retire_staging_tables(run)
        self._read_catalogue()
        if not self._sql and self._role != "tool":
            run("INSERT OR IGNORE INTO soma_meta VALUES (?, 1)", (BEGAN_EMPTY,))
        self._checksums.open(self.opens)

    def _read_catalogue(self) -> None:
        self.opens = int(self.meta("opens"))
        found = self.meta("schema")
        if found != _VERSION:
            raise storage_error(
                f"'{self.path}' has schema {found}, but this version reads schema {_VERSION}"
            )
        self._sql.update(self._connection.execute("SELECT name, tbl FROM soma_tables"))

    def set_meta(self, key: str, value: str | bytes) -> None:
        """Store a value in `soma_meta`. Raises SomaError."""
        insert = "INSERT OR REPLACE INTO soma_meta VALUES (?, ?)"
        _guarded(
            lambda: self._connection.execute(insert, (key, value)), f"cannot write '{self.path}'"
        )

    def meta(self, key: str) -> Any:
        """Return a value of `soma_meta`, or None."""
        row = self._connection.execute("SELECT value FROM soma_meta WHERE key = ?", (key,))
        return next((value for (value,) in row), None)

    # --- tables ----------------------------------------------------------------------------------

    def prepare(self, tables: Iterable[Table]) -> None:
        """Create the missing tables in one transaction. Raises SomaError for a wrong key."""
        tables = list(tables)
        with self._lock:
            self._owed.update((t.name, t) for t in tables if t.name not in self._sql)
            if self._role == "member":
                self._unprotected += [t.name for t in tables if isinstance(t, StoredTable)]
            try:
                _guarded(self._run_deferred_setup, f"cannot write '{self.path}'")
            except SomaError as error:
                if not isinstance(error.__cause__, apsw.FullError):
                    raise
                self.condition.full = str(error.__cause__)
            sealed = any(table.rules.encrypted for table in tables)
            if sealed and (not self._owed or self.proof() is not None):
                self._unlock(create=True)

    def _run_deferred_setup(self) -> None:
        """Record this start and create the missing tables, unless that is already done.

        A full disk may have prevented it earlier. Raises apsw.Error.
        """
        if self._recorded and not self._owed and not self._unprotected:
            return
        known = dict(self._sql)
        try:
            with self._checksums.undone_on_error(), self._connection:
                if not self._recorded:
                    self._record_start()
                for table in self._owed.values():
                    self._create(table)
                for name in map(self._sql.__getitem__, self._unprotected):
                    if name not in self._checksums.complete:
                        self._checksums.protect(name)
        except BaseException:
            self._sql = known
            raise
        self._recorded, self._owed, self._unprotected = True, {}, []

    def _create(self, table: Table) -> None:
        self._add(self._sql, table.name, table.log and not table.textual)

    def _add(self, sql: dict[str, str], table: str, numbered: bool) -> str:
        stem = re.sub(r"[^A-Za-z0-9_]", "_", table)
        taken = {name.lower() for name in sql.values()}
        name, number = stem, 2
        while name.lower() in taken or name.lower().startswith(("soma_", "sqlite_")):
            name, number = f"t{number}_{stem}", number + 1
        self._connection.execute("INSERT INTO soma_tables VALUES (?, ?)", (table, name))
        self._create_sql(name, numbered)
        sql[table] = name
        return name

    def _add_staging_table(self, sql: dict[str, str], table: str, numbered: bool) -> None:
        """Create a staging table that counts its rows from the start, since it may grow large."""
        name = self._add(sql, table, numbered)
        self._checksums.protect(name)
        self._connection.execute(row_count_script(name, ends=True))
        self._connection.execute(row_count_script(companion(name), ends=False))

    def _create_sql(self, name: str, numbered: bool) -> None:
        key = "INTEGER" if numbered else "TEXT"
        self._connection.execute(
            f'CREATE TABLE "{name}"(key {key} PRIMARY KEY, value NOT NULL, type TEXT NOT NULL, '
            "written INTEGER NOT NULL, expires INTEGER NOT NULL)"
        )

    def has_integer_keys(self, table: Table) -> bool:
        """Return whether a table has integer keys, as the logs of a standalone node do."""
        if table.name not in self._sql:
            return table.log and not table.textual
        columns = self._connection.execute(f'PRAGMA table_info("{self._sql[table.name]}")')
        return any(name == "key" and kind == "INTEGER" for _, name, kind, *_ in columns)

    def rewrite(self, table: Table, rows: Iterable[Row]) -> None:
        """Atomically replace all rows of a table, recreating it with its current key type."""
        name = self._sql[table.name]

        def replace() -> None:
            if self._indexes is not None:
                self._indexes.drop_for({name})
            present = [row for row in rows if row is not None]
            with self._checksums.undone_on_error(), self._connection:
                self._connection.execute(f'DROP TABLE "{name}"')
                self._create_sql(name, table.log and not table.textual)
                if name in self._checksums.complete:
                    self._checksums.protect(name)
                insert = f'INSERT INTO "{name}" VALUES (?, ?, ?, ?, ?)'
                self._connection.executemany(insert, present)
                self._checksums.put(name, present)

        _guarded(replace, f"cannot write '{self.path}'")

    def index_storage(self) -> IndexTables:
        """Return the stored indexes. A write before the first call invalidates those it affects."""
        if self._indexes is None:
            load = partial(IndexTables, self._connection, self._lock, self)
            with self._lock:
                self._indexes = _guarded(load, f"cannot read '{self.path}'")
        return self._indexes

    def drop_indexes(self, tables: Iterable[Table]) -> None:
        """Drop the stored indexes of prepared tables."""
        indexes, names = self.index_storage(), {self._sql[table.name] for table in tables}
        indexes.change(partial(indexes.drop_for, names))

    # --- reading ---------------------------------------------------------------------------------

    def load(self, table: Table) -> Iterator[tuple[Key, TableEntry]]:
        """Lazily yield a table's entries in order of first insertion.

        Raises SomaError if they are corrupt.
        """
        return chain.from_iterable(self._entries(table, page) for page in self._pages(table))

    def _entries(self, table: Table, page: list[Any]) -> Iterable[tuple[Key, TableEntry]]:
        keys, stored, tags, written, expires, _ = zip(*page, strict=True)
        values = self._values(table, keys, tags, stored)
        return zip(keys, map(TableEntry, values, written, expires), strict=True)

    def rows_of(self, table: Table, successor: bool = False) -> RowStore | None:
        """Return row-level access to a prepared table or, with `successor`, to its staging table.

        The result stays valid when the staging table is swapped in. Returns None while the disk has
        no space to create the table.
        """
        name = self._sql.get(table.name + staging_tables.NEXT if successor else table.name)
        if name is None:
            return None
        return SqlRows(table, name, self, self._value, self._values, isinstance(table, StoredTable))

    def _values(
        self, table: Table, keys: Sequence[Key], tags: Sequence[str], stored: Sequence[Any]
    ) -> Sequence[Any]:
        return decode_batch(tags, stored) or list(
            map(self._value, repeat(table), keys, tags, stored)
        )

    def _value(self, table: Table, key: Key, tag: str, value: Any) -> Any:
        try:
            if tag != SEALED:
                return decode(tag, value)
            return self._decrypt(table.name, key, value)
        except SomaError as error:
            damage = self.mark_damaged(table, str(error))
            raise (error if tag == SEALED else damage) from error

    def select(
        self, table: Table, sql: str | CheckedSelect, args: Sequence[Any], is_overlaid: bool = False
    ) -> list[Any]:
        """See `SqlFile.select`."""
        if table.name in self.condition.damaged:
            raise damaged_error(table.name)
        lock = self.lock_for_read(is_overlaid)
        try:
            return self._select(table, sql, args)
        finally:
            lock.release()

    def lock_for_read(self, is_overlaid: bool) -> threading.Lock:
        """Acquire and return the lock for a read. See `SqlFile.select`."""
        while True:
            if is_overlaid:
                if lock := self.long_write.lock_for_read(limits.READ_WAIT_SECONDS):
                    return lock
            elif self._lock.acquire(True, limits.READ_WAIT_SECONDS):
                return self._lock
            self.on_wait()

    def _select(self, table: Table, sql: str | CheckedSelect, args: Sequence[Any]) -> list[Any]:
        try:
            if isinstance(sql, str):
                return self._cursor.execute(sql, args).fetchall()
            rows = self._cursor.execute(sql.rows, args).fetchall()
            why = self._checksums.mismatch(sql, args, rows)
        except (apsw.CorruptError, apsw.NotADBError, apsw.IOError, UnicodeDecodeError) as error:
            raise self.mark_damaged(table, str(error)) from error
        except apsw.Error as error:
            raise storage_error(f"cannot read '{self.path}': {error}") from error
        if why:
            raise self.mark_damaged(table, why)
        return rows

    def has_all_checksums(self, name: str) -> bool | None:
        """See `SqlFile.has_all_checksums`."""
        return self._checksums.complete.get(name)

    def scrub(self, table: Table, after: Key | None, most: int) -> list[Any] | None:
        """Check up to `most` rows after a key, add the checksums that they lack, and return them;
        None if the file is busy or takes no writes. Raises SomaError for damage."""
        if not self._lock.acquire(blocking=False):
            return None
        try:
            name = self._sql.get(table.name, "")
            if name not in self._checksums.complete:
                return []
            where, args = ("", [most]) if after is None else ("WHERE key > ?", [after, most])
            rows = self._select(table, query(name, f"{{}} {where} ORDER BY key LIMIT ?"), args)
            done = self._checksums.complete[name] or self._add_checksums(name, rows, most)
            return rows if done else None
        finally:
            self._lock.release()

    def _add_checksums(self, name: str, rows: list[Any], most: int) -> bool:
        if self.condition.doubt or self.condition.full:
            return False
        with suppress(apsw.Error):  # the next commit reports the disk error
            with self._checksums.undone_on_error(), self._connection:
                self._checksums.put(name, rows)
                if len(rows) < most:
                    self._checksums.mark_complete(name)
            return True
        return False

    def run_script(self, script: str) -> None:
        """Run a script that changes auxiliary objects, such as triggers and row counts."""
        with self._lock:
            _guarded(lambda: self._run_script_atomically(script), f"cannot write '{self.path}'")

    def _run_script_atomically(self, script: str) -> None:
        with self._connection:
            self._connection.execute(script)

    def rows(self, table: Table) -> list[tuple[Any, ...]]:
        """Return the rows of a prepared table in their stored form, in order of first insertion."""
        return [row[:-1] for page in self._pages(table) for row in page]

    def count(self, name: str, now: int) -> int:
        """Return the number of unexpired rows of a table that need not be prepared."""
        if name not in self._sql:
            return 0
        sql = f'SELECT count(*) FROM "{self._sql[name]}" WHERE expires = 0 OR expires > ?'
        return int(self.select(Table(name, PLAIN), sql, (now,))[0][0])

    def table_names(self) -> list[str]:
        """Return the names of all tables in the file, including those of other programs."""
        return list(self._sql)

    def has_encrypted_rows(self, table: Table) -> bool:
        """Return whether any stored row of a table is encrypted. This needs no key."""
        if table.name not in self._sql or self.proof() is None:
            return False
        sql = f'SELECT 1 FROM "{self._sql[table.name]}" WHERE type = ? LIMIT 1'
        return bool(self.select(table, sql, (SEALED,)))

    def stored_page(self, table: Table, after: Key | None, most: int) -> list[Any]:
        """Return the stored form of the rows after a key. The table need not be prepared."""
        name = self._sql[table.name]
        where, args = ("", [most]) if after is None else ("WHERE key > ?", [after, most])
        checked = query(name, f"{{}} {where} ORDER BY key LIMIT ?")
        return self.select(table, checked if self.has_all_checksums(name) else checked.rows, args)

    def _pages(self, table: Table) -> Iterator[list[Any]]:
        name = self._sql.get(table.name)
        if name is None:
            return  # not created yet, because the disk is full
        sql = (
            f'SELECT key, value, type, written, expires, rowid FROM "{name}" WHERE rowid > ? '
            "ORDER BY rowid LIMIT ?"
        )
        last: Any = -(1 << 63)
        checked, count, total = self.has_all_checksums(name), 0, 0
        while page := self.select(table, sql, (last, limits.ROWS_PER_TURN)):
            if checked:
                count, total = count + len(page), total + sum(checksums(page))
            yield page
            if len(page) < limits.ROWS_PER_TURN:
                break
            last = page[-1][-1]
        if checked:
            self._verify_totals(table, name, count, total)

    def _verify_totals(self, table: Table, name: str, count: int, total: int) -> None:
        """One sum for a whole table costs far less than looking up each row's checksum."""
        sums = f'SELECT count(*), coalesce(sum(checksum), 0) FROM "{companion(name)}"'
        (stored,) = self.select(table, sums, ())
        if stored != (count, total):
            raise self.mark_damaged(table, CHANGED if stored[0] == count else ADDED_OR_MISSING)

    def mark_damaged(self, table: Table, why: str) -> SomaError:
        """See `SqlFile.mark_damaged`."""
        self.condition.damaged[table.name] = why
        return damaged_error(table.name)

    # --- rows ------------------------------------------------------------------------------------

    def row(self, table: Table, key: Key, entry: TableEntry) -> Row:
        """Encode an entry as a row. Raises SomaError if the value cannot be stored."""
        tag, value = encode_stored(entry.value, table.rules.binary)
        if table.rules.encrypted:
            plain, associated_data = tagged(tag, value), f"{table.name}\0{key}"
            value, tag = self._unlock(create=True).seal_bytes(plain, associated_data), SEALED
        return (key, value, tag, entry.written, entry.expires)

    def _decrypt(self, name: str, key: Key, value: Any) -> Any:
        return decode_tagged(self._unlock(create=False).open_bytes(value, f"{name}\0{key}"))

    def cipher(self) -> Cipher:
        """Return the cipher of encrypted rows. Raises SomaError if the key cannot be used."""
        with self._lock:  # or the key check would join the writer's transaction, which may fail
            return self._unlock(create=True)

    def _unlock(self, create: bool) -> Cipher:
        if self._cipher is None:
            proof = self.meta("proof")
            key = load_key(self._key_file, create and self._own_key and proof is None)
            if self._own_key:
                with suppress(OSError):  # a manually copied key may be readable by others
                    make_private(self._key_file)
            cipher = Cipher(key)
            if proof is None:
                self.set_key_check(cipher.seal("soma", "proof"))
            else:
                check_key(cipher, proof, self._key_file)
            self._cipher = cipher
        return self._cipher

    def proof(self) -> bytes | None:
        """Return the ciphertext that verifies the encryption key, or None if nothing is
        encrypted."""
        found: bytes | None = self.meta("proof")
        return found

    def set_key_check(self, proof: bytes) -> None:
        """Store the key check, such as that of a backup whose rows are about to be restored."""
        self.set_meta("proof", proof)

    # --- writing ---------------------------------------------------------------------------------

    def write(self, changes: Changes) -> None:
        """Store `changes` durably and atomically.

        Raises SomaError on failure. Its `definite` is False if the changes may appear after a
        restart.
        """
        try:
            with self._lock:
                self._write(changes)
        except (OSError, apsw.Error) as error:
            raise _failure(f"cannot write '{self.path}'", error) from error
        except _CommitOutcomeUnknown as error:
            may = f"cannot write '{self.path}': {error}: the write may have happened"
            raise storage_error(may, UNKNOWN) from error

    def _write(self, changes: Changes) -> None:
        condition = self.condition
        if condition.doubt:
            self._overwrite_failed_commit()
        try:
            if not self._recorded or self._owed:
                self._run_deferred_setup()
            if len(changes) > limits.INLINE_COMMIT_ROWS:
                with self.long_write.running():
                    self._store(changes, self._in_steps)
            else:
                self._store(changes)
        except apsw.FullError as error:
            condition.full = str(error)
            if not self._checkpoint_wal():
                raise
            self._run_deferred_setup()
            self._store(changes)
        except apsw.CorruptError:
            if self._indexes is None or not self._indexes.drop_damaged():
                raise
            self._write(changes)
        if condition.full:
            condition.full = ""

    def _checkpoint_wal(self) -> bool:
        """Checkpoint the WAL so that its space can be reused, and return whether any was freed.

        Even a deletion needs space in the WAL.
        """
        try:
            ((_, records, moved),) = self._connection.execute("PRAGMA wal_checkpoint")
        except apsw.Error:
            return False
        return bool(0 < records == moved)

    def _store(self, changes: Changes, in_parts: _PartsOfTables = dict.items) -> None:
        puts: dict[str, list[Any]] = {}
        deletes: dict[str, list[Any]] = {}
        for (name, key), row in changes.items():
            if row is None:
                deletes.setdefault(name, []).append(key)
            elif name in puts:
                puts[name].append(row)
            else:
                puts[name] = [row]
        steps = puts.pop(staging_tables.STEPS, None)
        cursor, sql, name = self._cursor, self._sql, ""
        sums, protected = self._checksums, self._checksums.complete
        indexes = self._indexes if self._indexes is not None and self._indexes.tables else None
        is_single = puts and len(changes) == 1 and indexes is None
        try:
            if is_single and sql[name := next(iter(puts))] not in protected:
                self._commit(_upsert_sql(sql[name]), puts[name][0])  # a transaction by itself
                return
            cursor.execute("BEGIN IMMEDIATE")
            if steps is not None:
                sql = staging_tables.apply_staging_steps(
                    self._connection.execute, sql, steps, self._add_staging_table
                )
            if indexes is not None:
                indexes.update(changes, sql)
            for name, keys in in_parts(deletes):
                delete_keys(cursor, sql[name], keys)
                sums.delete(sql[name], keys)
            for name, rows in in_parts(puts):
                cursor.executemany(_upsert_sql(sql[name]), rows)
                sums.put(sql[name], rows)
            name = ""
            self._commit()
            self._sql = sql
        except BaseException as error:
            sums.complete = protected
            # The damage may be in a change log. `_write` then tries again without the logs.
            has_logs = self._indexes is not None and self._indexes.snapshots.logs
            if name and isinstance(error, apsw.CorruptError) and not has_logs:
                self.condition.damaged[name] = str(error)
            if self._connection.in_transaction:
                self._connection.execute("ROLLBACK")
            raise

    def _in_steps(self, rows: dict[str, list[Any]]) -> Iterator[tuple[str, Sequence[Any]]]:
        """Do what `rows.items()` does, in the steps of a long write."""
        with self._indexes.without_triggers() if self._indexes and rows else nullcontext():
            for name, table_rows in rows.items():
                for part in self.long_write.steps(table_rows):
                    yield name, part

    def _commit(self, statement: str = "COMMIT", row: Row = None) -> None:
        """Commit, and rule out that a failed commit takes effect later.

        After a failed sync, the commit may be complete in the WAL and would be recovered at the
        next start. Overwriting it prevents that, if the disk accepts the write.
        """
        try:
            self._cursor.execute(statement, row)
        except apsw.Error as error:
            if self._connection.in_transaction:
                self._connection.execute("ROLLBACK")
            if isinstance(error, apsw.FullError) or _error_code(error) == apsw.SQLITE_IOERR_WRITE:
                raise  # the commit record cannot be in the WAL
            self.condition.doubt = str(error)
            try:
                self._overwrite_failed_commit()
            except apsw.Error:
                raise _CommitOutcomeUnknown(str(error)) from error
            raise

    def _overwrite_failed_commit(self) -> None:
        """Overwrite what a failed commit has left in the WAL. Raises apsw.Error."""
        insert = "INSERT OR REPLACE INTO soma_meta VALUES ('ruled out', hex(randomblob(8)))"
        self._connection.execute(insert)
        self.condition.doubt = ""

    def recover(self) -> None:
        """Test whether a failed or full disk accepts writes again."""
        if not (self.condition.doubt or self.condition.full):
            return
        with self._lock, suppress(apsw.Error):
            if self.condition.doubt:
                self._overwrite_failed_commit()
            if self.condition.full:
                self._run_deferred_setup()
                self._overwrite_failed_commit()
                self.condition.full = ""

    def purge_replaced_rows(self) -> bool:
        """Delete a batch of rows from replaced tables, and return whether more may remain."""
        if self.condition.doubt or self.condition.full or not self._lock.acquire(blocking=False):
            return False
        try:
            if self._indexes is not None:
                names = self._sql.items()
                self._indexes.drop_for({t for n, t in names if n.startswith(staging_tables.GONE)})
            with self._checksums.undone_on_error():
                return staging_tables.purge_replaced_rows(
                    self._connection, self._sql, self._checksums
                )
        except apsw.Error:
            return False  # the disk is full or corrupt: retry later
        finally:
            self._lock.release()

    def live_bytes(self) -> int:
        """Return the size of the file without free pages and snapshots. Raises SomaError."""
        sql = "SELECT (page_count - freelist_count) * page_size FROM "
        sql += "pragma_page_count, pragma_freelist_count, pragma_page_size"
        snapshots = self.index_storage().snapshots
        with self._lock:
            return _guarded(
                lambda: int(self._connection.execute(sql).get) - snapshots.size(),
                f"cannot read '{self.path}'",
            )

    def drop_outdated_snapshots(self) -> None:
        """Drop the snapshots of indexes that may show deleted rows. Raises SomaError."""
        snapshots = self.index_storage().snapshots
        with self._lock:
            _guarded(snapshots.drop_outdated, f"cannot write '{self.path}'")

    def vacuum(self) -> None:
        """Rewrite the file with only its live rows. Raises SomaError."""
        with self._lock:
            _guarded(lambda: rewrite_file(self._connection), f"cannot rewrite '{self.path}'")

    def close(self) -> None:
        """Release the directory, ignoring disk errors: all acknowledged commits are in the WAL."""
        with self._lock:
            self._connection.close(True)
