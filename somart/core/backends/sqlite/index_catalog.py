"""The table `soma_indexes`, which lists the stored indexes, their snapshots and their change logs.

Number N has its contents in `soma_index_N`, and the names of its triggers begin with that name.
Every release drops the numbers whose `format` it does not know.
"""

from enum import StrEnum

import apsw

EVENTS = ("INSERT", "UPDATE", "DELETE")
CATALOG = """CREATE TABLE IF NOT EXISTS soma_indexes(
    id INTEGER PRIMARY KEY AUTOINCREMENT, definition, tbl, states, format, next_key)"""


class BuildReason(StrEnum):
    """Why the file lacks the entries of an index."""

    NEW = "the data directory does not have them yet"
    OTHER_RULES = "a time zone, Unicode or a builtin has changed"
    FOREIGN_WRITE = "another program has written to the table"
    DAMAGED = "their stored entries were damaged"


def register(connection: apsw.Connection, text: str, rows: str, states: str, format: str) -> int:
    """Add a row to the catalog, and return its number."""
    connection.execute(CATALOG)
    insert = "INSERT INTO soma_indexes VALUES (NULL, ?, ?, ?, ?, '') RETURNING id"
    ((number,),) = connection.execute(insert, (text, rows, states, format))
    return int(number)


def triggers_of(connection: apsw.Connection, number: int) -> list[str]:
    sql = "SELECT name FROM sqlite_master WHERE type = 'trigger' AND name GLOB ?"
    return [str(name) for (name,) in connection.execute(sql, (f"soma_index_{number}_*",))]


def remove(connection: apsw.Connection, number: int) -> None:
    """Drop a number's table, triggers and row, in a transaction of their own."""
    try:
        with connection:
            _unregister(connection, number)
            connection.execute(f"DROP TABLE IF EXISTS soma_index_{number}")
    except apsw.CorruptError:  # its pages cannot be freed
        with connection:
            _unregister(connection, number)


def _unregister(connection: apsw.Connection, number: int) -> None:
    for trigger in triggers_of(connection, number):
        connection.execute(f'DROP TRIGGER "{trigger}"')
    connection.execute("DELETE FROM soma_indexes WHERE id = ?", (number,))
