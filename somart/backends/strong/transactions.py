"""Commits transactions on strong memory through a `Sequencer`.

A transaction that touches no strong memory commits as in any cluster. One that does gets a negative
ticket, and its response waits until the proposal is applied on this node or, if it wrote nothing,
until the sequencer has confirmed its reads. Node-local slots change together with the strong ones,
when the proposal is applied.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from itertools import product

from ...base import limits
from ...base.timer_ticks import TICK
from ...errors import DEPOSED as TOO_LATE
from ...errors import NO_QUORUM, UNAVAILABLE, SomaError
from ...protocols.raft.keepalive import PART, stream_with_keepalive
from ...protocols.raft.proposal import (
    APPENDED,
    Emitted,
    Key,
    Proposal,
    RangeProposal,
    Row,
    Steps,
    TransactionId,
)
from ...protocols.raft.replicated_state import DEPOSED, WINDOW, WINDOW_KEYS, CommandOutcome
from ...protocols.raft.service import ConsensusFailure
from ...storage.index_keys import ROUGH, index_key
from ...storage.interface import DURABLE, Conflict
from ...storage.range_reads import RangeRead
from ...storage.rows import Move, TransitionEntry
from ...txn.transaction import Transaction
from ...values.json_codec import to_json
from ..eventual.remote_reads import Waiter
from ..eventual.replicated_memory import ReplicatedStore
from ..sqlite.engine import StandaloneEngine
from ..tables.table import Table
from .order_interface import EngineHost, Make, Sequencer
from .pending_operations import PendingOperation, after, error_of, too_many_rows
from .tables import row_of

NEW_RECORDS = 1 << 62
"""Keys of log records from here on are a transaction's own, until the proposal is applied."""

FEW_WRITES = WINDOW_KEYS // WINDOW
"""Transactions that write no more keys never fill the window of changes."""


