"""Slots whose data may be elsewhere, with the operations of `Slot` as coroutines.

An operation runs as on a local slot. If one of its reads needs remote data, including a read of an
invariant, the operation is undone, waits for the data and runs again.
"""

from collections.abc import Awaitable
from typing import Any

from ...values import Value
from ..transaction import Transaction, fetched
from .slot import Keys, Slot, Values
lazy from ..machines.entity_state_machine import Machine


class SharedSlot:
    """A slot of a cell with `scale`. Operations need a running transaction."""

    def __init__(self, local: Slot) -> None:
        self.local = local
        self.name = local.name
        self.rules = self.local.rules
        self.table = self.local.table

    def index(self, machine: Machine | None) -> None:
        """Create the slot's indexes; see `Slot.index`."""
        self.local.index(machine)

    def view(self) -> Transaction:
        """See `Slot.view`."""
        return self.local.view()

    def read(self, stored: Value) -> Value:
        """See `Slot.read`."""
        return self.local.read(stored)

    def get(self, key: Value) -> Awaitable[Value]:
        return fetched(self.local.get, key)

    def has(self, key: Value) -> Awaitable[bool]:
        return fetched(self.local.has, key)

    def len(self) -> Awaitable[int]:
        return fetched(self.local.len)

    def keys(self, after: Value = None, most: Value = None, last: bool = False) -> Awaitable[Keys]:
        return fetched(self.local.keys, after, most, last)

    def values(self, most: Value = None, last: bool = False) -> Awaitable[Values]:
        return fetched(self.local.values, most, last)

    def list(self, most: Value = None, last: bool = False) -> Awaitable[Values]:
        return fetched(self.local.list, most, last)

    def as_map(self) -> Awaitable[dict[str, Any]]:
        return fetched(self.local.as_map)

    def changes(self, key: Value, *options: Value) -> Awaitable[Values]:
        return fetched(self.local.changes, key, *options)

    def backend(self) -> Awaitable[str]:
        return fetched(self.local.backend)

    def set(self, key: Value, value: Value) -> Awaitable[Value]:
        return fetched(self.local.set, key, value)

    def insert(self, key: Value, value: Value, *handlers: str) -> Awaitable[Value]:
        return fetched(self.local.insert, key, value, *handlers)

    def set_checked(self, key: Value, value: Value) -> Awaitable[Value]:
        return fetched(self.local.set_checked, key, value)

    def insert_checked(self, key: Value, value: Value, *handlers: str) -> Awaitable[Value]:
        return fetched(self.local.insert_checked, key, value, *handlers)

    def add(self, key: Value, amount: Value, default: Value = None) -> Awaitable[Value]:
        return fetched(self.local.add, key, amount, default)

    def subtract(self, key: Value, amount: Value, default: Value = None) -> Awaitable[Value]:
        return fetched(self.local.subtract, key, amount, default)

    def delete(self, key: Value) -> Awaitable[bool]:
        return fetched(self.local.delete, key)

    def append(self, value: Value) -> Awaitable[Value]:
        return fetched(self.local.append, value)
