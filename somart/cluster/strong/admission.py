"""Decides when a transaction of a cluster node runs, so that it is unlikely to run in vain.

* A handler that only reads, and has found its reads outdated, first waits for the read index.
* A rerun that was kept from a row by a pending write reserves the row and waits for that write.
* A handler that keeps losing against other nodes waits for this node's turn.
* A handler that draws ids first waits for their reservation.

A node whose transaction has lost twice names that handler's tables in a `TurnRequest`. For a few
seconds, the handlers that use these tables then run only during their node's turn. Requests travel
through the log, so all nodes see the same queue, and a node whose turn begins has applied all that
its predecessor wrote.

Turns only avoid conflicts. Every proposal is still validated, so nothing depends on nodes agreeing
about the queue, and a node that has waited too long simply takes the turn.
"""

import random
from collections.abc import Callable, Hashable, Iterable, Mapping
from typing import cast

lazy import trio

from ...core.backends.tables.table import Table
from ...core.base import limits
from ...core.protocols.wire.clocks import Clock
from ...core.storage.interface import AdmissionControl, Busy, Mode, RunPlan
from ...core.storage.table_writes import TableWrites
from ..eventual.remote_reads import Waiter
from ..raft.errors import ConsensusFailure
from ..raft.proposal import Proposal, TransactionId, TurnRequest
from .commit_queue import StrongCommitQueue
from .order_interface import EngineHost
from .ordered_ids import CallIds, OrderedIds
from .pending_writes import WHOLE, RowId, TransactionSet
from .raft_driver import RaftSequencer
from .tickets import Outcome, error_of, lacks_quorum, not_attempted_error

_LOSSES_BEFORE_TURNS = 2
_LOSSES_BEFORE_PAUSES = 4
"""Turns do not help against a node that has stopped waiting for its own."""
_RUNS_BEFORE_TABLE_LOCK = 3
"""Reserving a whole table holds up unrelated writers, so it is the last resort."""

Send = Callable[[TurnRequest, Callable[[], None]], None]
"""Proposes a request, and calls back when it is applied or has failed."""

_SELF = ""
"""The name under which a node sees its own requests."""


class Turns:
    """One node's view of the queue. Times are monotonic milliseconds."""

    def __init__(self, send: Send) -> None:
        self._send = send
        self._queue: list[str] = []
        """The nodes that want a turn, in log order. The first one has it."""
        self._contended_tables: set[str] = set()
        self._contended_until = 0
        self._unannounced: set[str] = set()
        """Contended tables that this node has not named in a request yet."""
        self._waiting: dict[Callable[[], None], None] = {}
        self._sending = False
        """Whether a request of this node is on its way through the log."""
        self._holds_turn = False
        self._was_used = False
        """Whether this node's last turn admitted a run. Its clients are then likely to return."""
        self._since = 0
        """When the queue last moved, or this node began to wait for it."""
        self.running = 0
        """The number of runs that this turn has admitted and that have not left yet."""

    def blocks(self, tables: Iterable[str]) -> bool:
        """Return whether a handler that uses these tables has to `wait`."""
        if not self._contended_tables or (self._holds_turn and self._queue == [_SELF]):
            return False
        return not self._contended_tables.isdisjoint(tables)

    def require_turns(self, tables: Iterable[str], now: int) -> None:
        """Make all nodes take turns at these tables."""
        if new := set(tables) - self._contended_tables:
            self._unannounced |= new
            self._contend(new, now)

    def _contend(self, tables: Iterable[str], now: int) -> None:
        self._contended_tables.update(tables)
        self._contended_until = now + limits.TURNS_MS

    def wait(self, admit: Callable[[], None]) -> None:
        """Call `admit` when a run may begin. `leave` must follow the run."""
        self._waiting[admit] = None

    def leave(self, admit: Callable[[], None]) -> None:
        """End a run, or withdraw one that is still waiting."""
        if admit in self._waiting:
            del self._waiting[admit]
        else:
            self.running -= 1

    def observe(self, node: str, request: TurnRequest, now: int) -> None:
        """Apply a request from the log."""
        queue = self._queue
        if request.tables:
            self._contend(request.tables, now)
        if request.passes and node in queue:
            del queue[: queue.index(node) + 1]  # it has given up on those before it
            self._since = now
            self._holds_turn = self._holds_turn and _SELF in queue
        if request.wants and node not in queue:
            queue.append(node)

    def poll(self, now: int, has_unsent: bool) -> None:
        """Begin, end or ask for a turn. `has_unsent`: some commits are not proposed yet."""
        if self._contended_tables and now >= self._contended_until:
            self._contended_tables.clear()
            self._unannounced.clear()
            self._admit_all()
        if self._sending:
            return
        is_first = self._queue[:1] == [_SELF]
        is_late = now - self._since > limits.TURN_MS
        if self._holds_turn:
            if self._queue == [_SELF] and self._contended_tables:  # no other node is waiting
                self._admit_all()
            elif is_late or not (self.running or has_unsent):
                self._holds_turn = False
                self._request(now, passes=True)
        elif is_first or (self._waiting and _SELF in self._queue and is_late):
            self._holds_turn = True
            self._since = now
            self._was_used = bool(self._waiting)
            self._admit_all()
            if not self.running:  # the turn is not needed, so pass it on at once
                self.poll(now, has_unsent)
        elif self._waiting and _SELF not in self._queue:
            self._request(now, passes=False)

    def give_up(self) -> None:
        """Let all waiting runs begin, because the log cannot be written."""
        self._contended_tables.clear()
        self._unannounced.clear()
        self._admit_all()

    def _admit_all(self) -> None:
        waiting, self._waiting = self._waiting, {}
        self.running += len(waiting)
        for admit in waiting:
            admit()

    def _request(self, now: int, passes: bool) -> None:
        """Propose a turn request, which ends this node's turn if `passes`."""
        tables = tuple(sorted(self._unannounced))
        self._unannounced.clear()
        self._sending = True
        self._since = now
        wants = bool(self._waiting or (self._was_used and self._contended_tables))
        self._send(TurnRequest(passes, wants, tables), self._on_sent)

    def _on_sent(self) -> None:
        self._sending = False