class StrongCommitter:
    """Commits one node's transactions on strong memory, and passes all others to `shared`."""

    def __init__(
        self,
        order: Sequencer,
        shared: ReplicatedStore,
        local: StandaloneEngine,
        shell: EngineHost,
        waiter: Callable[[], Waiter],
    ) -> None:
        self._order = order
        self._shared = shared
        self._local = local
        self._shell = shell
        self._waiter = waiter
        self._strong = order.tables
        self.halted = ""
        """Why no transaction of any kind is accepted; empty while they are."""
        self._operations: dict[int, PendingOperation] = {}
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
        if self.halted:
            raise SomaError(self.halted, UNAVAILABLE)
        wrote = TICK.get() is not None
        if not (wrote or self._strong.tables):
            return self._shared.commit(transaction)
        wrote = wrote or any(table.agreed for table in transaction.writes)
        if not wrote and not self._has_strong_reads(transaction):
            return self._shared.commit(transaction)
        if not transaction.valid():
            raise Conflict
        spans = self._read_ranges(transaction) if wrote and transaction.part_reads else ()
        blocker = self._blocker(transaction, spans)
        if blocker:
            return self._retry_after(blocker)
        return self._propose(transaction, spans) if wrote else self._confirm_and_commit(transaction)

    def confirm(self, transaction: Transaction) -> int:
        """The ticket of a run that failed: what it had read must be true."""
        if not self._has_strong_reads(transaction):
            return transaction.wait_for
        return self._confirm(transaction)

    @staticmethod
    def _has_strong_reads(transaction: Transaction) -> bool:
        return (
            any(table.agreed for table, _ in transaction.key_reads)
            or any(table.agreed for table in transaction.shape_reads)
            or any(table.agreed for table in transaction.value_reads)
            or any(table.agreed for read in transaction.part_reads for table in read.tables)
        )

    def _read_ranges(self, transaction: Transaction) -> tuple[RangeRead, ...]:
        """The parts of strong tables that a transaction has read. Where the order cannot be told
        of a part, the transaction counts as having read all of its tables."""
        spans: list[RangeRead] = []
        room = limits.SPAN_KEYS if self._order.supports_range_reads() else -1
        for read in transaction.part_reads:
            strong = [table for table in read.tables if table.agreed]
            if not strong:
                continue
            span = read.span()
            if (
                len(span.seen) <= room
                and len(spans) < limits.SPANS
                and _is_replicable_range(span, read.tables)
            ):
                spans.append(span)
                room -= len(span.seen)
            else:
                see = transaction.track_table if span.values else transaction.track_keys
                for table in strong:
                    see(table)
        return tuple(spans)

    def _blocker(self, transaction: Transaction, spans: tuple[RangeRead, ...]) -> int:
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

    def _tables_of(self, span: RangeRead) -> list[Table]:
        return [self._strong.tables[name] for name in (span.table, span.machine) if name]

    def _new_operation(self, follow: int) -> tuple[int, PendingOperation]:
        self._last_operation += 1
        operation = PendingOperation(follow)
        self._operations[self._last_operation] = operation
        return self._last_operation, operation

    def _retry_after(self, blocker: int) -> int:
        """A ticket of something that runs again when the blocker is done."""
        number, operation = self._new_operation(DURABLE)
        before = self._operations[blocker]
        operation.tell = before.tell
        operation.blocker, operation.done = before, True
        return -number

    def _confirm_and_commit(self, transaction: Transaction) -> int:
        """Reads of strong memory, writes (if any) of other memory: these wait for the reads."""
        ticket = self._confirm(transaction)
        if transaction.writes:
            self._lock_writes(-ticket, transaction)
        return ticket

    def _confirm(self, transaction: Transaction) -> int:
        number, operation = self._new_operation(transaction.wait_for)

        def ready(failure: ConsensusFailure | None) -> None:
            if failure is not None:
                operation.error = error_of(failure)
            elif not transaction.valid():
                operation.again = True
            self._on_decided(number)

        if why := self._shell.divergence_reason() or self._order.absent():
            ready(ConsensusFailure(why, definite=True))
        else:
            self._order.read(ready)
            self._shell.wake()
        return -number

    # --- proposals -------------------------------------------------------------------------------

    def _propose(self, transaction: Transaction, spans: tuple[RangeRead, ...]) -> int:
        if why := self._shell.divergence_reason() or self._order.refusal():
            number, operation = self._new_operation(transaction.wait_for)
            operation.error = SomaError(why, NO_QUORUM)
            self._on_decided(number)
            return -number
        at = self._order.revision
        if len(transaction.writes) > 1:
            self._check_row_limit(transaction)
        make = self._proposal(transaction, at, spans)
        number, operation = self._new_operation(transaction.wait_for)

        def done(answer: CommandOutcome | ConsensusFailure) -> None:
            if isinstance(answer, ConsensusFailure):
                operation.error = error_of(answer)
            elif answer.refused == DEPOSED:
                operation.error = SomaError("this tick was served by another node", TOO_LATE)
            elif answer.refused:
                operation.again = True
            self._on_decided(number)

        try:
            self._order.propose(make, done)
        except ConsensusFailure as failure:
            done(failure)
        except SomaError:
            del self._operations[number]
            raise
        else:
            self._lock_writes(number, transaction)
        if len(operation.keys) > PART:
            self._order.send_keepalives()
        self._shell.wake()
        return -number

    def _check_row_limit(self, transaction: Transaction) -> None:
        written = transaction.writes.items()
        rows = sum(len(pending.data) for table, pending in written if table.agreed)
        if rows > limits.STRONG_ROWS:
            raise too_many_rows(f"{rows:,} rows")

    def _proposal(self, transaction: Transaction, at: int, spans: tuple[RangeRead, ...]) -> Make:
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
                for key, entry in (
                    stream_with_keepalive(items, self._order.send_keepalives) if many else items
                ):
                    row = None if entry is None else row_of(entry)
                    fresh = table.log and key >= NEW_RECORDS
                    if not fresh:
                        writes.append((table.name, key, row))
                    elif row is not None:
                        writes.append((table.name, APPENDED, row))
                    if entry.__class__ is TransitionEntry:
                        news += entry.news
                if news and table.beside is not None:
                    steps += ((table.name, table.beside.tell(news), table.beside.mark),)

        due, events = TICK.get(), self._emitted_events(transaction)
        spanning = bool(spans) or (len(writes) > FEW_WRITES and self._order.supports_range_reads())

        def make(given: TransactionId, oldest: int) -> Proposal:
            parts = given, oldest, at, keys, shapes, tables, tuple(writes), due, events
            return (
                RangeProposal(*parts, spans, steps=steps)
                if spanning
                else Proposal(*parts, steps=steps)
            )

        return make

    def _emitted_events(self, transaction: Transaction) -> tuple[Emitted, ...]:
        """What the transaction has emitted goes with it, and is told by each node that applies it;
        on this one by whoever waits for the transaction, as long as somebody does."""
        if not self._order.carries_events or not transaction.events:
            return ()
        transaction.agreed = True
        return tuple((e.name, to_json(list(e.args)), e.published) for e in transaction.events)

    def _lock_writes(self, number: int, transaction: Transaction) -> None:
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

    def _on_decided(self, number: int) -> None:
        """The log has decided: writes of other memory follow, others may go on."""
        operation = self._operations[number]
        keys = operation.keys
        for table, key in (
            keys if len(keys) <= PART else stream_with_keepalive(keys, self._order.send_keepalives)
        ):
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
            self._order.propose(make, _ignore_outcome)
        except ConsensusFailure:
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


def _is_replicable_range(span: RangeRead, tables: tuple[Table, ...]) -> bool:
    """Whether all replicas can judge a span: they have its tables, no clock hides rows of them, and
    what the caller has given as its beginning fits into a message."""
    after = span.after
    if after is not None and (type(after) not in (str, int) or index_key(after)[1] & ROUGH):
        return False
    return all(table.agreed and table.rules.ttl is None for table in tables)


def _ignore_outcome(_outcome: CommandOutcome | ConsensusFailure) -> None:
    return
