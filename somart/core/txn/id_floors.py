"""The highest imported id of each `next_id` counter (design/schemas.md).

Nodes hold blocks of ids, so raising a counter is not enough. An import stores this floor together
with its rows, and a transaction that draws an id reads it.
"""

from contextlib import suppress

from ..errors import SomaError
from ..model.slot_properties import SlotRules
from ..storage.interface import NotFetched, Reader, Store, TableHandle
from ..storage.rows import TableEntry
from .transaction import Transaction

ID_FLOOR = ".#id_floor"
_KEY = "floor"


class IdFloor:
    """The floor of the counter of the cell `path`."""

    def __init__(self, engine: Store, path: str, counter: TableHandle) -> None:
        self._engine, self._counter = engine, counter
        self.row = engine.table(path + ID_FLOOR, SlotRules(counter.rules.persistent)), _KEY
        engine.watch(self.row[0], self._on_change)

    def _on_change(self, *_: object) -> None:
        # This only has a new block here before a handler needs it, so the read may fail.
        with suppress(NotFetched, SomaError):
            self.apply(self._engine.hints())

    def apply(self, reader: Reader) -> None:
        """Have the counter continue above the floor."""
        if (entry := reader.get(*self.row)) is not None:
            self._engine.skip_ids(self._counter, entry.value)

    def raise_to(self, transaction: Transaction, used: int) -> None:
        """Record that the ids up to `used` are taken."""
        if used > (transaction.get(*self.row) or TableEntry(0)).value:
            transaction.write(*self.row, TableEntry(used))
