"""Writes an export as an SQLite database, and replaces an earlier one in an existing database."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from decimal import Decimal
from pathlib import Path
from typing import Any

import apsw

from somart.core.errors import SomaError
from somart.core.values import Value, text

from ..sql.catalog import quoted
from ..table_cells import sql_cell
from .columns import Column
from .tables import FOREIGN_KEY, LOCK_SECONDS, OWN_PREFIX, PRIMARY_KEY, UNIQUE, Constraint, Tables
from .text_files import json_text

_TYPES = {bool: "INTEGER", int: "INTEGER", float: "REAL", Decimal: "REAL", bytes: "BLOB"}
_STORAGE_CLASSES = {int, float, str, bytes}


@contextmanager
def connect(path: Path) -> Iterator[apsw.Connection]:
    """Open a database. Closing it rolls back what has not been committed."""
    try:
        with closing(apsw.Connection(str(path))) as connection:
            yield connection
    except apsw.Error as error:
        raise SomaError(str(error)) from error


def write_sqlite(path: Path, tables: Tables, warn: Callable[[str], None]) -> None:
    """Write a new database, without the constraints that its rows violate. Raises SomaError."""
    for omission in tables.omissions:
        warn(omission)
    with connect(path) as connection:
        connection.execute("BEGIN")
        # SQLite can neither add nor drop a key, so a violation means starting again.
        while violated := _fill(connection, tables):
            connection.execute("ROLLBACK; BEGIN")
            for table in tables:
                table.constraints = [x for x in table.constraints if x not in violated]
            for constraint in violated:
                warn(constraint.omission)
        connection.execute("COMMIT")


def _fill(connection: apsw.Connection, tables: Tables) -> list[Constraint]:
    """Create and fill the tables, and return some violated constraints if there are any."""
    record = "" if tables.is_plain else f" /* {tables.record} */"
    for table in tables:
        parts = table.definitions(
            lambda column: _sql_type(column, tables.is_plain) + _default(column)
        )
        parts += [
            constraint.clause for constraint in table.constraints if constraint.kind != UNIQUE
        ]
        connection.execute(f"{_start_of(table.name, tables)}{record} {', '.join(parts)})")
    for table, cells in tables.rows():
        insert = f"INSERT INTO {quoted(table.name)} VALUES ({', '.join('?' * len(cells))})"
        columns = (
            _cells(*pair, tables.is_plain) for pair in zip(table.columns, cells, strict=True)
        )
        try:
            connection.executemany(insert, zip(*columns, strict=True))
        except apsw.ConstraintError:
            if keys := [x for x in table.constraints if x.kind == PRIMARY_KEY]:
                return keys
            raise
    constraints = [*table.constraints for table in tables]
    violated = [x for x in constraints if x.kind == UNIQUE and not _create_index(connection, x)]
    unique = {
        (x.table, x.parts) for x in constraints if x.kind != FOREIGN_KEY and x not in violated
    }
    return violated + [
        key
        for key in constraints
        if key.target
        and ((key.target, key.target_parts) not in unique or _dangles(connection, key))
    ]


def _start_of(name: str, tables: Tables) -> str:
    """Return the start of the statement that creates a table, which SQLite stores."""
    return f"CREATE TABLE {quoted(name)}(/* {tables.mark(name)} */"


def _create_index(connection: apsw.Connection, unique: Constraint) -> bool:
    try:
        connection.execute(unique.as_index())
    except apsw.ConstraintError:
        return False
    return True


def _dangles(connection: apsw.Connection, key: Constraint) -> bool:
    pairs = zip(key.target_parts, key.parts, strict=True)
    is_target = " AND ".join(f"parent.{theirs} = +child.{own}" for theirs, own in pairs)
    is_set = " AND ".join(f"child.{own} IS NOT NULL" for own in key.parts)
    query = f"""SELECT 1 FROM {quoted(key.table)} child WHERE {is_set}
        AND NOT EXISTS (SELECT 1 FROM {quoted(key.target)} parent WHERE {is_target}) LIMIT 1"""
    return bool(connection.execute(query).fetchall())


def _is_json(column: Column, is_plain: bool) -> bool:
    """Return whether even a column's strings are JSON, so that they differ from its Lists."""
    is_ambiguous = column.has_json_text or not column.classes <= _STORAGE_CLASSES
    return is_plain and column.scalar is None and is_ambiguous


def _sql_type(column: Column, is_plain: bool) -> str:
    """Return the type of a column. A mixed one has none, so that SQLite converts nothing."""
    if column.has_long_decimal or _is_json(column, is_plain):
        return "TEXT"
    classes = column.classes or {column.scalar.representation if column.scalar else str}
    names = {_TYPES.get(kind, "TEXT") for kind in classes}
    is_mixed = len(names) > 1 or (column.is_irregular and names != {"TEXT"})
    return "" if is_mixed else names.pop()


def _default(column: Column) -> str:
    if column.default is None:
        return ""
    [cell] = _cells(column, [column.default], is_plain=True)
    return f" DEFAULT ({apsw.format_sql_value(int(cell) if type(cell) is bool else cell)})"


def _cells(column: Column, values: Sequence[Value], is_plain: bool) -> Sequence[Any]:
    write: Callable[[Value], Any] = sql_cell
    if _is_json(column, is_plain) or (column.classes and column.classes <= {list, dict}):
        write = json_text
    elif column.has_long_decimal:
        write = text
    elif column.classes <= {bool, *_STORAGE_CLASSES} and not column.is_irregular:
        return values
    return [None if value is None else write(value) for value in values]


def replace_tables(target: Path, fresh: Path, tables: Tables) -> None:
    """Replace the exported tables of `target` by those of `fresh`, in one transaction.

    A rename would lose the user's tables, and could pair the file with the journal of another.
    Raises SomaError.
    """
    with connect(target) as connection:
        connection.set_busy_timeout(LOCK_SECONDS * 1000)
        connection.execute("ATTACH ? AS fresh; BEGIN IMMEDIATE", (str(fresh),))
        before = _objects(connection, "main")
        own = {name for name, _, sql in before if sql.startswith(_start_of(name, tables))}
        tables.require_free(name.lower() for name, _, _ in before if name not in own)
        for name in own:
            connection.execute(f"DROP TABLE main.{quoted(name)}")
        for name, table, sql in _objects(connection, "fresh"):
            connection.execute(sql)
            if name == table:
                connection.execute(
                    f"INSERT INTO main.{quoted(name)} SELECT * FROM fresh.{quoted(name)}"
                )
        kept = own & {table.name for table in tables}
        for name, table, sql in before:  # the user's indexes and triggers
            if name != table and table.lower() in kept and not name.startswith(OWN_PREFIX):
                connection.execute(sql)
        connection.execute("COMMIT")


def _objects(connection: apsw.Connection, database: str) -> list[Any]:
    """Return the name, the table and the SQL of each object, in the order of their creation."""
    query = f"SELECT name, tbl_name, sql FROM {database}.sqlite_schema WHERE sql IS NOT NULL"
    return connection.execute(f"{query} ORDER BY rowid").fetchall()
