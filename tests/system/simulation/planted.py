"""Bugs to inject into the production code, each of which simulations must detect.

A mutant patches one function, usually with a minimal change.
"""

from contextlib import suppress
from typing import Any

from msgspec.structs import replace

from somart.cluster.eventual import disk_versions, replica_state, version_table
from somart.cluster.eventual import replicated_memory as engine
from somart.cluster.eventual.replicated_memory import ReplicatedStore
from somart.cluster.eventual.version_table import VersionChange
from somart.cluster.ids.id_allocator import IdAllocator
from somart.cluster.membership.swim import Membership
from somart.cluster.raft.proposal import TransactionId
from somart.cluster.raft.replicated_state import CommandOutcome, ReplicatedState
from somart.cluster.raft.service import ConsensusService
from somart.cluster.replication import anti_entropy, decommission_drain, tombstone_gc
from somart.cluster.replication.batch_inbox import BatchInbox
from somart.cluster.replication.batch_log import BatchJournal
from somart.cluster.replication.batch_streams import BatchOutbox
from somart.cluster.replication.context import ReplicationContext
from somart.cluster.replication.core import ClusterCore
from somart.cluster.replication.decommission_drain import DepartureDrain
from somart.cluster.replication.remote_reads import ReadCoordinator
from somart.cluster.replication.remote_scans import DIGESTS, SegmentScan, TableScan
from somart.cluster.replication.ring_segment_fetch import SegmentFetcher
from somart.cluster.replication.segment_handoff import SegmentHandoff
from somart.cluster.replication.timer_owner import TimerOwnership
from somart.core.backends.version_rows import VersionInfo
from somart.core.errors import SomaError
from somart.core.jobs.served_ticks import ServedTicks
from somart.core.protocols import key_versions
from somart.core.protocols.conflict_resolution import BEGINNING, HlcTimestamp
from somart.core.protocols.wire.io_actions import Send
from somart.core.protocols.wire.messages import Batch, GetReply, IdBlock
from tests.system.simulation import planted_jobs  # noqa: F401 — its bugs are counted with these
from tests.system.simulation.bug_injection import MUTANTS, RING, Patch, mutant
from tests.system.simulation.planted_causal import counts_as_seen_what_anybody_has_seen
from tests.system.simulation.planted_stale_restore import OLDER
from tests.system.simulation.workloads import CAMPAIGNS

CUT_OFF = ("join", "depart", "partition", "crash", "oneway", "partial")
"""Faults that keep nodes from learning of departures."""


def _no_anti_entropy(patch: Patch) -> None:
    """Nothing but batches brings data, so that what is wrong with them shows."""
    patch.setattr(ClusterCore, "_sync_round", lambda self: None)
    patch.setattr(ClusterCore, "start_sync", lambda self, peer: None)


# --- streams -------------------------------------------------------------------------------------


@mutant("registers counters logs")
def acknowledges_before_durable(patch: Patch) -> None:
    """The acknowledgement does not wait for the disk."""

    def apply(self: BatchInbox, batch: Batch) -> bool:
        done = plain(self, batch)
        if done:
            self._durable[batch.origin] = max(batch.number, self._durable.get(batch.origin, 0))
            self._schedule_ack(batch.origin)
        return done

    plain = BatchInbox._apply
    patch.setattr(BatchInbox, "_apply", apply)
    _no_anti_entropy(patch)


@mutant("registers counters logs")
def sends_before_durable(patch: Patch) -> None:
    """Batches leave when they are committed in memory."""

    def append(self: BatchJournal, *args: Any) -> Any:
        rows = plain(self, *args)
        self.durable = self.last
        return rows

    def on_batch(self: ClusterCore, writes: Any) -> Any:
        rows = commit(self, writes)
        self.outbox.stored(self.journal.last)
        return rows

    plain, commit = BatchJournal.append, ClusterCore.on_batch
    patch.setattr(BatchJournal, "append", append)
    patch.setattr(ClusterCore, "on_batch", on_batch)


@mutant("registers logs")
def skips_gaps(patch: Patch) -> None:
    """A batch is applied whatever was sent before it, and so acknowledged with all before it."""
    patch.setattr(BatchInbox, "_is_deliverable", lambda self, batch, have: True)
    _no_anti_entropy(patch)


