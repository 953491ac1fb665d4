"""Looks into a data directory that no engine has open, without counting as a start."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import apsw

from ...base import limits
from ...errors import STORAGE, SomaError
from .database import BEGAN_EMPTY, DATABASE
from .disk_health import storage_error
from .member_directory import MEMBERS, catalogue, other_members


class DirectoryInUse(SomaError):
    """Another process has locked a data directory."""


def open_exclusively(file: Path) -> apsw.Connection:
    """Open a database for this process alone. Raises apsw.Error.

    For shared access SQLite would create a second file, which fails on a full disk.
    """
    connection = apsw.Connection(str(file))
    connection.execute("PRAGMA locking_mode=EXCLUSIVE")
    if file.with_name(f"{file.name}-wal").exists():
        # Only a start may change the files of a killed process.
        connection.config(apsw.SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1)
    return connection


class ClosedDirectory:
    """The tables of a data directory. `names` are those of Soma, not of SQL."""

    def __init__(self, connection: apsw.Connection) -> None:
        self.connection = connection
        self.names = catalogue(connection)

    @property
    def is_member(self) -> bool:
        """Whether it belongs to a cluster that has other nodes."""
        return bool(other_members(self.connection, self.names))

    @property
    def members(self) -> int:
        """The number of members that its cluster has had, or 0 if it belongs to none."""
        return len(other_members(self.connection, self.names)) + 1 if self.count(MEMBERS) else 0

    @property
    def began_empty(self) -> bool:
        """Whether it was created by a node that stores only rows of their declared types."""
        marks = "SELECT 1 FROM soma_meta WHERE key = ?"
        return bool(self.names and self.connection.execute(marks, (BEGAN_EMPTY,)).fetchall())

    def has_rows(self, table: str) -> bool:
        return self._select(table, 'SELECT 1 FROM "{}" LIMIT 1') is not None

    def count(self, table: str) -> int:
        """Return the number of rows of a table, or 0 if it is missing."""
        return int(self._select(table, 'SELECT count(*) FROM "{}"') or 0)

    def string(self, table: str, key: str) -> str | None:
        """Return the value of a row as it is stored, or None if it is missing."""
        return self._select(table, 'SELECT value FROM "{}" WHERE key = ?', key)

    def _select(self, table: str, sql: str, *args: str) -> str | None:
        if table not in self.names:
            return None
        rows = self.connection.execute(sql.format(self.names[table]), args).fetchall()
        return str(rows[0][0]) if rows else None


@contextmanager
def closed_directory(folder: Path, waits: bool = False) -> Iterator[ClosedDirectory]:
    """Lock a directory that has a database. Raises SomaError if it is in use or unreadable.

    If it `waits`, it gives a process that is stopping the time to release the directory.
    """
    try:
        connection = open_exclusively(folder / DATABASE)
        try:
            if waits:
                connection.set_busy_timeout(limits.LOCK_WAIT_MS)
            yield ClosedDirectory(connection)
        finally:
            connection.close()
    except (apsw.BusyError, apsw.LockedError) as error:
        message = f"storage error: the data directory '{folder}' is in use by another process"
        raise DirectoryInUse(message, STORAGE) from error
    except apsw.Error as error:
        raise storage_error(f"cannot read '{folder / DATABASE}': {error}") from error
