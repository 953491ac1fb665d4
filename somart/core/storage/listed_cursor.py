"""A cursor for a read that outlasts its transaction, such as a download (design/bulk.md)."""

from collections.abc import Sequence
from functools import partial

from .cursor import Row
from .index_ranges import IndexRange
from .indexes import IndexColumn
from .interface import KeyRange, Reader, TableHandle
from .rows import Key


def can_rows_move(ranges: Sequence[IndexRange | KeyRange]) -> bool:
    """Return whether an update can give a row another position within some ranges."""
    for part in ranges:
        if isinstance(part, IndexRange):
            # A row that changes a fixed column leaves its range, but may enter another one.
            start = part.fixed if len(ranges) == 1 else 0
            ordering = part.index.columns[start : part.index.ordering]
            if not all(map(_is_of_key, ordering)):
                return True
    return False


def _is_of_key(column: IndexColumn) -> bool:
    return column.spec.has("key")


class ListedCursor:
    """Looks up the rows of some keys page by page.

    A row that is updated meanwhile is returned once, at its old position, and may no longer be in
    the ranges. Reads can be repeated after `NotFetched`.
    """

    def __init__(self, reader: Reader, table: TableHandle, keys: list[Key]) -> None:
        self._scan = partial(reader.scan, table)
        self._keys = keys
        self._position = 0
        self._rows: list[Row] = []

    @property
    def done(self) -> bool:
        """Whether it is known that no rows are left."""
        return self._position == len(self._keys) and not self._rows

    def read(self, most: int | None = None) -> list[Row]:
        """Return the next `most` rows that still exist, or all. Only the last result is shorter."""
        most = most or len(self._keys)
        while keys := self._keys[self._position : self._position + most - len(self._rows)]:
            stored = dict(self._scan(KeyRange(limit=len(keys), among=frozenset(keys))))
            self._rows += [(key, stored[key]) for key in keys if key in stored]
            self._position += len(keys)
        page = self._rows[:most]
        del self._rows[:most]
        return page
