"""Begins and commits the transactions of a cluster node.

A transaction that touches neither strong memory nor a pending write commits on this node. One that
only reads strong memory is confirmed by the read index. All others go through `commit_queue.py`.
Both kinds get a negative ticket.
"""

from collections.abc import Callable, Mapping
from itertools import chain
from typing import cast

from ...core.backends.sqlite.engine import LocalCommit, StandaloneEngine
from ...core.backends.tables.log_tables import prepare_writes, provisional_key
from ...core.backends.tables.read_set import ReadSet
from ...core.backends.tables.reader import TableReader
from ...core.backends.tables.snapshot import EarlierRows
from ...core.backends.tables.table import Table
from ...core.base.timer_ticks import TICK
from ...core.errors import NO_QUORUM, UNAVAILABLE, UNKNOWN, SomaError
from ...core.protocols.wire.clocks import Clock
from ...core.storage.interface import DURABLE, Busy, Commit, Conflict, Mode, RunPlan
from ...core.storage.rows import Key
from ...core.storage.table_writes import TableWrites
from ...core.storage.value_codec import check_key
from ...core.txn.transaction import CURRENT
from ...core.txn.unplanned_reads import Unplanned
from ...core.values.json_codec import to_json
from ..eventual.remote_reads import Waiter
from ..eventual.replicated_memory import ReplicatedStore
from ..raft.errors import ConsensusFailure
from ..raft.proposal import Proposal, TransactionId, TurnRequest
from ..raft.replicated_state import CommandOutcome
from .admission import Admission
from .commit_queue import StrongCommitQueue
from .local_half import INTENT, LocalHalves
from .log_bypass import LogBypass
from .order_interface import EngineHost
from .ordered_ids import OrderedIds
from .pending_transaction import PendingTransaction
from .pending_writes import WHOLE
from .raft_driver import RaftSequencer
from .reader import NodeReader, NodeSnapshotReader
from .tickets import Outcome, Tickets, error_of

Writes = Mapping[Table, TableWrites]
AnyReader = NodeReader | TableReader

_IN_DOUBT = "no quorum: an earlier transaction on this node's memory is not decided yet"
_COMMITTED = "the transaction is committed, but this node could not store its local writes"


