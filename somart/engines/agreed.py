"""Memory whose changes all nodes agree on (strong): transactions go through an `Order`.

What touches no strong memory is committed as in any cluster. What does gets a negative ticket: the
answer waits until the proposal is applied here, or (nothing written) until the order has confirmed
the reads. Slots that never leave the node change together with the strong ones, when the proposal
is applied.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from itertools import product

from .. import limits
from ..consensus.breathing import PART, with_pauses
from ..consensus.proposal import (
    APPENDED,
    Emitted,
    Key,
    Proposal,
    Row,
    Spanning,
    Steps,
    TransactionId,
)
from ..consensus.service import Failure
from ..consensus.state import DEPOSED, WINDOW, WINDOW_KEYS, Outcome
from ..errors import DEPOSED as TOO_LATE
from ..errors import NO_QUORUM, SomaError
from ..memory.places import ROUGH, place
from ..memory.spans import Span
from ..memory.table import Moved, Table
from ..program.annals import Move
from ..program.transaction import Transaction
from ..ticks import TICK
from ..values.jsontext import to_json
from .base import DURABLE, Conflict
from .operations import Operation, after, error_of, too_many_rows
from .ordering import Make, Order, Shell
from .remote import Waiter
from .shared import Shared
from .standalone import StandaloneEngine
from .strong import row_of

NEW_RECORDS = 1 << 62
"""Keys of log records from here on are a transaction's own, until the proposal is applied."""

FEW_WRITES = WINDOW_KEYS // WINDOW
"""Transactions that write no more keys never fill the window of changes."""


