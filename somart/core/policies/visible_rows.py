"""Readers that omit hidden rows. Every read can be repeated after `NotFetched`."""

from collections.abc import Callable, Iterable, Sequence
from itertools import chain, islice
from typing import Any

from ..base import limits
from ..storage.cursor import Cursor
from ..storage.interface import ALL, KeyRange, TableHandle
from ..storage.rows import Item, Key, TableEntry
from ..txn.transaction import Transaction

NO_VALUE = TableEntry(None)
"""What conditions that read only the key get as the row."""


def without_values(keys: Iterable[Key]) -> list[Item]:
    """Return the rows of some keys, for conditions that read only the key."""
    return [(key, NO_VALUE) for key in keys]


class RowsWithoutValues:
    """A transaction that reads only keys, and has `NO_VALUE` under each."""

    def __init__(self, source: Transaction) -> None:
        self._source = source

    def __getattr__(self, name: str) -> Any:
        return getattr(self._source, name)

    def get(self, table: TableHandle, key: Key) -> TableEntry | None:
        return self._source.header(table, key) and NO_VALUE

    def scan(self, table: TableHandle, wanted: KeyRange = ALL) -> list[Item]:
        return without_values(self._source.keys(table, wanted))

    stream = scan


class VisibleCursor:
    """A `Cursor` over the rows that `select` retains of each page."""

    def __init__(self, cursor: Cursor, select: Callable[[list[Item]], Sequence[Item]]) -> None:
        self._cursor, self._select = cursor, select
        self._untested: list[Item] = []
        self._rows: list[Item] = []
        self._hidden = 0

    @property
    def done(self) -> bool:
        return self._cursor.done and not (self._untested or self._rows)

    def read(self, most: int | None = None) -> list[Item]:
        while most is None or len(self._rows) < most:
            if not self._untested:
                if self._cursor.done:
                    break
                spare = min(2 * self._hidden, limits.ROWS_PER_PAGE)
                self._untested = self._cursor.read(most and most - len(self._rows) + spare)
            visible = self._select(self._untested)
            self._hidden += len(self._untested) - len(visible)
            self._rows += visible
            self._untested = []
        page = self._rows[:most]
        del self._rows[:most]
        return page


class VisibleRows:
    """A transaction in which a slot's tables have only the rows that `select` retains."""

    def __init__(self, source: Transaction, select: Callable[[list[Item]], list[Item]]) -> None:
        self._source, self._select = source, select

    def __getattr__(self, name: str) -> Any:
        return getattr(self._source, name)

    def get(self, table: TableHandle, key: Key) -> TableEntry | None:
        entry = self._source.get(table, key)
        return entry if entry is not None and self._select([(key, entry)]) else None

    header = get

    def scan(self, table: TableHandle, wanted: KeyRange = ALL) -> list[Item]:
        if wanted.limit is None:
            return self._select(self._source.scan(table, wanted))
        cursor = Cursor(self._source, table, [wanted], backwards=wanted.last)
        rows = VisibleCursor(cursor, self._select).read(wanted.limit)
        return rows[::-1] if wanted.last else rows

    def stream(self, table: TableHandle) -> Iterable[Item]:
        if table.remote:
            return self.scan(table)
        rows = iter(self._source.stream(table))
        pages = iter(lambda: list(islice(rows, limits.ROWS_PER_PAGE)), [])
        return chain.from_iterable(self._select(page) for page in pages)

    def keys(self, table: TableHandle, wanted: KeyRange = ALL) -> list[Key]:
        return [key for key, _ in self.scan(table, wanted)]

    def count(self, table: TableHandle, _local: bool = False) -> int:
        return sum(1 for _ in self.stream(table))