class StrongCommitter:
    """Commits one node's transactions on strong memory, and passes all others to `shared`."""

    def __init__(
        self,
        sequencer: RaftSequencer,
        shared: ReplicatedStore,
        local: StandaloneEngine,
        host: EngineHost,
        clock: Clock,
        waiter: Callable[[], Waiter],
        bypass: LogBypass,
        ids: OrderedIds,
    ) -> None:
        self._ids = ids
        self._bypass = bypass
        self._sequencer = sequencer
        self._shared = shared
        self._local = local
        self._host = host
        self._now = clock.monotonic
        self._waiter = waiter
        self.halted = ""
        """Why no transaction of any kind is accepted; empty while they are."""
        self.tickets = Tickets()
        self.halves = LocalHalves(sequencer, shared, local)
        self.queue = StrongCommitQueue(sequencer, self.halves, host)
        self._pending = self.queue.pending
        self.admission = Admission(shared.node_id, sequencer, self.queue, host, clock, waiter, ids)

    def _is_direct(self) -> bool:
        """Return whether transactions bypass the log. If not, the log reports what is wrong."""
        return self._bypass.is_open and not (self.halted or self._host.divergence_reason())

    def begin(self, plan: RunPlan) -> AnyReader:
        """See `Store.begin`."""
        # The bypass cannot close before an atomic run ends. A member whose peers have left still
        # takes its ids from the log, for which a run needs its plan.
        if plan.mode is Mode.ATOMIC and self._is_direct() and not self._ids.is_in_use:
            return self._shared.reader()
        root = self._shared.reader(ReadSet())
        grant = plan.admission
        # The rerun of a read-only handler reads a snapshot, which later writes do not invalidate.
        if grant is not None and plan.read_only and plan.runs and plan.mode is not Mode.ATOMIC:
            earlier = plan.snapshot = EarlierRows(self._local.tables, root.clock)
            reader: NodeReader = NodeSnapshotReader(root, earlier, plan)
        else:
            visible = self._pending.overlay if self.admission.speculates(plan) else {}
            reader = NodeReader(root, visible, plan)
        reader.fresh = grant is not None and grant.fresh
        return reader

    def ordered_id_after(self, table: Table, last: int) -> int:
        """See `Store.id_after`. Raises NotFetched or Unplanned if the call has too few ids."""
        transaction = CURRENT.get()
        reader = cast("NodeReader", transaction.base)  # or a wrapper that passes attributes on
        # The stored row is that of the node's last commit, which says nothing about this call.
        reader.reads.keys.pop((table, "next_id"), None)
        pending = transaction.writes.get(table)
        is_own = pending is not None and "next_id" in pending.data
        above = max(last if is_own else 0, self._shared.ids.floor(table.name))
        grant = reader.plan.admission
        try:
            return self._ids.id_after(reader.plan, grant and grant.ids, table.name, above)
        except Unplanned:
            reader.note_lack_of_ids()
            raise

    # --- commits ---------------------------------------------------------------------------------

    def commit(self, transaction: Commit[Table, AnyReader]) -> int:
        """See `Store.commit`."""
        if self.halted:
            raise SomaError(self.halted, UNAVAILABLE)
        reader = transaction.base
        if not isinstance(reader, NodeReader):
            # The run began while the bypass was open, and recorded no reads that could be
            # validated.
            if not self._bypass.is_open:
                raise Conflict
            return self._bypass.commit(LocalCommit(reader, transaction.writes))
        if reader.lacks_ids:
            raise Unplanned
        writes = {table: pending for table, pending in transaction.writes.items() if pending.data}
        tick = TICK.get()
        if not writes and tick is None:
            return self.confirm(reader)
        self._shared.attach_remote_states(reader.root, writes)
        if self._is_direct():
            self._validate(reader)
            reader.root.reads = None
            return self._bypass.commit(LocalCommit(reader.root, writes))
        prepare_writes(writes, provisional_key)
        proposes = tick is not None or any(table.strong for table in writes)
        if proposes:
            self.admission.note_tables(reader.plan, chain(writes, reader.reads.tables()))
        # An atomic run never suspended, so no row on this node has changed under it. Commits that
        # this node has not applied yet are caught when the proposal is validated in log order.
        if reader.plan.mode is not Mode.ATOMIC:
            self._validate(reader)
        self.admission.check_reservations(reader.plan, writes)
        # A run that has read pending writes commits after them, or fails with them. One that could
        # not see them has read rows that are about to change, and must wait.
        sources = self._sources(reader)
        if sources and not self.admission.speculates(reader.plan):
            if (row := self._pending.unseen_write(reader.reads)) is not None:
                raise Busy(row[0].name, row)
            sources = {}
        if self.halves.in_doubt and any(
            table.log and table in self._pending.overlay for table in writes
        ):
            raise self._blocked_by_doubt()  # the records in doubt must come first
        # Skipping the queue is safe only if no other node and no pending commit can affect this.
        if not (proposes or sources or _reads_strong(reader) or self._pending.predecessors(writes)):
            reader.root.reads = None  # validated above
            return self._shared.commit(LocalCommit(reader.root, writes))
        pending_transaction = self._pending_transaction(reader, writes, sources)
        pending_transaction.tick = tick
        if proposes and transaction.events:
            transaction.events_replicated = True
            forms = (event.wire_form for event in transaction.events)
            pending_transaction.events = tuple(
                (name, to_json(content), published) for name, content, published in forms
            )
        return self._enqueue(pending_transaction)

    def confirm(self, reader: NodeReader) -> int:
        """See `Store.confirm`."""
        if reader.lacks_ids:
            raise Unplanned
        snapshot = isinstance(reader, NodeSnapshotReader) and not reader.earlier.broken
        if not (snapshot or reader.plan.mode is Mode.ATOMIC):
            self._validate_read_only(reader)
        try:
            sources = self._sources(reader)
        except SomaError as error:
            return self.tickets.issue(Outcome(failure=error, done=True))
        if sources and self.admission.speculates(reader.plan):
            return self._enqueue(self._pending_transaction(reader, {}, sources))
        if not _reads_strong(reader) or reader.fresh or self._is_direct():
            return self._local.ticket_after(reader.root.wait_for)
        # This replica may lag. Once it has applied the read index, it has every commit that was
        # acknowledged before the call, so reads that are unchanged by then are linearizable.
        outcome = Outcome(reader.root.wait_for)

        def ready(failure: ConsensusFailure | None) -> None:
            try:
                if failure is not None:
                    raise error_of(failure)
                self._validate_read_only(reader)
            except (SomaError, Conflict) as error:
                outcome.decide(error.with_traceback(None))
            else:
                outcome.decide()

        self.admission.read_index(ready)
        return self.tickets.issue(outcome)

    def _validate_read_only(self, reader: NodeReader) -> None:
        """Raise Conflict if the reads are outdated. The next runs then wait for a read index."""
        try:
            self._validate(reader)
        except Conflict as conflict:
            if _reads_strong(reader):
                self.admission.note_outdated(reader.plan)
            raise Conflict(conflict.table) from None  # it waits for no row

    @staticmethod
    def _validate(reader: NodeReader) -> None:
        """Raise Conflict if the committed rows that a run has read have changed since."""
        if isinstance(reader, NodeSnapshotReader):
            reader.earlier.validate(reader.reads)
        else:
            reader.reads.validate()

    def _sources(self, reader: NodeReader) -> dict[PendingTransaction, None]:
        """Return the pending transactions that write what a run has read.

        Raises SomaError if one is in doubt, and Busy if their effect on the run is not known yet.
        """
        if not self._pending.transactions:
            return {}
        sources = self._pending.sources(reader.reads)
        if any(source.in_doubt for source in sources):
            raise self._blocked_by_doubt()
        table = reader.evicts_from
        if table is None and reader.writes is self._pending.overlay:
            table = self._pending.unsettled(reader.reads, self._local.clock)
        if table is not None:
            raise Busy(table.name, (table, WHOLE))
        return sources

    def _blocked_by_doubt(self) -> Busy | SomaError:
        """Return Busy if a fence is about to resolve the intent in doubt, and otherwise an
        error."""
        if self.halves.resolve():
            self._host.wake()
        if self.halves.fence is None:
            return SomaError(_IN_DOUBT, NO_QUORUM)
        return Busy(INTENT, (self.halves.intents, WHOLE))

    def _pending_transaction(
        self, reader: NodeReader, writes: Writes, sources: dict[PendingTransaction, None]
    ) -> PendingTransaction:
        """Return a transaction for the queue. Raises SomaError if it can never be committed."""
        id_counters = {
            table: writes[table] for table in writes if self._shared.is_id_counter(table)
        }
        others = (
            {table: writes[table] for table in writes if table not in id_counters}
            if id_counters
            else writes
        )
        transaction = PendingTransaction(reader.reads, others, self._sequencer.revision)
        transaction.sources = sources
        transaction.encode_writes(self._sequencer)
        transaction.encode_reads()
        if transaction.has_local_writes:
            if self.halves.in_doubt:
                raise self._blocked_by_doubt()
            for table in (table for table in others if not (table.strong or table.log)):
                for key in others[table].data:
                    check_key(key)
        # An id is used up whatever the outcome, so transactions do not contend for the counter.
        ticket = self.halves.commit(id_counters) if id_counters else DURABLE
        for table in id_counters:
            reader.reads.keys.pop((table, "next_id"), None)
        transaction.outcome.local_ticket = max(reader.root.wait_for, ticket)
        return transaction

    def _enqueue(self, transaction: PendingTransaction) -> int:
        """Queue a transaction and return its ticket. During a turn it waits for a group."""
        self.queue.add(transaction, hold=self.admission.turns.running > 0)
        return self.tickets.issue(transaction.outcome)

    async def wait_durable(self, ticket: int) -> None:
        """See `Store.wait_durable`."""
        outcome = self.tickets.collect(ticket) if ticket < 0 else Outcome(ticket, done=True)
        await outcome.wait(self._waiter)
        try:
            if outcome.failure is not None:
                raise outcome.failure
            if outcome.local_ticket > DURABLE:
                await self._local.wait_durable(outcome.local_ticket)
        except SomaError as error:
            if not outcome.committed:
                raise
            # The strong writes stand, so the client must not be told that a retry is safe.
            raise SomaError(f"{_COMMITTED}: {error}", UNKNOWN) from error

    # --- background work --------------------------------------------------------------------------

    def poll(self) -> None:
        """Propose what is due. The Raft driver calls this before it sends anything."""
        self.queue.release()
        self.admission.turns.poll(self._now(), self.queue.has_unsent)
        self.halves.resolve()
        self._bypass.poll(bool(self._pending.transactions))

    def on_turn(self, node: str, request: TurnRequest) -> None:
        """Apply a turn request from the log."""
        self.admission.turns.observe(node, request, self._now())
        self._host.wake()

    def sweep(self) -> int:
        """Propose to delete some expired rows, if that is this node's duty. Returns a ticket."""
        self.queue.release()
        if self.halves.resolve():
            self._host.wake()
        for table in self._sequencer.tables.tables.values():
            if expired_keys := self._sequencer.overdue(table):
                if not self._bypass.is_open:
                    return self.tickets.issue(self._propose_deletion(table.name, expired_keys))
                deletions = TableWrites()
                for key in expired_keys:
                    deletions.put(key, None)
                return self._local.commit(LocalCommit(self._local.hints(), {table: deletions}))
        return DURABLE

    def _propose_deletion(self, table: str, expired_keys: list[Key]) -> Outcome:
        """Propose to delete expired keys, unless any of them is written again first."""
        keys = tuple((table, key) for key in expired_keys)
        writes = tuple((table, key, None) for key in expired_keys)
        at = self._sequencer.revision
        outcome = Outcome()

        def make(transaction_id: TransactionId, oldest: int) -> Proposal:
            return Proposal(transaction_id, oldest, at, keys, (), (), writes)

        def done(response: CommandOutcome | ConsensusFailure) -> None:
            if isinstance(response, ConsensusFailure):
                outcome.decide(error_of(response))
            else:
                outcome.decide(Conflict(table) if response.rejection else None)

        try:
            self._sequencer.propose(make, done)
        except ConsensusFailure as failure:
            done(failure)
        self._host.wake()
        return outcome


def _reads_strong(reader: NodeReader) -> bool:
    return any(table.strong for table in reader.reads.tables())