@mutant("registers logs")
def never_sends_again(patch: Patch) -> None:
    """Lost messages are not resent, and there is no anti-entropy."""
    patch.setattr(BatchOutbox, "_arm_timer", lambda self, stream: None)
    _no_anti_entropy(patch)
    patch.setattr(BatchInbox, "request_stream", lambda self, origin: None)


@mutant("registers counters")
def drops_batches_of_the_absent(patch: Patch) -> None:
    """Only members with a link are sent a batch; no anti-entropy."""
    plain = BatchOutbox._targets

    def targets(self: BatchOutbox, batch: Batch) -> list[str]:
        return [peer for peer in plain(self, batch) if peer in self._context.linked]

    patch.setattr(BatchOutbox, "_targets", targets)
    _no_anti_entropy(patch)


@mutant("registers counters")
def forgets_its_journal(patch: Patch) -> None:
    """A restarted node has nothing left to send; no anti-entropy."""

    def init(self: BatchJournal, *args: Any) -> None:
        plain(self, *args)
        self.batches.clear()

    plain = BatchJournal.__init__
    patch.setattr(BatchJournal, "__init__", init)
    _no_anti_entropy(patch)


@mutant("registers counters logs")
def numbers_from_one_after_a_restart(patch: Patch) -> None:
    """A restarted node gives its batches used numbers: others take them for repetitions."""

    def init(self: BatchJournal, *args: Any) -> None:
        plain(self, *args)
        self.batches.clear()
        self.last = self.durable = 0

    plain = BatchJournal.__init__
    patch.setattr(BatchJournal, "__init__", init)
    _no_anti_entropy(patch)


@mutant("registers")
def no_streams_at_all(patch: Patch) -> None:
    """Batches never leave: only anti-entropy brings anything, and half of its tables."""
    patch.setattr(BatchOutbox, "flush", lambda self: None)
    plain = anti_entropy.SyncSession.compare

    def compare(self: Any, tables: list[str], *more: Any) -> None:
        plain(self, [table for table in tables if not table.endswith("registers")], *more)

    patch.setattr(anti_entropy.SyncSession, "compare", compare)


# --- versions and merging ------------------------------------------------------------------------


@mutant("registers lifecycle")
def last_arrival_wins(patch: Patch) -> None:
    """The prototype's rule: what comes replaces what is there."""
    patch.setattr(key_versions, "merge", lambda mine, other: other)
    patch.setattr(replica_state, "merge", lambda mine, other: other)
    patch.setattr(replica_state, "covers", lambda mine, other: mine == other)
    _no_anti_entropy(patch)


@mutant("registers")
def compares_without_the_node(patch: Patch) -> None:
    """Two writes of one millisecond are taken for the same: no tie-breaker."""

    def covers(mine: Any, other: Any) -> bool:
        if mine.stamp[:2] != other.stamp[:2]:
            return bool(mine.stamp[:2] > other.stamp[:2])
        return bool(mine.stamp != other.stamp or plain(mine, other))

    plain = replica_state.covers
    patch.setattr(replica_state, "covers", covers)


@mutant("counters")
def additions_overwrite(patch: Patch) -> None:
    """The additions of other nodes are lost in a merge under one stamp."""
    patch.setattr(key_versions, "merge_increments", lambda mine, other: other or mine)


@mutant("counters")
def additions_count_twice(patch: Patch) -> None:
    """Redelivered increments are applied again."""

    def merge(mine: Any, other: Any) -> Any:
        found = plain(mine, other)
        again = mine.version.added and mine.version.added == other.version.added
        return found._replace(value=found.value + other.version.total) if again else found

    plain = key_versions.merge
    patch.setattr(replica_state, "merge", merge)
    patch.setattr(replica_state, "covers", lambda mine, other: mine.stamp > other.stamp)


@mutant("counters")
def plain_sets_instead_of_additions(patch: Patch) -> None:
    """`+=` writes the sum as a value: concurrent ones are lost."""
    patch.setattr(
        ReplicatedStore,
        "_apply_increment",
        lambda s, t, k, held, a, plain: (engine.TableEntry(a.value), plain),
    )