class Grant:
    """What one run holds from its admission until `Admission.leave`.

    * `fresh`: the read index was applied after its call began.
    * `row`: the row that it has reserved.
    * `turn`: its place in `Turns`.
    * `ids`: the ids of its call, which the next run takes over.
    """

    __slots__ = ("fresh", "ids", "row", "turn")

    def __init__(self, ids: CallIds) -> None:
        self.ids = ids
        self.fresh = False
        self.row: RowId | None = None
        self.turn: Callable[[], None] | None = None


class Admission(AdmissionControl):
    """Admits the runs of one node."""

    def __init__(
        self,
        node: str,
        sequencer: RaftSequencer,
        queue: StrongCommitQueue,
        host: EngineHost,
        clock: Clock,
        waiter: Callable[[], Waiter],
        ids: OrderedIds,
    ) -> None:
        self._ids = ids
        self._sequencer = sequencer
        self._pending = queue.pending
        self._halves = queue.halves
        self._host = host
        self._now = clock.monotonic
        self._waiter = waiter
        self._jitter = random.Random(node)
        self.turns = Turns(self._send)
        self._requests_without_quorum = 0
        self._tables: dict[Hashable, frozenset[str]] = {}
        """The strong tables that each handler has used in runs that wrote any."""
        self._outdated: dict[Hashable, int] = {}
        """The handlers whose reads were outdated lately, and until when that counts."""
        self._reserved: dict[RowId, RunPlan] = {}
        """The run that has reserved each row, or each table under the key WHOLE."""

    # --- what runs have shown ---------------------------------------------------------------------

    def note_tables(self, plan: RunPlan, tables: Iterable[Table]) -> None:
        """Record the tables of a run that writes strong memory."""
        known = self._tables.get(plan.name, frozenset())
        self._tables[plan.name] = known.union([table.name for table in tables if table.strong])

    def note_outdated(self, plan: RunPlan) -> None:
        """Record that the strong reads of a run without writes were outdated."""
        self._outdated[plan.name] = self._now() + limits.TURNS_MS

    def _was_outdated(self, plan: RunPlan) -> bool:
        return plan.name in self._outdated and self._now() < self._outdated[plan.name]

    def check_reservations(self, plan: RunPlan, writes: Mapping[Table, TableWrites]) -> None:
        """Raise Busy if a run writes a row that a rerun has reserved."""
        for (table, key), holder in self._reserved.items():
            if holder is plan or plan.nested or plan.exclusive or table not in writes:
                continue
            if key is WHOLE or key in writes[table].data:
                raise Busy(table.name, (table, key))

    # --- admitting --------------------------------------------------------------------------------

    def speculates(self, plan: RunPlan) -> bool:
        """Return whether a run reads pending writes. It then cannot pass them on to anyone."""
        return plan.mode is Mode.ATOMIC and not plan.read_only

    def admits(self, plan: RunPlan) -> bool:
        """See `AdmissionControl.admits`."""
        if self._ids.expects_ids(plan):
            return False
        if plan.read_only:
            return not self._was_outdated(plan)
        return not self.turns.blocks(self._tables.get(plan.name, ()))

    async def admit(self, plan: RunPlan) -> None:
        """See `AdmissionControl.admit`."""
        grant = plan.admission = plan.admission or Grant(self._ids.for_call(plan))
        if grant.ids.wanted:
            plan.read_only = False  # its last run may have ended before its first write
            await self._ids.prepare(grant.ids)
        if plan.read_only:
            conflict_table = "" if plan.conflict is None else plan.conflict.table
            if self._was_outdated(plan) or conflict_table in self._sequencer.tables.tables:
                await self._await_read_index()
                grant.fresh = True
            return
        # A `Busy` run has only met a pending write of this node, and waits for that below.
        if plan.conflicts and not isinstance(plan.conflict, Busy):
            await self._back_off(plan.conflicts)
        if not (plan.nested or plan.exclusive):
            await self._await_turn(plan, grant)
        if isinstance(plan.conflict, Busy) and (fence := self._halves.fence) is not None:
            await self._await_outcome(fence)
        if plan.exclusive:
            await self._await_decisions(dict(self._pending.transactions))
        elif isinstance(plan.conflict, Busy):
            row = cast("RowId", plan.conflict.row)
            if not plan.nested and (row[1] is not WHOLE or plan.runs >= _RUNS_BEFORE_TABLE_LOCK):
                grant.row = row
                self._reserved[row] = plan
            # A run that reads pending writes need not wait for the writer of a single row.
            if row[1] is WHOLE or not self.speculates(plan):
                await self._await_decisions(self._pending.writers_of(row))

    def leave(self, plan: RunPlan) -> None:
        """See `AdmissionControl.leave`."""
        grant, plan.admission = plan.admission, None
        if grant is None:
            return
        self._ids.finish_run(plan, grant.ids)
        if grant.ids.reserved or grant.ids.wanted:
            plan.admission = Grant(grant.ids)
        if grant.row is not None and self._reserved.get(grant.row) is plan:
            del self._reserved[grant.row]
        if grant.turn is not None:
            self.turns.leave(grant.turn)
            self._host.wake()

    async def _await_read_index(self) -> None:
        """Wait until all acknowledged writes are applied on this node. Raises SomaError."""
        outcome = Outcome()
        self.read_index(lambda failure: outcome.decide(error_of(failure) if failure else None))
        await outcome.wait(self._waiter)
        if outcome.failure is not None:
            raise outcome.failure

    def read_index(self, ready: Callable[[ConsensusFailure | None], None]) -> None:
        """Call `ready` when everything acknowledged before now is applied on this node."""
        if reason := self._host.divergence_reason() or self._sequencer.unavailable_reason():
            ready(ConsensusFailure(reason, definite=True))
        else:
            self._sequencer.read(ready)
            self._host.wake()

    async def _await_decisions(self, transactions: TransactionSet) -> None:
        """Wait for pending transactions, except those that only a fence can decide."""
        for transaction in transactions:
            if not transaction.in_doubt:
                await self._await_outcome(transaction.outcome)

    async def _await_outcome(self, outcome: Outcome) -> None:
        """Wait for another transaction. Raises SomaError if that one found no quorum."""
        await outcome.wait(self._waiter)
        if lacks_quorum(outcome.failure):
            raise not_attempted_error()

    async def _back_off(self, losses: int) -> None:
        """Back off for a random time up to a bound that doubles with each loss."""
        if losses >= _LOSSES_BEFORE_PAUSES:
            max_seconds = min(limits.CONFLICT_PAUSE_SECONDS, 0.001 * 2.0**losses)
            await trio.sleep(self._jitter.uniform(0.0, max_seconds))

    # --- turns ------------------------------------------------------------------------------------

    async def _await_turn(self, plan: RunPlan, grant: Grant) -> None:
        """Wait for this node's turn if the handler uses contended tables.

        Raises SomaError if the request for it finds no quorum, rather than wait for one again.
        """
        tables = self._tables.get(plan.name, ())
        if plan.conflicts >= _LOSSES_BEFORE_TURNS:
            self.turns.require_turns(tables, self._now())
        if self.turns.blocks(tables):
            event = self._waiter()

            def admit() -> None:
                event.set()

            grant.turn = admit
            self.turns.wait(admit)
            self._host.wake()
            earlier_failures = self._requests_without_quorum
            await event.wait()
            if self._requests_without_quorum > earlier_failures:
                raise not_attempted_error()

    def _send(self, request: TurnRequest, sent: Callable[[], None]) -> None:
        """Propose a turn request as an empty transaction, and call `sent` on any outcome."""
        sequencer = self._sequencer

        def make(transaction_id: TransactionId, oldest: int) -> Proposal:
            return Proposal(
                transaction_id, oldest, sequencer.revision, (), (), (), (), turn=request
            )

        def done(outcome: object) -> None:
            sent()
            if isinstance(outcome, ConsensusFailure):
                self.turns.give_up()
            else:
                self._host.wake()

        def decided(outcome: object) -> None:
            if isinstance(outcome, ConsensusFailure) and lacks_quorum(error_of(outcome)):
                self._requests_without_quorum += 1
            done(outcome)

        try:
            if reason := sequencer.rejection():
                raise ConsensusFailure(reason, definite=True)
            sequencer.propose(make, decided)
        except ConsensusFailure as failure:
            done(failure)
