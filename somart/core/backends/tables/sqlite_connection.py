"""SQLite connections for the data and for indexes.

This module is imported with the first connection, since a program that stores nothing needs no SQL.
"""

from collections.abc import Sequence
from typing import Any

import apsw

from ...base import limits


def connect(name: str) -> apsw.Connection:
    """Open a connection whose statements are planned only once. Raises apsw.Error.

    By default SQLite inspects bound values, such as that of a LIMIT, and replans on each execution,
    which takes several times as long as finding a row.
    """
    connection = apsw.Connection(name, statementcachesize=limits.PREPARED_STATEMENTS)
    connection.config(apsw.SQLITE_DBCONFIG_ENABLE_QPSG, 1)
    connection.execute("PRAGMA fullfsync = ON")  # a plain fsync is not durable on macOS
    return connection


def rewrite_file(connection: apsw.Connection) -> None:
    """Leave only live rows in a file, and empty its WAL. Raises apsw.Error."""
    connection.execute("VACUUM")
    connection.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()


def delete_keys(cursor: apsw.Cursor, table: str, keys: Sequence[Any]) -> None:
    """Delete the rows with some keys from an SQL table. Raises apsw.Error."""
    # Each statement gives up the GIL, for which a thread may then wait milliseconds.
    if len(keys) == limits.WRITE_STEP_ROWS:
        marks = ", ".join("?" * len(keys))
        cursor.execute(f'DELETE FROM "{table}" WHERE key IN ({marks})', keys)
    else:
        cursor.executemany(f'DELETE FROM "{table}" WHERE key = ?', zip(keys))