@mutant("registers sharded")
def deletes_without_a_tombstone(patch: Patch) -> None:
    """A deletion leaves no version: the value comes back from others."""

    def step(key: str, before: VersionInfo | None, after: VersionInfo | None) -> VersionChange:
        kept = after is not None and (after.present or after.expires)
        return VersionChange(key, before, after if kept else None)

    patch.setattr("somart.cluster.eventual.replicated_memory.VersionChange", step)


@mutant("registers sharded", quick=False)
def collects_tombstones_at_once(patch: Patch) -> None:
    """Deletions are forgotten without asking who may still have the value."""

    def step(self: tombstone_gc.TombstoneCollector) -> None:
        self._context.replica.collect(self._context.replica.tick())

    patch.setattr(tombstone_gc.TombstoneCollector, "step", step)


@mutant("registers counters logs")
def wall_clock_stamps(patch: Patch) -> None:
    """Stamps come from the clock alone, and go back when it does."""

    def tick(self: Any, after: HlcTimestamp = BEGINNING) -> HlcTimestamp:
        last = self.__dict__.setdefault("_count", [0])
        last[0] += 1
        self.last = HlcTimestamp(self.clock.wall(), last[0], self.origin)
        return self.last

    patch.setattr(replica_state.Replica, "tick", tick)


@mutant("registers", quick=False)
def forgets_the_clock(patch: Patch) -> None:
    """A node's timestamps ignore the clocks that it has observed from others."""
    patch.setattr(replica_state.Replica, "observe", lambda self, stamp: True)

    def tick(self: Any, after: HlcTimestamp = BEGINNING) -> HlcTimestamp:
        return plain(self, BEGINNING)

    plain = replica_state.Replica.tick
    patch.setattr(replica_state.Replica, "tick", tick)


# --- anti-entropy, hand-over, reads --------------------------------------------------------------


@mutant("registers logs sharded")
def digests_ignore_versions(patch: Patch) -> None:
    """Two replicas look equal when they have the same keys; batches are lost now and then."""
    for module in (version_table, disk_versions):
        patch.setattr(module, "fingerprint", lambda table, key, version: hash_of(key))
    patch.setattr(version_table, "_fingerprint", lambda table, key, text: hash_of(key))
    _lose_batches(patch)


def hash_of(key: str) -> int:
    """64 bits that do not depend on the process."""
    from somart.core.protocols.ring_hash import fnv1a

    return fnv1a(key.encode())


def _lose_batches(patch: Patch) -> None:
    """Every fifth batch is acknowledged and thrown away: anti-entropy has work to do."""
    plain = BatchInbox._apply

    def apply(self: BatchInbox, batch: Batch) -> bool:
        if batch.number % 5 == 0:
            batch = Batch(batch.origin, batch.number, batch.before, batch.depends, [])
        return plain(self, batch)

    patch.setattr(BatchInbox, "_apply", apply)


@mutant("registers logs")
def drops_one_acknowledged_batch(patch: Patch) -> None:
    """A batch in fifty is acknowledged and forgotten, and there is no anti-entropy."""
    _lose_batches(patch)
    _no_anti_entropy(patch)


@mutant("registers sharded")
def newcomers_fetch_nothing(patch: Patch) -> None:
    """A joining node reports ready immediately, and there is no anti-entropy."""

    def everything(self: SegmentFetcher) -> None:
        self._in_progress = True  # the next step finds nothing to be done

    patch.setattr(SegmentFetcher, "refetch_all", everything)
    patch.setattr(SegmentFetcher, "ring_changed", lambda self: self.assume_all())
    _no_anti_entropy(patch)


@mutant("sharded")
def keeps_what_is_not_its_own(patch: Patch) -> None:
    """Nothing is ever handed over."""
    patch.setattr(SegmentHandoff, "_schedule_step", lambda self: None)


@mutant("sharded")
def drops_before_others_have_it(patch: Patch) -> None:
    """Segments that belong to other nodes are dropped immediately."""

    def unconfirmed(self: Any, table: str, segment: int, confirmed: Any) -> list[str]:
        self._context.replica.forget(table, self._context.replica.keys_of(table, segment))
        del self.foreign[table, segment]
        return []

    patch.setattr(SegmentHandoff, "_unconfirmed_owners", unconfirmed)
    patch.setattr(BatchOutbox, "flush", lambda self: None)


