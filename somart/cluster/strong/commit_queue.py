"""Group commit of strong transactions (design/consensus.md). This module performs no I/O.

A transaction that touches no row of a pending one is proposed at once. Others are held until their
predecessors are decided, and are then merged into one proposal. A hot row therefore takes one round
of consensus for all the transactions that arrived during the previous round.

The order of `commit` calls is a serial order of this node's transactions. Only a change from
elsewhere can invalidate one of them, and with it those that have read its writes.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

from ...core.backends.tables.read_set import ReadSet
from ...core.backends.tables.table import Table
from ...core.base import limits
from ...core.errors import DEPOSED as TOO_LATE
from ...core.errors import NO_QUORUM, UNKNOWN, SomaError
from ...core.storage.interface import Conflict
from ...core.storage.table_writes import TableWrites
from ..raft.errors import ConsensusFailure
from ..raft.keepalive import PART
from ..raft.replicated_state import DEPOSED, CommandOutcome
from .local_half import LocalHalves, merge_local_writes
from .order_interface import EngineHost, Sequencer
from .pending_transaction import PendingTransaction, merged_proposal
from .pending_writes import Members, PendingWrites
from .tickets import error_of, lacks_quorum, not_tried

Group = list[PendingTransaction]
Failures = dict[PendingTransaction, SomaError | Conflict]

_PROPOSALS = 3
"""How often a transaction is proposed again without a rerun when its group was rejected."""


class StrongCommitQueue:
    """Takes this node's transactions through the sequencer, in groups."""

    def __init__(self, order: Sequencer, halves: LocalHalves, shell: EngineHost) -> None:
        self._order = order
        self.halves = halves
        self._shell = shell
        self.pending = PendingWrites(order.send_keepalives)
        self._held: Members = {}
        self._storing = False
        """Whether a group waits for the disk before it is proposed."""
        self._releasing = False
        self._own: dict[int, None] = {}
        """The revisions of this queue's proposals, in ascending order."""
        halves.on_doubt = self._block

    @property
    def has_unsent(self) -> bool:
        """Whether a transaction has yet to be proposed."""
        return bool(self._held) or self._storing

    def add(self, member: PendingTransaction, hold: bool) -> None:
        """Commit a transaction whose reads are valid. With `hold`, it waits for `release`."""
        self.pending.add(member)
        if hold or member.after or (self.halves.is_open and member.has_local_writes):
            self._held[member] = None
        else:
            self._send([member])
        self._shell.wake()

    def release(self) -> None:
        """Propose the held transactions that no longer wait for others."""
        if self._releasing:
            return
        self._releasing = True
        try:
            while self._held and (group := self._next_group()):
                self._send(group)
                self._shell.wake()
        finally:
            self._releasing = False

    def _next_group(self) -> Group:
        """Take the next transactions that can be proposed together, and fail the invalid ones."""
        while True:
            taken: Members = {}
            failures: Failures = {}
            size = rows = 0
            for member in self._held:
                if not self._is_ready(member, taken, failures):
                    continue
                if (conflict := self._conflict(member, failures)) is not None:
                    failures[member] = conflict
                    continue
                alone = member.tick is not None or not self._order.groups_commits
                size, rows = size + member.size, rows + len(member.rows) + len(member.keys)
                if taken and (alone or size > limits.GROUP_BYTES or rows > limits.GROUP_ROWS):
                    break
                taken[member] = None
                if alone:
                    break
            if not failures:
                for member in taken:
                    del self._held[member]
                return list(taken)
            self._fail(failures)

    def _is_ready(self, member: PendingTransaction, taken: Members, failures: Failures) -> bool:
        if self.halves.is_open and member.has_local_writes:
            return False
        return all(one.outcome.done or one in taken or one in failures for one in member.after)

    def _conflict(self, member: PendingTransaction, failures: Failures) -> Conflict | None:
        """Return why a transaction must run again, or None if its reads are still valid."""
        for source in member.sources:
            if isinstance(failure := failures.get(source), Conflict):
                return Conflict(failure.table)
        order = self._order
        if not order.groups_commits:
            return member.reads.conflict() if member.needs_quorum else None
        changes = order.changes_since(member.at)
        # Beyond the conflict window, nothing shows that the reads are still valid.
        if changes is None:
            return Conflict()
        for change in changes:
            # This node's own commits are already ordered through `sources` and `after`.
            if change.revision not in self._own:
                table = member.changed_table(change, order.tables.tables)
                if table is not None:
                    return Conflict(table)
        # The reads hold at this revision, so the replicas need to check only later changes.
        member.at = order.revision
        return None

    # --- sending ----------------------------------------------------------------------------------

    def _send(self, group: Group) -> None:
        order, proposes = self._order, any(member.proposes for member in group)
        if not (proposes or any(member.needs_quorum for member in group)):
            self._succeed(group)
        elif why := self._shell.divergence_reason() or (
            order.rejection() if proposes else order.absent()
        ):
            self._fail_group(group, lambda: SomaError(why, NO_QUORUM))
        elif not proposes:
            order.read(partial(self._on_confirmed, group))
        elif any(member.has_local_writes for member in group):
            # The intent is stored first. Otherwise a crash after the proposal could leave the
            # strong writes committed and the local ones lost.
            self._storing = True
            self.halves.begin(_local_writes(group), partial(self._on_stored, group))
        else:
            self._propose(group, mixed=False)

    def _on_stored(self, group: Group, error: SomaError | None) -> None:
        """Propose a mixed group, now that its local half would survive a crash."""
        self._storing = False
        if error is None and not any(self._conflict(member, {}) for member in group):
            self._propose(group, mixed=True)
            self._shell.wake()
            return
        self.halves.abandon()
        if error is None:
            self._retry(group)
        else:
            self._fail_group(group, lambda: SomaError(error.message, error.kind))

    def _propose(self, group: Group, mixed: bool) -> None:
        order, done = self._order, partial(self._on_decided, group, mixed)
        try:
            make = merged_proposal(group, order, self.halves.marker() if mixed else None)
            order.propose(make, done)
        except (ConsensusFailure, SomaError) as failure:
            done(failure)
        if sum(len(member.rows) for member in group) > PART:
            order.send_keepalives()

    # --- decisions --------------------------------------------------------------------------------

    def _on_confirmed(self, group: Group, failure: ConsensusFailure | None) -> None:
        """Decide a group that has only read strong memory."""
        if failure is not None:
            self._fail_group(group, partial(error_of, failure))
        elif any(self._conflict(member, {}) for member in group):
            self._retry(group)
        else:
            self._succeed(group)

    def _on_decided(
        self, group: Group, mixed: bool, outcome: CommandOutcome | ConsensusFailure | SomaError
    ) -> None:
        if isinstance(outcome, CommandOutcome) and not outcome.refused:
            self._own[outcome.revision] = None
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
            self._fail_group(group, partial(error_of, outcome))
        elif isinstance(outcome, SomaError):
            self._fail_group(group, lambda: outcome)
        elif outcome.refused == DEPOSED:
            served = partial(SomaError, "another node has already run this tick", TOO_LATE)
            self._fail_group(group, served)
        else:
            self._retry(group)

    def _succeed(self, group: Group, mixed: bool = False) -> None:
        for member in group:
            self.pending.remove(member)
        ticket, error = 0, None
        if mixed or any(member.has_local_writes for member in group):
            try:
                halves = self.halves
                ticket = halves.finish() if mixed else halves.commit(_local_writes(group))
            except SomaError as failure:
                error = failure
        for member in group:
            member.outcome.follow = max(member.outcome.follow, ticket)
            member.outcome.committed = member.proposes
            member.outcome.decide(error)
        oldest = next(iter(self.pending.members), None)
        if oldest is None:
            self._own.clear()
        elif len(self._own) > limits.GROUP_ROWS:
            since = min(member.at for member in self.pending.members)
            self._own = {revision: None for revision in self._own if revision > since}
        self.release()

    def _retry(self, group: Group) -> None:
        """Hold a rejected group again. Only those of it whose reads have changed need a rerun."""
        failures: Failures = {}
        for member in group:
            member.proposals += 1
            conflict = self._conflict(member, failures)
            if conflict is not None or len(group) == 1 or member.proposals >= _PROPOSALS:
                failures[member] = conflict or Conflict()
        # A rejected proposal has changed nothing. Its members return in their original order.
        held = {*self._held, *group}
        self._held = {member: None for member in self.pending.members if member in held}
        self._fail(failures)
        self.release()

    def _fail_group(self, group: Group, error: Callable[[], SomaError]) -> None:
        self._fail({member: error() for member in group})
        self.release()

    def _fail(self, failures: Failures) -> None:
        """End transactions without effect, along with the held ones that cannot do without them."""
        if any(one.has_local_writes and lacks_quorum(why) for one, why in failures.items()):
            # These have waited for its intent, and must not wait for the quorum once more.
            mixed = [one for one in self._held if one.has_local_writes and one.needs_quorum]
            failures = {one: not_tried() for one in mixed} | failures
        for member in self._held:
            if member not in failures and (failure := _inherited(member, failures)) is not None:
                failures[member] = failure
        for member in failures:
            self._held.pop(member, None)
            member.after, member.sources = {}, {}
        self.pending.keep_only(one for one in self.pending.members if one not in failures)
        for member, failure in failures.items():
            unknown = isinstance(failure, SomaError) and failure.kind == UNKNOWN
            if unknown and not (member.proposes or member.has_local_writes):  # it only reads
                failure = not_tried()
            member.outcome.decide(failure)

    def _block(self, writes: Mapping[Table, TableWrites]) -> Callable[[], None]:
        """Keep transactions off local rows that are in doubt. The result frees them again."""
        doubt = PendingTransaction(ReadSet(), writes, self._order.revision)
        doubt.in_doubt = True
        self._fail({one: not_tried() for one in self._held if one.has_local_writes})
        self.pending.keep_only([doubt, *self.pending.members])

        def resolved() -> None:
            self._fail({doubt: Conflict()})
            self.release()

        return resolved


def _inherited(member: PendingTransaction, failures: Failures) -> SomaError | Conflict | None:
    """Return how a held transaction ends because of the failures of others, or None."""
    if member.needs_quorum and any(lacks_quorum(failures.get(one)) for one in member.after):
        return not_tried()
    for source in member.sources:
        if (failure := failures.get(source)) is not None:
            return Conflict(failure.table if isinstance(failure, Conflict) else "")
    return None


def _local_writes(group: Group) -> dict[Table, TableWrites]:
    return merge_local_writes(member.writes for member in group)
