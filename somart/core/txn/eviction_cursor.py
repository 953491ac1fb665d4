"""Chooses the entries that a transaction evicts from a full slot."""

from collections import OrderedDict
from collections.abc import Callable

from ..storage.interface import NotFetched, TableHandle
from ..storage.overlay import Overlay
from ..storage.rows import Key, TableEntry


class EvictionCursor:
    """One transaction's position in a table's eviction order.

    Existing entries come first, in the table's order, then those that the transaction added, oldest
    first. A write therefore examines only the entries that it evicts.
    """

    def __init__(self, transaction: Overlay[TableHandle], table: TableHandle) -> None:
        self._table = table
        pending = transaction.writes.get(table)
        own = () if pending is None else pending.data.items()
        self._added = OrderedDict.fromkeys(
            key
            for key, entry in own
            if entry is not None and not transaction.base.has(table, key, True)
        )
        self._victims = transaction.victims(table)

    def add(self, key: Key) -> None:
        """Record that the transaction added a key, which may have existed before it began."""
        self._added[key] = None
        self._added.move_to_end(key)

    def take(
        self, transaction: Overlay[TableHandle], retained: Callable[[TableEntry], bool]
    ) -> Key | None:
        """Return the next key to evict, or None."""
        try:
            for key in self._victims:
                entry = None if key in self._added else transaction.get(self._table, key)
                if entry is not None and not retained(entry):
                    return key
        except NotFetched:  # the repeated operation must come to this key again
            self._victims = transaction.victims(self._table)
            raise
        while self._added:
            key = next(iter(self._added))
            entry = transaction.get(self._table, key)
            if entry is not None and retained(entry):
                return None  # keys added later are retained too
            del self._added[key]
            if entry is not None:
                return key
        return None