@mutant("listings", **CAMPAIGNS["listings"].changes)
def reads_trust_anybody(patch: Patch) -> None:
    """Any node responds for any segment, which yields missing keys and short lists."""
    patch.setattr(ReadCoordinator, "serves", lambda self, table, segment: True)
    patch.setattr(ReadCoordinator, "served_segments", lambda *_: frozenset(range(4096)))


@mutant("listings", **CAMPAIGNS["listings"].changes)
def lists_copies_that_await_handoff(patch: Patch) -> None:
    """A scan adds this node's copies of others' keys, but requests no tombstones for them."""

    def request(self: TableScan, peer: str, segments: list[int], *, needed: bool) -> None:
        self._begin(SegmentScan(self, peer, segments, "" if needed else DIGESTS))

    patch.setattr(TableScan, "_request_from", request)


@mutant("sharded", quick=False, nodes=3, calls=600, faults=("fulldisk", "slowdisk"))
def tells_before_durable(patch: Patch) -> None:
    """A read gives what a full disk takes back (found by this simulator)."""
    patch.setattr("somart.cluster.replication.context._REVEALS_ENTRIES", ())


@mutant("sharded")
def sends_keys_to_their_former_owner(patch: Patch) -> None:
    """The first owner of a segment is left out when there are two."""
    plain = ReplicationContext.owned_by

    def owned_by(self: ReplicationContext, member: str, table: str, segment: int) -> bool:
        return plain(self, member, table, segment) and member != self.owners(table, segment)[0]

    patch.setattr(ReplicationContext, "owned_by", owned_by)
    _no_anti_entropy(patch)


# --- the ring ------------------------------------------------------------------------------------


@mutant("ring", **{**RING, "faults": CUT_OFF})
def leaves_with_what_others_lack(patch: Patch) -> None:
    """A node leaves once the reachable members have its own commits (found by this simulator)."""

    def waiting_for(self: DepartureDrain) -> list[str]:
        streams = self._core.outbox.streams
        live = self._core.membership.live()
        return [id for id in live if id in streams and streams[id].pending]

    patch.setattr(decommission_drain, "_unreachable_member", lambda core: "")
    patch.setattr(DepartureDrain, "waiting_for", waiting_for)


@mutant("ring", **RING)
def hand_over_does_not_wait(patch: Patch) -> None:
    """A joining node's segments are offered to it and then dropped, whatever it replies."""

    def unconfirmed(self: SegmentHandoff, table: str, segment: int, confirmed: Any) -> list[str]:
        self._context.replica.forget(table, self._context.replica.keys_of(table, segment))
        del self.foreign[table, segment]
        return list(self._context.owners(table, segment))

    patch.setattr(SegmentHandoff, "_unconfirmed_owners", unconfirmed)
    patch.setattr(SegmentFetcher, "ring_changed", lambda self: self.assume_all())
    _no_anti_entropy(patch)


@mutant("deletions", first=329, nodes=3, minutes=8, calls=500, faults=("expel",))
def the_expelled_keep_what_they_had(patch: Patch) -> None:
    """An expelled node returns with keys that others have deleted and forgotten."""
    patch.setattr(ClusterCore, "_move_to_quarantine", lambda self: None)


@mutant("ring counters logs", **RING)
def the_expelled_lose_what_they_wrote(patch: Patch) -> None:
    """An expelled node also drops the data of which it has the only copy."""

    def discard(self: ClusterCore) -> None:
        self.journal.batches.clear()
        plain(self)

    plain = ClusterCore._move_to_quarantine
    patch.setattr(ClusterCore, "_move_to_quarantine", discard)


# --- ids and members -----------------------------------------------------------------------------