class Agreed:
    """The transactions of one node on strong memory. All others it hands on to `shared`."""

    def __init__(
        self,
        order: Order,
        shared: Shared,
        local: StandaloneEngine,
        shell: Shell,
        waiter: Callable[[], Waiter],
    ) -> None:
        self._order = order
        self._shared = shared
        self._local = local
        self._shell = shell
        self._waiter = waiter
        self._strong = order.tables
        self._operations: dict[int, Operation] = {}
        self._last_operation = 0
        self._provisional = 0
        self._jitter = random.Random(shared.node_id)
        self._busy: dict[tuple[Table, Key], int] = {}
        self._busy_tables: dict[Table, dict[int, None]] = {}
        """The proposals in flight that write a table, in the order of their making."""

    def record_key(self, table: Table) -> Key:
        """The key of a new record: in strong logs a provisional one."""
        if not table.agreed:
            key: Key = self._shared.record_key(table)
            return key
        table.ready()
        self._provisional += 1
        return NEW_RECORDS + self._provisional

    # --- commits ---------------------------------------------------------------------------------

    def commit(self, transaction: Transaction) -> int:
        """Proposes what touches strong memory; the ticket is negative then."""
        wrote = TICK.get() is not None
        if not (wrote or self._strong.tables):
            return self._shared.commit(transaction)
        wrote = wrote or any(table.agreed for table in transaction.writes)
        if not wrote and not self._read_strong(transaction):
            return self._shared.commit(transaction)
        if not transaction.valid():
            raise Conflict
        spans = self._spans(transaction) if wrote and transaction.part_reads else ()
        blocker = self._blocker(transaction, spans)
        if blocker:
            return self._after(blocker)
        return self._propose(transaction, spans) if wrote else self._confirm_and_commit(transaction)

    def confirm(self, transaction: Transaction) -> int:
        """The ticket of a run that failed: what it had read must be true."""
        if not self._read_strong(transaction):
            return transaction.wait_for
        return self._confirm(transaction)

    @staticmethod
    def _read_strong(transaction: Transaction) -> bool:
        return (
            any(table.agreed for table, _ in transaction.key_reads)
            or any(table.agreed for table in transaction.shape_reads)
            or any(table.agreed for table in transaction.value_reads)
            or any(table.agreed for read in transaction.part_reads for table in read.tables)
        )

    def _spans(self, transaction: Transaction) -> tuple[Span, ...]:
        """The parts of strong tables that a transaction has read. Where the order cannot be told
        of a part, the transaction counts as having read all of its tables."""
        spans: list[Span] = []
        room = limits.SPAN_KEYS if self._order.takes_spans() else -1
        for read in transaction.part_reads:
            strong = [table for table in read.tables if table.agreed]
            if not strong:
                continue
            span = read.span()
            if len(span.seen) <= room and len(spans) < limits.SPANS and _travels(span, read.tables):
                spans.append(span)
                room -= len(span.seen)
            else:
                see = transaction.see_all if span.values else transaction.see_keys
                for table in strong:
                    see(table)
        return tuple(spans)

    def _blocker(self, transaction: Transaction, spans: tuple[Span, ...]) -> int:
        """A proposal in flight of this node that writes what the transaction reads or writes."""
        busy = self._busy
        if not busy:
            return 0
        for key in transaction.key_reads:
            if key in busy:
                return busy[key]
        for span in spans:
            for key in product(self._tables_of(span), span.seen if span.values else ()):
                if key in busy:
                    return busy[key]
        for table in (*transaction.shape_reads, *transaction.value_reads):
            if numbers := self._busy_tables.get(table):
                return next(reversed(numbers))
        for table, pending in transaction.writes.items():
            for key in pending.data:
                if (table, key) in busy:
                    return busy[table, key]
        return 0

    def _tables_of(self, span: Span) -> list[Table]:
        return [self._strong.tables[name] for name in (span.table, span.machine) if name]

    def _operation(self, follow: int) -> tuple[int, Operation]:
        self._last_operation += 1
        operation = Operation(follow)
        self._operations[self._last_operation] = operation
        return self._last_operation, operation

    def _after(self, blocker: int) -> int:
        """A ticket of something that runs again when the blocker is done."""
        number, operation = self._operation(DURABLE)
        before = self._operations[blocker]
        operation.tell = before.tell
        operation.blocker, operation.done = before, True
        return -number

    def _confirm_and_commit(self, transaction: Transaction) -> int:
        """Reads of strong memory, writes (if any) of other memory: these wait for the reads."""
        ticket = self._confirm(transaction)
        if transaction.writes:
            self._hold(-ticket, transaction)
        return ticket

    def _confirm(self, transaction: Transaction) -> int:
        number, operation = self._operation(transaction.wait_for)

        def ready(failure: Failure | None) -> None:
            if failure is not None:
                operation.error = error_of(failure)
            elif not transaction.valid():
                operation.again = True
            self._finished(number)

        if why := self._shell.astray() or self._order.absent():
            ready(Failure(why, definite=True))
        else:
            self._order.read(ready)
            self._shell.wake()
        return -number

    # --- proposals -------------------------------------------------------------------------------

    def _propose(self, transaction: Transaction, spans: tuple[Span, ...]) -> int:
        if why := self._shell.astray() or self._order.refusal():
            number, operation = self._operation(transaction.wait_for)
            operation.error = SomaError(why, NO_QUORUM)
            self._finished(number)
            return -number
        at = self._order.revision
        if len(transaction.writes) > 1:
            self._mind_all_rows(transaction)
        make = self._proposal(transaction, at, spans)
        number, operation = self._operation(transaction.wait_for)

        def done(answer: Outcome | Failure) -> None:
            if isinstance(answer, Failure):
                operation.error = error_of(answer)
            elif answer.refused == DEPOSED:
                operation.error = SomaError("this tick was served by another node", TOO_LATE)
            elif answer.refused:
                operation.again = True
            self._finished(number)

        try:
            self._order.propose(make, done)
        except Failure as failure:
            done(failure)
        except SomaError:
            del self._operations[number]
            raise
        else:
            self._hold(number, transaction)
        if len(operation.keys) > PART:
            self._order.breathe()
        self._shell.wake()
        return -number

    def _mind_all_rows(self, transaction: Transaction) -> None:
        written = transaction.writes.items()
        rows = sum(len(pending.data) for table, pending in written if table.agreed)
        if rows > limits.STRONG_ROWS:
            raise too_many_rows(f"{rows:,} rows")

    def _proposal(self, transaction: Transaction, at: int, spans: tuple[Span, ...]) -> Make:
        keys = tuple((t.name, key) for t, key in transaction.key_reads if t.agreed)
        shapes = tuple(t.name for t in transaction.shape_reads if t.agreed)
        tables = tuple(t.name for t in transaction.value_reads if t.agreed)
        writes: list[tuple[str, Key, Row | None]] = []
        steps: tuple[Steps, ...] = ()
        for table, pending in transaction.writes.items():
            if table.agreed:
                news: list[Move] = []
                items = sorted(pending.data.items())
                many = len(items) > PART
                for key, entry in with_pauses(items, self._order.breathe) if many else items:
                    row = None if entry is None else row_of(entry)
                    fresh = table.log and key >= NEW_RECORDS
                    if not fresh:
                        writes.append((table.name, key, row))
                    elif row is not None:
                        writes.append((table.name, APPENDED, row))
                    if entry.__class__ is Moved:
                        news += entry.news
                if news and table.beside is not None:
                    steps += ((table.name, table.beside.tell(news), table.beside.mark),)

        due, events = TICK.get(), self._emitted(transaction)
        spanning = bool(spans) or (len(writes) > FEW_WRITES and self._order.takes_spans())

        def make(given: TransactionId, oldest: int) -> Proposal:
            parts = given, oldest, at, keys, shapes, tables, tuple(writes), due, events
            return (
                Spanning(*parts, spans, steps=steps) if spanning else Proposal(*parts, steps=steps)
            )

        return make

    def _emitted(self, transaction: Transaction) -> tuple[Emitted, ...]:
        """What the transaction has emitted goes with it, and is told by each node that applies it;
        on this one by whoever waits for the transaction, as long as somebody does."""
        if not self._order.carries_events or not transaction.events:
            return ()
        transaction.agreed = True
        return tuple((e.name, to_json(list(e.args)), e.published) for e in transaction.events)

    def _hold(self, number: int, transaction: Transaction) -> None:
        """Keeps others off what the transaction writes, until the log has decided."""
        operation = self._operations[number]
        for table, pending in transaction.writes.items():
            keys = [(table, key) for key in pending.data]
            self._busy.update(dict.fromkeys(keys, number))
            operation.keys += keys
            self._busy_tables.setdefault(table, {})[number] = None
            if not table.agreed:
                if operation.local is None:
                    operation.local = Transaction(transaction.app)
                operation.local.writes[table] = pending

    def _finished(self, number: int) -> None:
        """The log has decided: writes of other memory follow, others may go on."""
        operation = self._operations[number]
        keys = operation.keys
        for table, key in keys if len(keys) <= PART else with_pauses(keys, self._order.breathe):
            if self._busy.get((table, key)) == number:
                del self._busy[table, key]
            self._busy_tables[table].pop(number, None)
        local = operation.local
        if local is not None and operation.error is None and not operation.again:
            try:
                operation.follow = max(operation.follow, self._shared.commit(local))
            except SomaError as error:
                operation.error = error
        operation.done = True
        told, operation.tell = operation.tell, []
        for tell in told:
            tell()
        if operation.abandoned:
            del self._operations[number]

    def sweep(self) -> None:
        """Proposes to delete expired entries, for all replicas, if that is up to this node."""
        for table in self._strong.tables.values():
            if late := self._order.overdue(table):
                self._propose_deletion(table.name, late)
                self._shell.wake()

    def _propose_deletion(self, table: str, late: list[Key]) -> None:
        keys = tuple((table, key) for key in late)
        writes = tuple((table, key, None) for key in late)
        at = self._order.revision

        def make(given: TransactionId, oldest: int) -> Proposal:
            return Proposal(given, oldest, at, keys, (), (), writes)

        try:
            self._order.propose(make, _forget_outcome)
        except Failure:
            return  # much is in flight: the next sweep will do

    # --- waiting ---------------------------------------------------------------------------------

    def pause_after(self, conflicts: int) -> float:
        """None at first, then up to a bound that doubles: nodes that want the same take turns."""
        if conflicts < 2:
            return 0.0
        most = min(limits.CONFLICT_PAUSE_SECONDS, 0.001 * 2.0**conflicts)
        return self._jitter.uniform(0.0, most)

    def when_decided(self, ticket: int, tell: Callable[[], None]) -> bool:
        """Has `tell` called, amid a turn of the service, when the log has decided on a ticket."""
        if ticket >= 0:
            return False
        operation = self._operations[-ticket]
        if (operation.blocker or operation).done:
            return False
        operation.tell.append(tell)
        return True

    async def wait_durable(self, ticket: int) -> None:
        """Returns when the ticket is durable. Raises Conflict when the handler must run again."""
        if ticket >= 0:
            await self._local.wait_durable(ticket)
            return
        operation = self._operations[-ticket]
        try:
            if not (operation.blocker or operation).done:
                event = self._waiter()
                operation.tell.append(event.set)
                await event.wait()
        finally:
            if operation.done:
                del self._operations[-ticket]
            else:
                operation.abandoned = True  # the caller is gone, the proposal goes on
        if operation.error is not None:
            raise operation.error
        if operation.blocker is not None:
            raise after(operation.blocker)
        if operation.again:
            raise Conflict
        if operation.follow > DURABLE:
            await self._local.wait_durable(operation.follow)


def _travels(span: Span, tables: tuple[Table, ...]) -> bool:
    """Whether all replicas can judge a span: they have its tables, no clock hides rows of them, and
    what the caller has given as its beginning fits into a message."""
    after = span.after
    if after is not None and (type(after) not in (str, int) or place(after)[1] & ROUGH):
        return False
    return all(table.agreed and table.rules.ttl is None for table in tables)


def _forget_outcome(_outcome: Outcome | Failure) -> None:
    return
