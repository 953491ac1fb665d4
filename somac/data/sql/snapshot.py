"""Opens a read-only snapshot of an SQLite file or a PostgreSQL database."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import apsw

from somart.core.errors import SomaError

from .catalog import Database, assign_names
from .postgres_source import SETTINGS, PostgresSource
from .sqlite_source import SqliteSource

_SQLITE_HEADER = b"SQLite format 3\0"


def is_postgres(source: str) -> bool:
    return source.startswith(("postgres://", "postgresql://"))


def is_sqlite(path: Path) -> bool:
    if not path.is_file():  # reading would consume a pipe
        return False
    with path.open("rb") as file:
        return file.read(len(_SQLITE_HEADER)) == _SQLITE_HEADER


@contextmanager
def open_snapshot(source: str) -> Iterator[Database]:
    """Open a file or URL. The database's errors become SomaError."""
    with _postgres(source) if is_postgres(source) else _sqlite(source) as database:
        assign_names(list(database.tables.values()))
        yield database


@contextmanager
def _sqlite(path: str) -> Iterator[Database]:
    if not is_sqlite(Path(path)):
        raise SomaError("the source is neither an SQLite file nor a postgresql:// URL")
    try:
        with closing(apsw.Connection(path, apsw.SQLITE_OPEN_READONLY)) as connection:
            connection.execute("begin")
            yield SqliteSource(connection)
    except apsw.Error as error:
        raise SomaError(f"{path}: {error}") from None


@contextmanager
def _postgres(url: str) -> Iterator[Database]:
    from somart.postgres.database_checks import require_driver

    require_driver()
    from somart.core.node.database_url import DatabaseUrl
    from somart.postgres.store.connection import connect

    with connect(DatabaseUrl.of(url)) as connection, connection.transaction():
        connection.execute(SETTINGS.encode())
        yield PostgresSource(connection)
