"""Rehearses the later iterations of a loop, to learn which data they will need.

A rehearsal runs the body for one item in a transaction that is thrown away, on a reader that
records nothing. It advances only when the real transaction has to wait anyway, up to its own next
missing read, which joins that round trip. The loop itself then runs as if nothing had happened, and
finds its data at hand. See design/execution.md.
"""

import sys
from collections import deque
from collections.abc import Callable, Coroutine, Hashable, Iterator, Sequence
from contextvars import copy_context
from copy import copy
from typing import Any

from ...base import limits
from ...context.call_context import CAUSE, CallerIdentity
from ...storage.interface import NotFetched, TableHandle, TransactionReader
from ...storage.overlay import Overlay
from ...storage.readers import header_of
from ...storage.rows import Key, TableEntry
from ...values import Value
from ..transaction import CURRENT, Abandoned, Allowance, Transaction
from ..value_sources import use_real_values

Running = Coroutine[NotFetched, None, Value]
Body = Callable[..., Running]
"""Takes the variables that a loop's body uses and a List of one item, and runs the body."""

_ALREADY_PRINTED = sys.maxsize
"""A rehearsal prints nothing, like a rerun whose lines an earlier run has printed."""


class LoopRehearsal:
    """The rehearsals of the items after `position`, which is where the real loop is."""

    def __init__(
        self, transaction: Transaction, source: Sequence[Value], body: Sequence[Any], may_stop: bool
    ) -> None:
        self.position = 0
        self._transaction, self._source = transaction, source
        self._body, *self._variables = body
        self._windows = limits.FIRST_READ_BATCHES if may_stop else ()
        # Another item of a batch may be running with other rights when the transaction waits.
        self._caller = None if transaction.cause is None else transaction.cause.caller
        self._base: TransactionReader | None = None
        self._started: deque[_Rehearsal] = deque()
        self._next, self._repeats = 0, limits.REPEATED_REHEARSALS

    def advance(self, allowance: Allowance) -> list[NotFetched]:
        """Run each rehearsal up to its next missing read, and return the fetches of those."""
        if self._has_misled(allowance) and self._repeats:
            self.close()
            self._next, self._repeats = 0, self._repeats - 1
        missing: list[NotFetched] = []
        for rehearsal in self._started:
            if allowance.is_spent:
                return missing
            missing += rehearsal.advance(allowance)
        idle = 0
        for rehearsal in self._new_rehearsals(allowance):
            self._started.append(rehearsal)
            missing += (lacked := rehearsal.advance(allowance))
            if (idle := 0 if lacked else idle + 1) == limits.IDLE_REHEARSALS:
                break
        return missing

    def _has_misled(self, allowance: Allowance) -> bool:
        """Drop the rehearsals that the loop has reached. Return whether the last one was wrong.

        It was if it lacks nothing although the real iteration does. Then the data has probably
        changed for the later items too, as when another call has taken the heads of some queues.
        """
        has_misled = False
        while self._started and self._started[0].position <= self.position:
            reached = self._started.popleft()
            has_misled = reached.position == self.position and not reached.advance(allowance)
            reached.close()
        return has_misled

    def _new_rehearsals(self, allowance: Allowance) -> Iterator[_Rehearsal]:
        windows = (size for size in self._windows if size > self.position)
        end = self.position + next(windows, limits.READ_BATCH_ITEMS)
        start = max(self._next, self.position + 1)
        self._base = self._base or _preview_of(self._transaction)
        if self._base is None or not (items := self._source[start:end]):
            return
        variables = list(map(_unaliased, self._variables))
        for position, item in enumerate(items, start):
            if allowance.is_spent:
                return
            self._next = position + 1
            scratch = _scratch(self._transaction, self._base, self._caller)
            yield _Rehearsal(position, scratch, self._body(*variables, [item]))

    def close(self) -> None:
        """End the rehearsals that have been started."""
        while self._started:
            self._started.pop().close()


class _Rehearsal:
    """One run of a loop's body. Its result and its errors are left for the real run to find."""

    def __init__(self, position: int, scratch: Transaction, running: Running) -> None:
        self.position = position
        self._scratch = scratch
        self._running: Running | None = running
        self._context = copy_context()
        self._context.run(self._enter)

    def _enter(self) -> None:
        CURRENT.set(self._scratch)
        CAUSE.set(self._scratch.cause)
        use_real_values()

    def advance(self, allowance: Allowance) -> list[NotFetched]:
        """Run until data is missing, and return the fetches, with those of the body's own loops."""
        scratch, missing = self._scratch, []
        if self._running is not None:
            scratch.allowance = allowance
            missing = self._context.run(self._resume, self._running, allowance)
        allowance.rows -= scratch.rows_read
        return missing

    def _resume(self, running: Running, allowance: Allowance) -> list[NotFetched]:
        try:
            lacked = running.send(None)
        except NotFetched as last:  # from code that cannot wait
            self._running = None
            allowance.reads -= last.weight
            return [last.with_traceback(None)]
        except Exception, Abandoned:  # also StopIteration
            self._running = None
            return []
        allowance.reads -= self._scratch.suspended
        return [lacked, *self._scratch.take_expected()]

    def close(self) -> None:
        if self._running is not None:
            self._context.run(self._running.close)


def _unaliased(value: Value) -> Value:
    """Copy a List or Map, because the body updates those of its variables in place."""
    return value.copy() if type(value) in (list, dict) else value


def _scratch(
    real: Transaction, base: TransactionReader, caller: CallerIdentity | None
) -> Transaction:
    """Return the transaction of a rehearsal, which has a call context of its own."""
    scratch = Transaction(real.app, base)
    scratch.cause = copy(real.cause)
    if scratch.cause is not None:
        scratch.cause.caller = caller
    scratch.batches = scratch.in_batch = scratch.trial = True
    scratch.unchecked, scratch.row_limit = real.unchecked, real.row_limit
    scratch.printed = -_ALREADY_PRINTED
    return scratch


def _preview_of(transaction: Transaction) -> TransactionReader | None:
    """Return what a transaction would read, if its reader has the optional `preview`."""
    preview = getattr(transaction.base, "preview", None)
    reader = preview and preview()
    return None if reader is None else _Preview(reader, transaction.writes)


class _Preview(Overlay[TableHandle]):
    """The writes of a transaction on top of a reader that records nothing."""

    __slots__ = ()

    def __getattr__(self, name: str) -> Any:
        return getattr(self.base, name)

    def preview(self) -> _Preview:
        return self

    def header(self, table: TableHandle, key: Key) -> TableEntry | None:
        is_written = key in self._changed(table)
        return self.get(table, key) if is_written else header_of(self.base, table, key)

    def count(self, table: TableHandle, local: bool = False) -> int:
        """Ignore the writes. They would remember lookups that the real run then fails to record."""
        return self.base.count(table, local)

    def key_version(self, table: TableHandle, local: bool = False) -> Hashable:
        return None

    def touch(self, table: TableHandle, key: Key) -> None:
        """Leave the eviction order as it is."""

    def victims(self, table: TableHandle) -> Iterator[Key]:
        raise Abandoned  # choosing one may draw a random number
