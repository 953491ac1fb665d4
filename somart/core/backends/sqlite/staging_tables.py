"""Staging tables, which replace live tables atomically.

A snapshot's rows are written in chunks to a staging table, which is then swapped in by one small
transaction. In the catalog, the staging table for `NAME` is `NAME#next`. A replaced or abandoned
table is listed as `#gone.SQLNAME` until its rows have been deleted in batches.
"""

from collections.abc import Callable, Iterable, Mapping
from contextlib import closing
from typing import Any, Literal

lazy import apsw

from ...base import limits
lazy from .row_checksums import RowChecksums

NEXT = "#next"
"""The suffix of a staging table's name."""
STEPS = "#steps"
"""The pseudo-table in `Changes` that holds a `Step` per table name. These are applied first."""
GONE = "#gone."

Step = Literal["begin", "begin log", "give up", "take"]
"""Creates an empty staging table (for a map or a log), drops it, or swaps it in."""


def staging_step(name: str, what: Step) -> tuple[Any, ...]:
    """Return a step in the form of a row, for `Changes`."""
    return (name, what, "string", 0, 0)


def apply_staging_steps(
    run: Callable[..., Any],
    known: Mapping[str, str],
    steps: Iterable[tuple[Any, ...]],
    create: Callable[[dict[str, str], str, bool], None],
) -> dict[str, str]:
    """Apply steps within a transaction, and return the new map from table names to SQL names.

    `create` creates a table and adds it to that map. Raises apsw.Error.
    """
    sql = dict(known)
    for name, what, *_ in steps:
        successor = name + NEXT
        if what == "take":
            if successor in sql:
                _retire_table(run, sql, name)
                run("UPDATE soma_tables SET name = ? WHERE name = ?", (name, successor))
                sql[name] = sql.pop(successor)
            continue
        _retire_table(run, sql, successor)
        if what != "give up":
            create(sql, successor, what == "begin log")
    return sql


def _retire_table(run: Callable[..., Any], sql: dict[str, str], name: str) -> None:
    if (table := sql.pop(name, None)) is not None:
        run("UPDATE soma_tables SET name = ? WHERE name = ?", (GONE + table, name))
        sql[GONE + table] = table


def retire_staging_tables(run: Callable[..., Any]) -> None:
    """Abandon all staging tables at startup, since snapshot transfers are not resumed."""
    run(f"UPDATE soma_tables SET name = '{GONE}' || tbl WHERE name LIKE '%{NEXT}'")


def purge_replaced_rows(
    connection: apsw.Connection, sql: dict[str, str], checksums: RowChecksums
) -> bool:
    """Delete a batch of replaced rows, drop their table once it is empty, and return whether more
    may remain. Raises apsw.Error.
    """
    gone = next((name for name in sql if name.startswith(GONE)), None)
    if gone is None:
        return False
    table = sql[gone]
    with connection:
        if (last := _purge_batch_end(connection, table)) is not None:
            delete = f'DELETE FROM "{table}" WHERE rowid <= ? RETURNING key'
            checksums.delete(table, [key for (key,) in connection.execute(delete, (last,))])
        empty = not connection.execute(f'SELECT 1 FROM "{table}" LIMIT 1').fetchall()
        if empty:
            checksums.drop(table)
            connection.execute(f'DROP TABLE "{table}"')
            connection.execute("DELETE FROM soma_tables WHERE name = ?", (gone,))
    if empty:
        del sql[gone]
    return True


def _purge_batch_end(connection: apsw.Connection, table: str) -> int | None:
    """Return the last rowid of the next batch to delete, or None if the table is empty.

    Large rows make a batch smaller, because deleting a row reads all its pages.
    """
    last, room = None, limits.CLEARED_BYTES
    sizes = f'SELECT rowid, length(CAST(value AS BLOB)) FROM "{table}" ORDER BY rowid LIMIT ?'
    with closing(connection.execute(sizes, (limits.ROWS_PER_PAGE,))) as rows:
        while room > 0 and (row := next(rows, None)) is not None:
            last, room = row[0], room - row[1]
    return last
