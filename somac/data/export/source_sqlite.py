"""Fills the empty schema of an adopted SQLite database, in one transaction without triggers."""

from datetime import UTC, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any

import apsw

from somart.core.values import Value, text

from ..sql.catalog import quoted
from ..sql.sqlite_source import SqliteSource
from ..table_cells import UNIX_UNITS, sql_cell
from .source_rows import FilledColumn, FilledTable, SourceRows, not_empty
from .sqlite_file import connect
from .tables import LOCK_SECONDS

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_TRIGGERS = "SELECT name, sql FROM sqlite_schema WHERE type = 'trigger' ORDER BY rowid"


def fill_sqlite(path: Path, rows: SourceRows) -> None:
    """Write the rows and set the sequences. Raises SomaError."""
    with connect(path) as connection:
        connection.set_busy_timeout(LOCK_SECONDS * 1000)
        connection.execute("PRAGMA foreign_keys = OFF; BEGIN IMMEDIATE")
        database = SqliteSource(connection)
        filled = rows.match(database)
        if used := [table for table, _, _ in filled if list(database.rows(table, 1))]:
            raise not_empty(used)
        triggers: list[Any] = connection.execute(_TRIGGERS).fetchall()
        for name, _ in triggers:
            connection.execute(f"DROP TRIGGER {quoted(name)}")
        for target, records in rows.batches():
            columns = [[_cell(rows, own, x) for x in own.values(records)] for own in target.columns]
            names = ", ".join(quoted(own.column.name) for own in target.columns)
            # A table's own ON CONFLICT clause could drop rows.
            insert = f"INSERT OR ABORT INTO {target.table.relation} ({names})"
            marks = ", ".join("?" * len(columns))
            connection.executemany(f"{insert} VALUES ({marks})", zip(*columns, strict=True))
        for _, definition in triggers:
            connection.execute(definition)
        for target in filled:
            _advance_sequence(connection, target)
            for key in target.table.foreign_keys:
                if database.is_violated(target.table, key):  # as it may have been in the source
                    rows.warn(f"some rows of {target.table.name} refer to none of {key.table}")
        connection.execute("COMMIT")


def _cell(rows: SourceRows, filled: FilledColumn, value: Value) -> Any:
    kind, column = filled.declared.name, filled.column
    if value is None:
        return None
    if kind in ("Date", "DateTime") and column.unix_unit:
        elapsed = datetime.fromisoformat(value).replace(tzinfo=UTC) - _EPOCH
        unit = timedelta(microseconds=UNIX_UNITS[column.unix_unit])
        return elapsed / unit if elapsed % unit else elapsed // unit
    if kind == "DateTime":
        return rows.local_time(value)
    if kind == "UUID" and column.sql_type == "char(32)":
        return value.replace("-", "")
    return text(value) if type(value) is Decimal else sql_cell(value)


def _advance_sequence(connection: apsw.Connection, target: FilledTable) -> None:
    """Have an AUTOINCREMENT key continue above the ids of deleted rows too."""
    name, key = target.table.name, target.table.key
    if key and connection.column_metadata(None, name, key[0])[4]:
        query = "DELETE FROM sqlite_sequence WHERE name = ? RETURNING seq"
        last = max(connection.execute(query, (name,)).get or 0, target.slot.last_id)
        connection.execute("INSERT INTO sqlite_sequence VALUES (?, ?)", (name, last))
