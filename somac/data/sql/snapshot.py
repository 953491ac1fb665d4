"""Opens a read-only snapshot of an SQLite file or a PostgreSQL database."""

import re
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import apsw

from somart.core.errors import SomaError
lazy from somart.core.node.database_url import DatabaseUrl
lazy from somart.postgres.database_checks import require_driver
lazy from somart.postgres.store.connections.connection import connect

from .catalog import Database, Table, assign_names, quoted
from .postgres_source import SETTINGS, PostgresSource
from .sqlite_source import SqliteSource

_SQLITE_HEADER = b"SQLite format 3\0"
_BUSY_SECONDS, _BUSY_PAUSE = 60, 0.05
_LOCK_ATTEMPTS = 5
_LOCKABLE = """select nspname, relname from pg_class c join pg_namespace n on n.oid = relnamespace
    where relkind in ('r', 'p') and has_schema_privilege(n.oid, 'usage')
    and has_table_privilege(c.oid, 'select')"""
_QUOTED = re.compile(r'"((?:[^"]|"")*)"')

TableFilter = Callable[[str], bool]
"""Tells by its `qualified_name` whether a table or a sequence is read."""


def is_postgres(source: str) -> bool:
    return source.startswith(("postgres://", "postgresql://"))


def is_sqlite(path: Path) -> bool:
    if not path.is_file():  # reading would consume a pipe
        return False
    with path.open("rb") as file:
        return file.read(len(_SQLITE_HEADER)) == _SQLITE_HEADER


def qualified_name(table: Table) -> str:
    """Return `orders` in SQLite and `public.orders` in PostgreSQL, whatever other tables exist."""
    return ".".join(part.replace('""', '"') for part in _QUOTED.findall(table.relation))


def connect_sqlite(path: str) -> apsw.Connection:
    """Open a file for reading. A statement waits while another program writes."""

    def wait(attempts: int) -> bool:  # SQLite's own timeout cannot be interrupted
        time.sleep(_BUSY_PAUSE)
        return attempts * _BUSY_PAUSE < _BUSY_SECONDS

    connection = apsw.Connection(path, apsw.SQLITE_OPEN_READONLY)
    connection.set_busy_handler(wait)
    return connection


@contextmanager
def open_snapshot(source: str, is_read: TableFilter = lambda _name: True) -> Iterator[Database]:
    """Open a file or URL. The database's errors become SomaError."""
    with (_postgres if is_postgres(source) else _sqlite)(source, is_read) as database:
        assign_names(list(database.tables.values()))
        yield database


def restricted(database: Database, is_read: TableFilter) -> Database:
    """Remove the tables and sequences that are not read from a catalog, and return it."""
    tables = {name: x for name, x in database.tables.items() if is_read(qualified_name(x))}
    for table in tables.values():
        table.foreign_keys = [key for key in table.foreign_keys if key.table in tables]
    database.tables = tables
    database.counters = [x for x in database.counters if is_read(qualified_name(x))]
    return database


@contextmanager
def _sqlite(path: str, is_read: TableFilter) -> Iterator[Database]:
    if not is_sqlite(Path(path)):
        raise SomaError("the source is neither an SQLite file nor a postgresql:// URL")
    try:
        with closing(connect_sqlite(path)) as connection:
            connection.execute("begin")
            yield restricted(SqliteSource(connection), is_read)
    except apsw.Error as error:
        raise SomaError(f"{path}: {error}") from None


@contextmanager
def _postgres(url: str, is_read: TableFilter) -> Iterator[Database]:
    """Lock the tables before the snapshot, which would see one that is later rewritten as empty.

    Any query takes the snapshot, so an earlier transaction must find out what to lock.
    """
    require_driver()
    with connect(DatabaseUrl.of(url)) as connection:
        locked: list[str] = []
        for _ in range(_LOCK_ATTEMPTS):
            with connection.transaction():
                connection.execute(SETTINGS.encode())
                if locked:
                    lock = f"lock table {', '.join(locked)} in access share mode"
                    connection.execute(lock.encode())
                database = restricted(PostgresSource(connection), is_read)
                lockable = {".".join(map(quoted, row)) for row in connection.execute(_LOCKABLE)}
                relations = (table.relation for table in database.tables.values())
                needed = [name for name in relations if name.removeprefix("only ") in lockable]
                if {*needed} <= {*locked}:
                    yield database
                    return
                locked = needed
    raise SomaError("tables keep being added to the source: try again")
