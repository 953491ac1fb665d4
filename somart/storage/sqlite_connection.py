"""How SQLite is opened, for the data and for indexes.

The module is imported with the first connection: a program that stores nothing needs no SQL.
"""

from __future__ import annotations

import apsw

from ..base import limits


def connect(name: str) -> apsw.Connection:
    """A connection whose statements are planned once. SQLite would else look at the values that
    come with them, such as that of a LIMIT, and plan them anew each time, which takes several times
    as long as to find a row. Raises apsw.Error."""
    connection = apsw.Connection(name, statementcachesize=limits.PREPARED_STATEMENTS)
    connection.config(apsw.SQLITE_DBCONFIG_ENABLE_QPSG, 1)
    return connection
