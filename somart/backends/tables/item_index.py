"""An in-memory index of the items of a List field, for `contains(row.tags, tag)` (decision 028).

The first query builds it, at the cost of the scan that it would have made.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from ...base import limits
from ...storage.index_keys import OTHER, IndexKey, index_key
from ...storage.rows import Item, Key, TableEntry, is_reserved_key
from ...values import Value
from .table import Table

_UNKNOWN = None
"""The index key of the rows that every query must test, such as those where the field is a String,
in which `contains` finds substrings.
"""


class ItemIndex:
    """The keys of a table's rows by the items of one field. It may list too many, never too few."""

    def __init__(self, table: Table, field: str) -> None:
        self._field = field
        self._keys: dict[IndexKey | None, set[Key]] = {}
        self._size = 0
        self.built = False
        self.too_large = False
        table.watchers += (self._changed,)

    def build(self, rows: Iterable[Item]) -> None:
        """Index all rows of the table."""
        self._clear()
        for key, entry in rows:
            self._add(key, entry)
            if self.too_large:
                return
        self.built = True

    def candidates(self, item: Value) -> list[Key] | None:
        """Return the keys of the rows that may contain `item`, in order; None if all may."""
        sort_key, sort = index_key(item)
        if not self.built or sort & OTHER:
            return None
        return sorted({*self._keys.get(sort_key, ()), *self._keys.get(_UNKNOWN, ())})

    def _changed(
        self, _table: Table, key: Key, old: TableEntry | None, new: TableEntry | None
    ) -> None:
        if key is None:  # the table is reloaded
            self._clear()
        if not self.built or is_reserved_key(key):
            return
        for sort_key in () if old is None else self._item_keys(old.value):
            if key in (keys := self._keys.get(sort_key, set())):
                keys.remove(key)
                self._size -= 1
                if not keys:
                    del self._keys[sort_key]
        if new is not None:
            self._add(key, new)

    def _add(self, key: Key, entry: TableEntry) -> None:
        for item_key in self._item_keys(entry.value):
            self._keys.setdefault(item_key, set()).add(key)
            self._size += 1
        if self._size > limits.INDEXED_ITEMS:
            self._clear()
            self.too_large = True

    def _item_keys(self, row: Value) -> Collection[IndexKey | None]:
        items = row.get(self._field) if type(row) is dict else row
        if items is None and type(row) is dict:
            return ()
        if type(row) is not dict or type(items) is not list:
            return (_UNKNOWN,)
        return {_UNKNOWN if sort & OTHER else item_key for item_key, sort in map(index_key, items)}

    def _clear(self) -> None:
        self._keys, self._size, self.built = {}, 0, False
