"""Group commit of strong transactions (design/consensus.md). This module performs no I/O.

A transaction that touches no row of a pending one is proposed at once. Others are held until their
predecessors are decided, and are then merged into one proposal. A hot row therefore takes one round
of consensus for all the transactions that arrived during the previous round.

The order of `commit` calls is a serial order of this node's transactions. Only a change from
elsewhere can invalidate one of them, and with it those that have read its writes.
"""

from collections.abc import Callable, Mapping
from functools import partial

from ...core.backends.tables.read_set import ReadSet
from ...core.backends.tables.table import Table
from ...core.base import limits
from ...core.errors import DEPOSED as TOO_LATE
from ...core.errors import NO_QUORUM, UNKNOWN, SomaError
from ...core.storage.interface import Conflict
from ...core.storage.readers import size_advice
from ...core.storage.table_writes import TableWrites
from ..raft.errors import ConsensusFailure
from ..raft.keepalive import KEEPALIVE_ROWS
from ..raft.replicated_state import DEPOSED, CommandOutcome
from .local_half import LocalHalves, merge_local_writes
from .order_interface import EngineHost
from .pending_transaction import PendingTransaction, merged_proposal
from .pending_writes import PendingWrites, TransactionSet
from .raft_driver import RaftSequencer
from .tickets import error_of, lacks_quorum, not_attempted_error

Group = list[PendingTransaction]
Failures = dict[PendingTransaction, SomaError | Conflict]

_MAX_PROPOSALS = 3
"""How often a transaction is proposed again without a rerun when its group was rejected."""


