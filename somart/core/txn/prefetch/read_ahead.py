"""Fetches rows before they are needed, from the key methods of generated code.

A key method computes only the keys that a handler, a lambda or one iteration of a loop will use. It
runs when the transaction has to wait anyway, and its rows join that round trip. Rows that are not
used after all are not validated, so a wrong or missing key can only cost time. A loop whose reads
depend on each other is also rehearsed (`rehearsal.py`). See design/execution.md.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import Any, cast

from ...base import limits
from ...context.call_context import CAUSE, CallContext
from ...errors import SomaError
from ...storage.fetching import combined
from ...storage.interface import RowKey, TableHandle
from ...storage.rows import HeaderKey, Key, distinct_rows
from ...values import Value, text
from ..transaction import CURRENT, Transaction, fetch
from .rehearsal import LoopRehearsal

KeyMethod = Callable[..., None]
"""Takes a `KeyCollector`, the variables that it needs and, if it has one, the item."""

_ANONYMOUS = CallContext("", "")


class KeyCollector:
    """Receives the keys of key methods. Errors are left for the real evaluation to report.

    It stands in for the transaction, so that slots and state machines encode their own keys.
    """

    cause: CallContext | None = None  # so no policy applies
    policy_notes = None

    def __init__(self) -> None:
        self.rows: list[RowKey] = []
        self._iterations = limits.READ_BATCH_ITEMS
        self._needs_value = True

    def get(self, table: TableHandle, key: Key) -> None:
        """Record a lookup, as if the row were missing."""
        if table.remote and len(key) <= limits.READ_AHEAD_KEY_CHARS:
            self.rows.append((table, key) if self._needs_value else HeaderKey((table, key)))

    header = get

    def row(self, slot: Any, key: Value) -> None:
        """Note the key of a shared slot."""
        try:
            if key is not None:
                slot.local.has(key)
        except Exception:
            return

    def key(self, slot: Any, key: Value, deletes: bool = False) -> None:
        """Note the key of a `has` or a deletion, with its value only if the slot needs that."""
        self.cause = CAUSE.get() or _ANONYMOUS
        self._needs_value, self.cause = slot.local.needs_value(deletes), None
        self.row(slot, key)
        self._needs_value = True

    def state(self, cell: Any, entity: Value, changes: bool = False) -> None:
        """Note an entity of a cell's state machines and, if it `changes`, its history."""
        for machine in cell.soma_bound or cell.app.only_machine:
            key = machine.stored_key(self, text(entity))
            self.get(machine.table, key)
            if changes and machine.table.remote:
                machine.entities.history(self, key)

    def call(self, method: KeyMethod, *args: Value) -> None:
        """Run another key method."""
        try:
            method(self, *args)
        except Exception:
            return

    def each(self, items: Iterable[Value]) -> Iterator[Value]:
        """Yield the items of a loop. All loops together are bounded."""
        for item in items:
            if not self._iterations:
                return
            self._iterations -= 1
            yield item


def rows_of(method: KeyMethod, calls: Iterable[Sequence[Value]]) -> list[RowKey]:
    """Return the remote rows that a key method names for some lists of arguments."""
    keys = KeyCollector()
    token = CURRENT.set(cast("Transaction", keys))
    try:
        for args in calls:
            keys.call(method, *args)
    finally:
        CURRENT.reset(token)
    return distinct_rows(keys.rows)


def expect(method: KeyMethod, *args: Value) -> None:
    """Add the rows of a key method to the transaction's next round trip, if it has one."""
    transaction = CURRENT.get(None)
    if transaction is not None and transaction.may_batch:
        transaction.expect(partial(rows_of, method, (args,)))


async def fetch_rows(lookups: Sequence[tuple[Any, Value]]) -> None:
    """Fetch rows, each by its shared slot and its key, so that looking them up need not wait."""
    transaction = CURRENT.get()
    if not (lookups and transaction.may_batch) or transaction.in_batch:
        return
    transaction.expect(partial(rows_of, KeyCollector.row, lookups))
    if missing := transaction.take_expected():
        try:
            await fetch(combined(missing))
        except SomaError:
            if transaction.is_lost:  # any other failure may concern a row that is never used
                raise


def items[T](
    source: Iterable[T],
    method: KeyMethod | None = None,
    *args: Value,
    may_stop: bool = False,
    rehearsal: Sequence[Value] = (),
) -> Iterable[T]:
    """Return the items of a loop. When one has to wait, the next ones get their rows too.

    `rehearsal` is a `rehearsal.Body`, followed by its variables.
    """
    transaction = CURRENT.get(None)
    if transaction is None or not transaction.may_batch or not isinstance(source, list | range):
        return source
    visited = source if method is None else _with_keys(transaction, source, method, args, may_stop)
    if not (rehearsal and source[1:2]):
        return visited
    return _rehearsed(transaction, visited, LoopRehearsal(transaction, source, rehearsal, may_stop))


def _rehearsed[T](
    transaction: Transaction, visited: Iterable[T], loop: LoopRehearsal
) -> Iterator[T]:
    transaction.loops[loop] = None
    try:
        for item in visited:
            yield item
            loop.position += 1
    finally:
        transaction.loops.pop(loop, None)
        loop.close()


def _with_keys(
    transaction: Transaction,
    source: Sequence[Value],
    method: KeyMethod,
    args: Sequence[Value],
    may_stop: bool,
) -> Iterator[Value]:
    position = covered = 0
    sizes = batch_sizes(may_stop)

    def next_rows() -> list[RowKey]:
        nonlocal covered
        covered = position + next(sizes)
        return rows_of(method, ((*args, item) for item in source[position:covered]))

    try:
        for position, item in enumerate(source):
            if position >= covered:
                transaction.expect(next_rows)
            yield item
    finally:
        transaction.expected.pop(next_rows, None)


def batch_sizes(may_stop: bool) -> Iterator[int]:
    """Yield the sizes of successive batches. A search starts small, because it may end early."""
    yield from limits.FIRST_READ_BATCHES if may_stop else ()
    while True:
        yield limits.READ_BATCH_ITEMS