@mutant("counters logs lifecycle")
def the_frontier_of_ids_goes_back(patch: Patch) -> None:
    """The id allocator restarts at one, without consulting its peers."""
    plain = IdAllocator.restore

    def restore(self: IdAllocator, *args: Any) -> None:
        plain(self, *args)
        for counter in self._counters.values():
            if counter.frontier:
                counter.frontier, counter.blocks, counter.reported_ceiling = 1, [], 1 << 40

    patch.setattr(IdAllocator, "restore", restore)
    patch.setattr(IdAllocator, "skip_possibly_used_ids", lambda self: None)


@mutant("counters logs lifecycle")
def blocks_of_ids_overlap(patch: Patch) -> None:
    """Two nodes are given the same block."""
    plain = IdAllocator.take

    def take(self: IdAllocator) -> Any:
        return [
            (
                Send(o.to, IdBlock(o.message.request, o.message.counter, 1, 64))
                if isinstance(o, Send) and isinstance(o.message, IdBlock) and o.message.counter
                else o
            )
            for o in plain(self)
        ]

    patch.setattr(IdAllocator, "take", take)


@mutant("registers")
def the_dead_stay_dead(patch: Patch) -> None:
    """A node does not refute its own death."""
    patch.setattr(Membership, "_merge_own_state", lambda self, state: None)


@mutant("ticker")
def every_node_leads(patch: Patch) -> None:
    """All nodes run all schedules, as in the prototype."""
    patch.setattr(TimerOwnership, "leads", property(lambda self: True))


@mutant("registers sharded", quick=False)
def nobody_answers_reads(patch: Patch) -> None:
    """Single-key reads always report that the key is unknown."""
    plain = ReplicationContext.send

    def send(self: ReplicationContext, to: str, message: Any, lost: Any = None) -> None:
        if isinstance(message, GetReply):
            message = GetReply(message.request, None, message.refused, message.seen)
        plain(self, to, message, lost)

    patch.setattr(ReplicationContext, "send", send)


# --- strong cells --------------------------------------------------------------------------------


@mutant("strong")
def strong_reads_ask_nobody(patch: Patch) -> None:
    """A node reads what it has applied, however old that is."""
    patch.setattr(ConsensusService, "read", lambda self, ready, now: ready(None))


@mutant("strong")
def strong_writes_are_not_validated(patch: Patch) -> None:
    """A transaction commits even if its reads have changed."""
    patch.setattr(ReplicatedState, "_find_conflict", lambda self, proposal: "")


@mutant("strong")
def proposals_sent_again_apply_again(patch: Patch) -> None:
    """A proposal that two leaders were given is carried out twice."""
    plain = ReplicatedState.apply

    def apply(self: ReplicatedState, command: Any) -> Any:
        self.sessions.clear()
        return plain(self, command)

    patch.setattr(ReplicatedState, "apply", apply)


@mutant("strong")
def strong_answers_come_before_the_quorum(patch: Patch) -> None:
    """A proposal counts as applied once it has been handed over."""
    plain = ConsensusService.propose

    def propose(self: ConsensusService, make: Any, done: Any, now: int) -> None:
        plain(self, make, lambda answer: None, now)
        done(CommandOutcome(TransactionId(self.node, self.session, self.number), self.revision))

    patch.setattr(ConsensusService, "propose", propose)


# --- schedules of strong cells -------------------------------------------------------------------

_TICKS = CAMPAIGNS["ticks"].changes


@mutant("pulse", first=1, nodes=3, calls=5, minutes=1.5, faults=("pause",))
def ticks_are_not_fenced(patch: Patch) -> None:
    """A deposed leader's tick is applied. The log and the stored due time each prevent that."""
    claim = ServedTicks.claim

    def claim_again(self: ServedTicks, tick) -> None:
        with suppress(SomaError):
            claim(self, tick)

    patch.setattr(ServedTicks, "claim", claim_again)
    plain = ReplicatedState._find_conflict
    patch.setattr(
        ReplicatedState,
        "_find_conflict",
        lambda self, proposal: plain(self, replace(proposal, due=None)),
    )


@mutant("pulse", **_TICKS)
def missed_ticks_are_lost(patch: Patch) -> None:
    """A new leader goes on with what is due now."""
    patch.setattr("somart.core.jobs.leader_schedule.CATCH_UP_MS", 3_000)


__all__ = ["MUTANTS", "OLDER", "counts_as_seen_what_anybody_has_seen"]
