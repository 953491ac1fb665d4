"""Lets the steps of an `each` read their rows again (design/execution.md).

A pipeline over `slot.values` yields values without keys. Its stages pass the values on unchanged,
so the keys can be recovered by identity from what the transaction has read.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Any, cast

from ...storage.index_questions import IndexResult, Question, RowsOf
from ...storage.indexes import key_of
from ...storage.interface import (
    ALL,
    KeyRange,
    Reader,
    TableHandle,
    TransactionReader,
)
from ...storage.rows import Item, Key
from ...values import Lambda, Value
from ..prefetch import batching
from ..transaction import CURRENT, fetched
from .async_slot import SharedSlot
from .slot import Slot


class SlotRows:
    """The rows of one slot that an `each` iterates over."""

    def __init__(self, slot: Slot | SharedSlot) -> None:
        self._table = slot.table
        self._slot = slot if isinstance(slot, Slot) else slot.local
        self._seen: list[Item] = []

    @contextmanager
    def recording(self) -> Iterator[None]:
        """Remember the rows of the slot that the transaction reads in this context."""
        transaction = CURRENT.get()
        base = transaction.base
        transaction.base = cast("TransactionReader", _RowRecorder(base, self._table, self._seen))
        try:
            yield
        finally:
            transaction.base = base
        pending = transaction.writes.get(self._table)
        if pending is not None:
            self._seen += [(key, entry) for key, entry in pending.data.items() if entry is not None]

    def keys_of(self, values: Iterable[Value]) -> list[Value]:
        """Return the keys of recorded values. A record of the slot's log is wrapped in a List."""
        found: dict[int, list[Key]] = {}
        unique = {(id(entry.value), key): None for key, entry in self._seen}
        for identity, key in sorted(unique, reverse=True):
            found.setdefault(identity, []).append(key)
        keys = [alike.pop() if (alike := found.get(id(one))) else [one] for one in values]
        self._seen.clear()
        return keys

    def values(self, keys: list[Value]) -> list[Value]:
        """Return the current values for the result of `keys_of`, without the deleted rows."""
        transaction, found = self._slot.view(), []
        for key in keys:
            if type(key) is list:
                found += key
            elif (entry := transaction.get(self._table, key)) is not None:
                found.append(entry.value)
        return found

    def keys(self, keys: list[Value]) -> list[Value]:
        """Return those of `keys` that still exist."""
        return [key for key in keys if self._slot.has(key)]

    async def values_async(self, keys: list[Value]) -> list[Value]:
        """Return the same as `values`, waiting for remote rows."""
        return await _for_each_key(self.values, keys)

    async def keys_async(self, keys: list[Value]) -> list[Value]:
        """Return the same as `keys`, waiting for remote rows."""
        return await _for_each_key(self.keys, keys)


async def _for_each_key(read: Callable[[Value], list[Value]], keys: list[Value]) -> list[Value]:
    function = Lambda("key", lambda key: fetched(read, [key]), batched=True)
    return [one for found in await batching.apply(function, keys) for one in found]


class _RowRecorder:
    """A `Reader` that adds the rows it returns from one table to `seen`."""

    def __init__(self, base: Reader, table: TableHandle, seen: list[Item]) -> None:
        self._base = base
        self._table = table
        self._seen = seen

    def __getattr__(self, name: str) -> Any:
        return getattr(self._base, name)

    def scan(self, table: TableHandle, wanted: KeyRange = ALL) -> list[Item]:
        return self.record_rows(table, self._base.scan(table, wanted))

    def stream(self, table: TableHandle) -> Iterable[Item]:
        rows = self._base.stream(table)
        return self.record_rows(table, list(rows)) if table is self._table else rows

    def read_index(self, table: TableHandle, question: Question[Any]) -> IndexResult[Any]:
        result = self._base.read_index(table, question)
        if isinstance(question, RowsOf):
            self.record_rows(table, [(key_of(entry), row) for entry, row in result.value])
        return result

    def record_rows(self, table: TableHandle, rows: list[Item]) -> list[Item]:
        if table is self._table:
            self._seen += rows
        return rows