class StrongCommitQueue:
    """Takes this node's transactions through the sequencer, in groups."""

    def __init__(self, sequencer: RaftSequencer, halves: LocalHalves, host: EngineHost) -> None:
        self._sequencer = sequencer
        self.halves = halves
        self._host = host
        self.pending = PendingWrites(sequencer.send_keepalives)
        self._held: TransactionSet = {}
        """The transactions that have not been proposed yet, in commit order."""
        self._storing = False
        """Whether a group waits for the disk before it is proposed."""
        self._releasing = False
        self._own_revisions: dict[int, None] = {}
        """The revisions of this queue's proposals, in ascending order."""
        halves.on_doubt = self._block

    @property
    def has_unsent(self) -> bool:
        """Whether a transaction has yet to be proposed."""
        return bool(self._held) or self._storing

    def add(self, transaction: PendingTransaction, hold: bool) -> None:
        """Commit a transaction whose reads are valid. With `hold`, it waits for `release`."""
        self.pending.add(transaction)
        if hold or transaction.after or (self.halves.is_open and transaction.has_local_writes):
            self._held[transaction] = None
        else:
            self._send([transaction])
        self._host.wake()

    def release(self) -> None:
        """Propose the held transactions that no longer wait for others."""
        if self._releasing:  # deciding a group calls this again, and the outer loop continues
            return
        self._releasing = True
        try:
            while self._held and (group := self._next_group()):
                self._send(group)
                self._host.wake()
        finally:
            self._releasing = False

    def _next_group(self) -> Group:
        """Take the next transactions that can be proposed together, and fail the invalid ones."""
        while True:
            taken: TransactionSet = {}
            failures: Failures = {}
            size = rows = 0
            for transaction in self._held:
                if not self._is_ready(transaction, taken, failures):
                    continue
                if (conflict := self._conflict(transaction, failures)) is not None:
                    failures[transaction] = conflict
                    continue
                # A proposal has room for only one tick.
                alone = transaction.tick is not None
                size += transaction.size
                rows += len(transaction.rows) + len(transaction.keys)
                if taken and (alone or size > limits.GROUP_BYTES or rows > limits.GROUP_ROWS):
                    break
                taken[transaction] = None
                if alone:
                    break
            if not failures:
                for transaction in taken:
                    del self._held[transaction]
                return list(taken)
            # Failures spread to the transactions that depend on them, so choose the group again.
            self._fail(failures)

    def _is_ready(
        self, transaction: PendingTransaction, taken: TransactionSet, failures: Failures
    ) -> bool:
        """Return whether each predecessor is decided, failing, or in the group `taken`."""
        if self.halves.is_open and transaction.has_local_writes:
            return False  # a node has only one intent at a time
        return all(
            earlier.outcome.done or earlier in taken or earlier in failures
            for earlier in transaction.after
        )

    def _conflict(self, transaction: PendingTransaction, failures: Failures) -> Conflict | None:
        """Return why a transaction must run again, or None if its reads are still valid."""
        for source in transaction.sources:
            if isinstance(failure := failures.get(source), Conflict):
                return Conflict(failure.table)
        sequencer = self._sequencer
        changes = sequencer.changes_since(transaction.at)
        # Beyond the conflict window, nothing shows that the reads are still valid.
        if changes is None:
            return Conflict()
        for change in changes:
            # This node's own commits are already ordered through `sources` and `after`.
            if change.revision not in self._own_revisions:
                table = transaction.changed_table(change, sequencer.tables.tables)
                if table is not None:
                    return Conflict(table)
        # The reads hold at this revision, so the replicas need to check only later changes.
        transaction.at = sequencer.revision
        return None

    # --- sending ----------------------------------------------------------------------------------

    def _send(self, group: Group) -> None:
        """Commit a group locally, after a read index if it read strong memory, or by a proposal."""
        assert not any(one.outcome.done for one in group), "a decided transaction is never sent"
        awaited = {earlier for one in group for earlier in one.after if not earlier.outcome.done}
        assert awaited.issubset(group), "a transaction never overtakes one that it depends on"
        sequencer = self._sequencer
        proposes = any(transaction.proposes for transaction in group)
        if not (proposes or any(transaction.needs_quorum for transaction in group)):
            self._succeed(group)
            return
        reason = self._host.divergence_reason()
        if not reason:
            reason = sequencer.rejection() if proposes else sequencer.unavailable_reason()
        if reason:
            self._fail_group(group, lambda: SomaError(reason, NO_QUORUM))
        elif not proposes:
            sequencer.read(partial(self._on_confirmed, group))
        elif any(transaction.has_local_writes for transaction in group):
            # The intent is stored first. Otherwise a crash after the proposal could leave the
            # strong writes committed and the local ones lost.
            self._storing = True
            self.halves.begin(_local_writes(group), partial(self._on_stored, group))
        else:
            self._propose(group, mixed=False)

    def _on_stored(self, group: Group, error: SomaError | None) -> None:
        """Propose a mixed group, now that its local half would survive a crash."""
        self._storing = False
        if error is None and not any(self._conflict(transaction, {}) for transaction in group):
            self._propose(group, mixed=True)
            self._host.wake()
            return
        self.halves.abandon()
        if error is None:
            self._retry(group)
        else:
            self._fail_group(group, lambda: SomaError(error.message, error.kind))

    def _propose(self, group: Group, mixed: bool) -> None:
        """Propose a group as one transaction. With `mixed`, its local half is a stored intent."""
        sequencer = self._sequencer
        done = partial(self._on_decided, group, mixed)
        try:
            make = merged_proposal(group, sequencer, self.halves.marker() if mixed else None)
            sequencer.propose(make, done)
        except (ConsensusFailure, SomaError) as failure:
            done(failure)
        if sum(len(transaction.rows) for transaction in group) > KEEPALIVE_ROWS:
            sequencer.send_keepalives()

    # --- decisions --------------------------------------------------------------------------------

    def _on_confirmed(self, group: Group, failure: ConsensusFailure | None) -> None:
        """Decide a group that has only read strong memory."""
        if failure is not None:
            self._fail_group(group, partial(error_of, failure))
        elif any(self._conflict(transaction, {}) for transaction in group):
            self._retry(group)
        else:
            self._succeed(group)

    def _on_decided(
        self, group: Group, mixed: bool, outcome: CommandOutcome | ConsensusFailure | SomaError
    ) -> None:
        """Handle the outcome of a group's proposal: commit it, fail it or hold it for a retry."""
        if isinstance(outcome, CommandOutcome) and not outcome.rejection:
            self._own_revisions[outcome.revision] = None
            self._succeed(group, mixed)
            return
        if mixed and isinstance(outcome, ConsensusFailure) and not outcome.definite:
            # The proposal may still commit, so the intent stays, and blocks its rows until a fence
            # in the log has decided it.
            self._fail(dict.fromkeys(group, error_of(outcome)))
            self.halves.doubt()
            self.release()
            return
        if mixed:
            self.halves.abandon()
        if isinstance(outcome, ConsensusFailure):
            self._fail({member: error_of(outcome, size_advice(member.writes)) for member in group})
            self.release()
        elif isinstance(outcome, SomaError):
            self._fail_group(group, lambda: outcome)
        elif outcome.rejection == DEPOSED:
            already_run = partial(SomaError, "another node has already run this tick", TOO_LATE)
            self._fail_group(group, already_run)
        else:
            self._retry(group)

    def _succeed(self, group: Group, mixed: bool = False) -> None:
        """Commit the local writes of a successful group, and report its outcome."""
        for transaction in group:
            assert not transaction.outcome.done, "a failed transaction never commits"
            self.pending.remove(transaction)
        ticket = 0
        error = None
        if mixed or any(transaction.has_local_writes for transaction in group):
            try:
                halves = self.halves
                ticket = halves.finish() if mixed else halves.commit(_local_writes(group))
            except SomaError as failure:
                error = failure
        for transaction in group:
            transaction.outcome.local_ticket = max(transaction.outcome.local_ticket, ticket)
            transaction.outcome.committed = transaction.proposes
            transaction.outcome.decide(error)
        # Forget the own revisions that no pending transaction will be checked against.
        oldest = next(iter(self.pending.transactions), None)
        if oldest is None:
            self._own_revisions.clear()
        elif len(self._own_revisions) > limits.GROUP_ROWS:
            since = min(transaction.at for transaction in self.pending.transactions)
            self._own_revisions = {
                revision: None for revision in self._own_revisions if revision > since
            }
        self.release()

    def _retry(self, group: Group) -> None:
        """Hold a rejected group again. Only those of it whose reads have changed need a rerun."""
        failures: Failures = {}
        for transaction in group:
            transaction.proposals += 1
            conflict = self._conflict(transaction, failures)
            if conflict is not None or len(group) == 1 or transaction.proposals >= _MAX_PROPOSALS:
                failures[transaction] = conflict or Conflict()
        # A rejected proposal has changed nothing. Its members return in their original order.
        held = {*self._held, *group}
        self._held = {
            transaction: None for transaction in self.pending.transactions if transaction in held
        }
        self._fail(failures)
        self.release()

    def _fail_group(self, group: Group, error: Callable[[], SomaError]) -> None:
        self._fail({transaction: error() for transaction in group})
        self.release()

    def _fail(self, failures: Failures) -> None:
        """End transactions without effect, along with the held ones that cannot do without them."""
        if any(
            failed.has_local_writes and lacks_quorum(cause) for failed, cause in failures.items()
        ):
            # These have waited for its intent, and must not wait for the quorum once more.
            mixed = [held for held in self._held if held.has_local_writes and held.needs_quorum]
            failures = {held: not_attempted_error() for held in mixed} | failures
        for transaction in self._held:
            if (
                transaction not in failures
                and (failure := _inherited_failure(transaction, failures)) is not None
            ):
                failures[transaction] = failure
        for transaction in failures:
            self._held.pop(transaction, None)
            transaction.after = {}
            transaction.sources = {}
        self.pending.keep_only(
            other for other in self.pending.transactions if other not in failures
        )
        for transaction, failure in failures.items():
            unknown = isinstance(failure, SomaError) and failure.kind == UNKNOWN
            only_reads = not (transaction.proposes or transaction.has_local_writes)
            if unknown and only_reads:
                failure = not_attempted_error()
            transaction.outcome.decide(failure)

    def _block(self, writes: Mapping[Table, TableWrites]) -> Callable[[], None]:
        """Keep transactions off local rows that are in doubt. The result frees them again."""
        placeholder = PendingTransaction(ReadSet(), writes, self._sequencer.revision)
        placeholder.in_doubt = True
        self._fail({held: not_attempted_error() for held in self._held if held.has_local_writes})
        self.pending.keep_only([placeholder, *self.pending.transactions])

        def resolved() -> None:
            self._fail({placeholder: Conflict()})
            self.release()

        return resolved


def _inherited_failure(
    transaction: PendingTransaction, failures: Failures
) -> SomaError | Conflict | None:
    """Return how a held transaction ends because of the failures of others, or None."""
    earlier_failures = (failures.get(earlier) for earlier in transaction.after)
    if transaction.needs_quorum and any(map(lacks_quorum, earlier_failures)):
        return not_attempted_error()
    for source in transaction.sources:
        if (failure := failures.get(source)) is not None:
            return Conflict(failure.table if isinstance(failure, Conflict) else "")
    return None


def _local_writes(group: Group) -> dict[Table, TableWrites]:
    return merge_local_writes(transaction.writes for transaction in group)
