"""Slots whose data may be on other nodes, with the operations of `Slot` as coroutines.

Only a slot that is sharded across several nodes ever waits. Data fetched from other nodes is added
to the transaction's view (`Transaction.far`). The operation then runs as on a local slot, with its
properties, invariants and the transaction's own writes.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from ..model.query import Asked
from ..values import Lambda, Value, text
from .slot import Keys, Slot, SlotDecl, Values
from .transaction import CURRENT

if TYPE_CHECKING:
    from .cell import Cell
    from .entity_state_machine import Machine


class SharedSlot:
    """A slot of a cell with `scale`. Operations need a running transaction."""

    def __init__(self, decl: SlotDecl[Any], cell: Cell) -> None:
        self.local = Slot(decl, cell)
        self.name = decl.name
        self.rules = self.local.rules
        self._engine = cell.app.engine
        self.sharded = self._engine.sharded(self.local.table)

    async def _fetch_remote(self, key: Value) -> None:
        """Fetch a remote key into the transaction's view."""
        transaction = CURRENT.get()
        if not transaction.near:
            await self._engine.fetch(transaction, self.local.table, text(key))

    async def _fetch_all_remote(self, values: bool) -> None:
        """Fetch all keys, with their values if `values` is true, into the transaction's view."""
        transaction = CURRENT.get()
        if not transaction.near:
            for table in (self.local.table, self.local.log):
                await self._engine.fetch_all(transaction, table, values)

    # --- reading ---------------------------------------------------------------------------------

    async def get(self, key: Value) -> Value:
        if self.sharded:
            await self._fetch_remote(key)
        return self.local.get(key)

    async def has(self, key: Value) -> bool:
        if self.sharded:
            await self._fetch_remote(key)
        return self.local.has(key)

    async def len(self) -> int:
        if self.sharded:
            transaction = CURRENT.get()
            if not transaction.near:
                await self._engine.fetch_count(transaction, self.local.table)
                await self._engine.fetch_count(transaction, self.local.log)
        return self.local.len()

    async def keys(self, after: Value = None, most: Value = None, last: bool = False) -> Keys:
        if self.sharded:
            await self._fetch_all_remote(values=False)
        return self.local.keys(after, most, last)

    async def values(self, most: Value = None, last: bool = False) -> Values:
        if self.sharded:
            await self._fetch_all_remote(values=True)
        return self.local.values(most, last)

    async def among(self, *conditions: Asked, few: bool = False) -> Iterable[Any]:
        if self.sharded:
            await self._fetch_all_remote(values=True)
        return self.local.among(*conditions, few=few)

    async def first(
        self,
        most: Value,
        test: Lambda | None,
        *conditions: Asked,
        by: str = "",
        descending: bool = False,
    ) -> Values:
        if self.sharded:
            await self._fetch_all_remote(values=True)
        return self.local.first(most, test, *conditions, by=by, descending=descending)

    def index(self, machine: Machine | None) -> None:
        """Create the slot's indexes; see `Slot.index`."""
        self.local.index(machine)

    async def list(self, most: Value = None, last: bool = False) -> Values:
        if self.sharded:
            await self._fetch_all_remote(values=True)
        return self.local.list(most, last)

    async def as_map(self) -> dict[str, Any]:
        if self.sharded:
            await self._fetch_all_remote(values=True)
        return self.local.as_map()

    async def backend(self) -> str:
        return self.local.backend()

    # --- writing ---------------------------------------------------------------------------------

    async def set(self, key: Value, value: Value) -> Value:
        if self.sharded and self.local.reads_before_set:
            await self._fetch_remote(key)
        return self.local.set(key, value)

    async def add(self, key: Value, amount: Value, default: Value = None) -> Value:
        if self.sharded:
            await self._fetch_remote(key)
        return self.local.add(key, amount, default)

    async def subtract(self, key: Value, amount: Value, default: Value = None) -> Value:
        if self.sharded:
            await self._fetch_remote(key)
        return self.local.subtract(key, amount, default)

    async def delete(self, key: Value) -> bool:
        if self.sharded:
            await self._fetch_remote(key)
        return self.local.delete(key)

    async def append(self, value: Value) -> Value:
        return self.local.append(value)
