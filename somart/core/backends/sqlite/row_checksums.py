"""Checksums that show whether stored rows were changed, deleted or added outside of Soma.

A protected SQL table `T` has a companion `soma_sums_T(key, checksum, expires)`, written in the same
transaction. It has the columns that reads filter on, so one WHERE clause selects the same keys from
both. `soma_checked(tbl, complete)` lists the protected tables. A table that had rows before it was
protected is incomplete until the scrub has filled in their checksums.

Older versions write the file without maintaining any of this. `soma_meta.checksummed` is the number
of the last start that did; if there was another start since, all checksums are dropped.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import lru_cache
from typing import Any, NamedTuple
from zlib import crc32

from msgspec.msgpack import Encoder
lazy import apsw

lazy from ..tables.sqlite_connection import delete_keys

Rows = Sequence[Sequence[Any]]
"""Stored rows that begin with key, value, type, written and expires."""

CHANGED = "a row does not match its checksum"
ADDED_OR_MISSING = "a row is missing, or was not written by Soma"

_encode = Encoder().encode


def companion(name: str) -> str:
    """Return the name of the SQL table with the checksums of another one."""
    return f"soma_sums_{name}"


class CheckedSelect(NamedTuple):
    """A SELECT on the SQL table `name`, and the one for the checksums of the same rows."""

    name: str
    rows: str
    checksums: str


@lru_cache(maxsize=1_024)
def query(name: str, source: str, keys_only: bool = False) -> CheckedSelect:
    """Return the query for what follows FROM in `source`, where `{}` stands for the table."""
    columns = "key, NULL" if keys_only else "key, value, type, written, expires"
    table, sums = source.format(f'"{name}"'), source.format(f'"{companion(name)}"')
    return CheckedSelect(
        name, f"SELECT {columns} FROM {table}", f"SELECT key, checksum FROM {sums}"
    )


def checksums(rows: Rows) -> Iterator[int]:
    """Return the checksum of each row. Keys count as strings, as SQLite may convert them."""
    if not rows:
        return iter(())
    keys, values, tags, written, expires, *_ = zip(*rows, strict=True)
    fields = zip(map(str, keys), values, tags, written, expires, strict=True)
    return map(crc32, map(_encode, fields))


def checksum(key: Any, value: Any, tag: str, written: int, expires: int) -> int:
    """Return what `checksums` gives for a single row."""
    return crc32(_encode((str(key), value, tag, written, expires)))


def _mismatch(rows: Rows, stored: Rows, complete: bool) -> str:
    """Return how rows differ from the pairs of key and checksum that the same clause has selected,
    or an empty string. Of rows that have only two columns, only the keys are compared."""
    expected: dict[Any, int] = {row[0]: row[1] for row in stored}
    keys = [row[0] for row in rows]
    whole = bool(rows) and len(rows[0]) > 2
    found = dict(zip(keys, checksums(rows) if whole else map(expected.get, keys), strict=True))
    if found == expected:
        return ""
    if any(expected.get(key, value) != value for key, value in found.items()):
        return CHANGED
    return ADDED_OR_MISSING if complete else ""


@lru_cache(maxsize=1_024)
def _upsert_sql(name: str) -> str:
    return (
        f'INSERT INTO "{companion(name)}" VALUES (?, ?, ?) ON CONFLICT(key) DO UPDATE SET '
        "checksum = excluded.checksum, expires = excluded.expires"
    )


class RowChecksums:
    """The checksums in one file. The caller holds the lock, and makes changes within a
    transaction and `undone_on_error`. Methods raise apsw.Error."""

    def __init__(self, connection: apsw.Connection) -> None:
        self._connection = connection
        self._cursor = connection.cursor()
        self.complete: dict[str, bool] = {}
        """By protected SQL table, whether every row has a checksum."""

    @contextmanager
    def undone_on_error(self) -> Iterator[None]:
        """Restore `complete` if the transaction inside this block fails."""
        before = self.complete
        try:
            yield
        except BaseException:
            self.complete = before
            raise

    def open(self, opens: int) -> None:
        """Take over the checksums that are still valid at the start with this number."""
        run = self._connection.execute
        last = run("SELECT value FROM soma_meta WHERE key = 'checksummed'").fetchall()
        if not last:
            return
        listed = run("SELECT tbl, complete FROM soma_checked").fetchall()
        self.complete = {str(name): bool(complete) for name, complete in listed}
        if last[0][0] != opens - 1:
            for name in list(self.complete):
                self.drop(name)
        run("UPDATE soma_meta SET value = ? WHERE key = 'checksummed'", (opens,))

    def protect(self, name: str) -> None:
        """Keep checksums for an SQL table from now on."""
        run = self._connection.execute
        run("CREATE TABLE IF NOT EXISTS soma_checked(tbl TEXT PRIMARY KEY, complete NOT NULL)")
        run(
            "INSERT OR REPLACE INTO soma_meta "
            "SELECT 'checksummed', value FROM soma_meta WHERE key = 'opens'"
        )
        self.drop(name)
        ((key,),) = run("SELECT type FROM pragma_table_info(?) WHERE name = 'key'", (name,))
        run(
            f'CREATE TABLE "{companion(name)}"(key {key!s} PRIMARY KEY, '
            "checksum INTEGER NOT NULL, expires INTEGER NOT NULL) WITHOUT ROWID"
        )
        empty = not run(f'SELECT 1 FROM "{name}" LIMIT 1').fetchall()
        run("INSERT INTO soma_checked VALUES (?, ?)", (name, empty))
        self.complete = {**self.complete, name: empty}

    def drop(self, name: str) -> None:
        """Keep no more checksums for an SQL table."""
        self._connection.execute(f'DROP TABLE IF EXISTS "{companion(name)}"')
        if name in self.complete:
            self._connection.execute("DELETE FROM soma_checked WHERE tbl = ?", (name,))
            self.complete = {one: done for one, done in self.complete.items() if one != name}

    def mark_complete(self, name: str) -> None:
        """Record that every row of an SQL table has a checksum."""
        self._connection.execute("UPDATE soma_checked SET complete = 1 WHERE tbl = ?", (name,))
        self.complete = {**self.complete, name: True}

    def mismatch(self, select: CheckedSelect, args: Sequence[Any], rows: Rows) -> str:
        """Return what is wrong with the rows that a query has given, or an empty string."""
        complete = self.complete.get(select.name)
        if complete is None:
            return ""
        return _mismatch(rows, self._cursor.execute(select.checksums, args).fetchall(), complete)

    def put(self, name: str, rows: Rows) -> None:
        """Store the checksums of rows that are written to an SQL table, if it is protected."""
        if name in self.complete:
            sums = [(row[0], checksum(*row[:5]), row[4]) for row in rows]
            self._cursor.executemany(_upsert_sql(name), sums)

    def delete(self, name: str, keys: Sequence[Any]) -> None:
        """Delete the checksums of rows that are deleted from an SQL table, if it is protected."""
        if name in self.complete:
            delete_keys(self._cursor, companion(name), keys)
