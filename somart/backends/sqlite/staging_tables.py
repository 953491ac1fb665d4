"""Staging tables, which replace live tables atomically.

A snapshot's rows are written in chunks to a staging table, which is then swapped in by one small
transaction. In the catalog, the staging table for `NAME` is `NAME#next`. A replaced or abandoned
table is listed as `#gone.SQLNAME` until its rows have been deleted in batches.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from contextlib import closing
from typing import TYPE_CHECKING, Any, Literal

from ...base import limits

if TYPE_CHECKING:
    import apsw

    from .row_checksums import RowChecksums

NEXT = "#next"
"""Follows the name of a table in that of its successor."""
STEPS = "#steps"
"""In the place of a table's name among changes: these say what becomes of successors, by the names
of the tables. They are carried out before the others."""
GONE = "#gone."

Step = Literal["begin", "begin log", "give up", "take"]
"""Makes an empty successor (of a log), drops it, or puts it in the place of the table."""


def staging_step(name: str, what: Step) -> tuple[Any, ...]:
    """The row among changes, with the form that all rows have."""
    return (name, what, "string", 0, 0)


def apply_staging_steps(
    run: Callable[..., Any],
    known: Mapping[str, str],
    steps: Iterable[tuple[Any, ...]],
    create: Callable[[dict[str, str], str, bool], None],
) -> dict[str, str]:
    """Carries steps out within a transaction; gives the names of SQL tables by those of tables as
    they are then. `create` makes one, and adds it. Raises apsw.Error."""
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
    """At a start nobody goes on with what had begun before."""
    run(f"UPDATE soma_tables SET name = '{GONE}' || tbl WHERE name LIKE '%{NEXT}'")


def purge_replaced_rows(
    connection: apsw.Connection, sql: dict[str, str], checksums: RowChecksums
) -> bool:
    """Deletes some rows that were replaced, and tables without any. Whether there are others.
    Raises apsw.Error."""
    gone = next((name for name in sql if name.startswith(GONE)), None)
    if gone is None:
        return False
    table = sql[gone]
    with connection:
        if (last := _purge_batch_end(connection, table)) is not None:
            delete = f'DELETE FROM "{table}" WHERE rowid <= ? RETURNING key'
            checksums.delete(table, connection.execute(delete, (last,)).fetchall())
        empty = not connection.execute(f'SELECT 1 FROM "{table}" LIMIT 1').fetchall()
        if empty:
            checksums.drop(table)
            connection.execute(f'DROP TABLE "{table}"')
            connection.execute("DELETE FROM soma_tables WHERE name = ?", (gone,))
    if empty:
        del sql[gone]
    return True


def _purge_batch_end(connection: apsw.Connection, table: str) -> int | None:
    """The id of the last row of those that are deleted at once: fewer where they are large, since
    all their pages are read for that. None if there is no row."""
    last, room = None, limits.CLEARED_BYTES
    sizes = f'SELECT rowid, length(CAST(value AS BLOB)) FROM "{table}" ORDER BY rowid LIMIT ?'
    with closing(connection.execute(sizes, (limits.ROWS_PER_PAGE,))) as rows:
        while room > 0 and (row := next(rows, None)) is not None:
            last, room = row[0], room - row[1]
    return last
