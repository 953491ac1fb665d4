"""The SQL representation of indexes and index ranges."""

from __future__ import annotations

from typing import NamedTuple

from ...model.query import STATE, STATE_OF, Columns, is_state
from ...storage.index_keys import ABSENT, IndexKey
from ...storage.rows import Key
from ...values import Value

_PLAIN = (str, int, bool, type(None))
"""The types whose equal values have the same index key, type flags and string form."""

Position = tuple[IndexKey, Key]
"""A row's position in a query: the index key of its sort field (0 without one), and its key."""


class SqlIndex:
    """One index, as an SQL table ordered by the index keys of its columns, then the row key."""

    def __init__(self, number: int, columns: Columns) -> None:
        self.columns = columns
        self.name = f"i{number}"
        parts = [f"c{i}" for i in range(len(columns))]
        listed = ", ".join([*parts, "key"])
        self.create = f"CREATE TABLE {self.name} ({listed}, PRIMARY KEY ({listed})) WITHOUT ROWID"
        self.insert = f"INSERT INTO {self.name} VALUES ({', '.join('?' * (len(columns) + 1))})"
        matching = " AND ".join(f"{column} = ?" for column in parts)
        self.delete = f"DELETE FROM {self.name} WHERE {matching} AND key = ?"
        moved = ", ".join(f"{column} = ?" for column in parts)
        self.update = f"UPDATE {self.name} SET {moved} WHERE {matching} AND key = ?"
        self.number = number
        self._states = tuple(n for n, column in enumerate(columns) if is_state(column))
        self.by_state = bool(self._states)
        self._fields = tuple(c.removeprefix(STATE_OF) for c in columns if c != STATE)

    def in_state(self, parts: tuple[IndexKey, ...], state: str) -> tuple[IndexKey, ...]:
        """Return a row's index keys after a change of only its state.

        A state column stays ABSENT if the row refers to another entity.
        """
        found = list(parts)
        for position in self._states:
            if found[position] != ABSENT:
                found[position] = state
        return tuple(found)

    def is_unaffected(self, old: Value, new: Value) -> bool:
        """Return whether changing a row's value evidently leaves its index keys unchanged."""
        if old.__class__ is not dict or new.__class__ is not dict:
            return False
        for field in self._fields:
            one, other = old.get(field), new.get(field)
            if one.__class__ is not other.__class__ or one.__class__ not in _PLAIN or one != other:
                return False
        return True


class RangeSql(NamedTuple):
    """The statements that read an index range. Each ends with a parameter for the row limit."""

    keys: str
    positions: str
    positions_after: str
    """Like `positions`, with parameters for the position to start after: see `range_sql`."""


def range_sql(index: SqlIndex, terms: list[str], order: str, descending: bool) -> RangeSql:
    """Return the statements for the rows that satisfy `terms`, sorted by `order` and then by key.

    The position to start after is passed as its key, preceded by its index key, twice, if there is
    an `order`.
    """
    sort_column = f"c{index.columns.index(order)}" if order else "0"
    by = f"{sort_column}{' DESC' if descending else ''}, key" if order else "key"
    beyond = "<" if descending else ">"
    after = (
        f"{sort_column} {beyond}= ? AND ({sort_column} {beyond} ? OR key > ?)"
        if order
        else "key > ?"
    )

    def select(what: str, tests: list[str]) -> str:
        where = f" WHERE {' AND '.join(tests)}" if tests else ""
        return f"SELECT {what} FROM {index.name}{where} ORDER BY {by} LIMIT ?"

    both = f"{sort_column}, key"
    return RangeSql(select("key", terms), select(both, terms), select(both, [*terms, after]))


class IndexRange:
    """An index range as SQL with parameters. It selects the candidate rows for a query."""

    __slots__ = ("by_key", "order", "sql", "values")

    def __init__(
        self, sql: RangeSql, values: tuple[IndexKey, ...], by_key: bool, order: tuple[str, bool]
    ) -> None:
        self.order = order
        """The sort column, and whether it is descending. Without a column, rows are sorted by key.
        """
        self.sql = sql
        self.values = values
        self.by_key = by_key
        """Whether the index holds the rows in key order, so that the first ones need no sorting."""
