"""The replication core: a node's protocol logic, without I/O (design/replicas.md).

The host feeds it link events, messages and ticks, and executes the outputs of `take` after each.
The engine calls `on_batch` inside each commit that writes replicated memory.

Components are constructed in dependency order. One that must notify a later component declares a
Protocol, which the core implements by forwarding.
"""

import random
from collections.abc import Callable

from ...core.errors import SomaError
from ...core.protocols.conflict_resolution import Vector
from ...core.protocols.hash_ring import HashRing
from ...core.protocols.wire.clocks import Clock
from ...core.protocols.wire.cluster_config import ClusterConfig
from ...core.protocols.wire.io_actions import DropLink, Output
from ...core.protocols.wire.messages import (
    Alive,
    Batch,
    Everywhere,
    Get,
    GetReply,
    Gossip,
    Heartbeat,
    IdBlock,
    IdRequest,
    Join,
    Members,
    Message,
    ProbeRequest,
    Received,
    Stream,
    SyncDiffers,
    SyncDone,
    SyncEntries,
    SyncRequest,
    SyncSummary,
    TimerRan,
    Values,
    ValuesReply,
    Write,
)
from ..eventual.replica_state import JOURNAL, SystemRows
from ..host_interface import CoreHost
from ..membership.member_table import JOINING, READY, Change, OwnRecordChanged, RingChanged
from ..membership.swim import Membership
from .anti_entropy_responder import SyncResponder
from .anti_entropy_sessions import SyncSessions
from .batch_inbox import BatchInbox
from .batch_log import STATE, BatchJournal
from .batch_streams import BatchOutbox
from .catch_up import CatchUpTracker
from .causal_delivery import Causality
from .causal_retention import RetainedWrites
from .context import ReplicationContext
from .history_sync import HistorySync
from .member_records import MEMBERS, membership_rows, stored_record
from .orphan_entries import OrphanSegments
from .quarantine import Quarantine
from .remote_reads import ReadCoordinator
from .ring_segment_fetch import SegmentFetcher
from .segment_handoff import SegmentHandoff
from .stale_restore import StaleRestoreGuard
from .startup_barrier import StartupGate
from .system_rows import ReplicationEngine, SystemRowCache
from .timer_owner import TimerOwnership
from .tombstone_gc import COLLECTED, TombstoneCollector
from .version_vector import RECEIVED, VersionVector

JOINED = "joined"
"""The STATE row with the incarnation at which the local data's ring membership began."""
MEMBERSHIP = (Join, Members, Gossip, Heartbeat, Alive, ProbeRequest)


class ClusterCore:
    """The replication state machine of one node. It is not thread-safe and never blocks."""

    def __init__(
        self,
        config: ClusterConfig,
        clock: Clock,
        rng: random.Random,
        engine: ReplicationEngine,
        membership: Membership,
        host: CoreHost,
    ) -> None:
        self.me = membership.id
        self.config = config
        self.membership = membership
        self.engine = engine
        self.store = store = SystemRowCache(engine, (JOURNAL, STATE, RECEIVED, MEMBERS, COLLECTED))
        context = ReplicationContext(
            self.me, config, clock, rng, engine.replica, store, membership.wakeup_flag, host.wake
        )
        self.context = context
        self.timer_queues = membership.timers, context.timers
        """Membership timers run first, so that other components see the current members."""
        self.journal = journal = BatchJournal(context, store)
        self.seen = seen = VersionVector(store, journal)
        self.restore_guard = StaleRestoreGuard(
            context, store, journal, seen, membership, self._on_origin_changed
        )
        self.inbox = BatchInbox(context, store, seen, self)
        self.causality = causality = Causality(context, store, seen, self.inbox)
        self.quarantine = quarantine = Quarantine(engine.replica)
        self.sync_sessions = sessions = SyncSessions(context, store, causality, quarantine, self)
        self.handoff = handoff = SegmentHandoff(context, store, sessions.begin, self)
        self.outbox = BatchOutbox(context, journal, store, handoff, self._on_journal_gap)
        self.retained_writes = retained_writes = RetainedWrites(context, store, seen, handoff)
        self.fetcher = SegmentFetcher(
            context, sessions.fetch, seen, self.inbox, causality, retained_writes, self
        )
        self.tombstone_gc = collector = TombstoneCollector(
            context, journal, self.fetcher, handoff, retained_writes, store
        )
        self.orphans = OrphanSegments(
            context, quarantine, sessions.start_orphan_sync, sessions.take, collector.gc_horizon
        )
        self.sync_responder = SyncResponder(
            context, causality, quarantine, sessions, retained_writes, self.fetcher, collector
        )
        self.reads = ReadCoordinator(context, causality, self.fetcher, handoff)
        self.history_sync = HistorySync(context)
        self.schedules = TimerOwnership(self.me, membership.lowest_live)
        self._host = host
        self.last_sync: dict[str, int] = {}
        self.catch_up = CatchUpTracker(len(membership.ring.ids))
        self._held_outputs: list[Output] = []  # until this node's own record is durable
        self._unstored_records = 0  # writes of that record which are not durable yet
        before = stored_record(engine)
        joined = self.store.row(STATE, JOINED)
        self._joined = int(joined or (0 if before is None else before.joined))
        """The incarnation at which this node last joined the ring, according to its data."""
        self.ids = engine.ids
        self._has_run_before = before is not None
        self.startup_gate = StartupGate(
            context,
            membership,
            self.restore_guard,
            engine.ids,
            self.store,
            self._has_run_before,
            host.has_pending_handshake,
        )
        self._rejoin_reason = "was removed from the ring"  # logged if this node rejoins
        engine.ids.attach(context, self.restore_guard)
        engine.attach(self)

    def start(self) -> None:
        """Start replication once the engine is open. Nothing is sent before this."""
        if self.startup_gate.founds:
            self.ids.init_as_founder()
        elif self._has_run_before and self.restore_guard.others():
            self.ids.skip_possibly_used_ids()
            self.restore_guard.begin(self.config.probe_timeout_ms)
        me = self.membership.me
        interrupted = me.ring != READY and self._joined == me.joined
        if me.ring == READY:
            self.context.ring = self.membership.ring
            self.context.ready_ring = self._ready_ring()
            self.fetcher.resume(self.causality.resume())
        self._apply_membership()
        if interrupted:  # the previous run stopped in the middle of a fetch
            self.causality.resume()
            self.fetcher.refetch_all()
        self.context.repeat(self.config.sync_interval_ms, self._sync_round)
        self.context.repeat(self.config.resend_ms, self._catch_up_step)
        self.context.repeat(self.config.resend_ms, self.ids.tick)

    # --- inputs ----------------------------------------------------------------------------------

    def connected(self, peer: str, dialled: str = "") -> None:
        """Handle a new link to an authenticated node of this cluster."""
        self.context.linked[peer] = True
        self.membership.link_up(peer, dialled)
        self._apply_membership()
        self.restore_guard.query(peer)
        self.outbox.connected(peer)
        for message in self.schedules.announcements():
            self.context.send(peer, message)
        self.ids.set_peers(self.context.linked)
        self.fetcher.step()
        if peer in self.catch_up.unsynced_peers:
            self.context.later(self.config.resend_ms, lambda: self._sync_on_reconnect(peer))

    def _sync_on_reconnect(self, peer: str) -> None:
        """Sync with a reconnected member, which may have entries that no batch will deliver."""
        if peer in self.catch_up.unsynced_peers and self.fetcher.complete:
            self.start_sync(peer)

    def disconnected(self, peer: str) -> None:
        """Handle the loss of a link, aborting everything in progress on it."""
        self.context.linked.pop(peer, None)
        self.membership.link_down(peer)
        self.outbox.disconnected(peer)
        self.handoff.lost(peer)
        session = self.sync_sessions.by_peer.get(peer)
        if session is not None:
            session.end(False)
        self.reads.disconnected(peer)
        self.ids.set_peers(self.context.linked)
        self._apply_membership()

    def receive(self, peer: str, message: Message) -> None:
        """Dispatch a message. Data from outside the ring is ignored until its sender rejoins."""
        if isinstance(message, MEMBERSHIP):
            self.membership.receive(peer, message)
            self._apply_membership()
            return
        self.membership.record_contact(peer)
        if peer not in self.context.ring.ids:
            return
        match message:
            case Batch():
                self.inbox.receive_batch(peer, message)
            case Received():
                self.on_stale_evidence(self.restore_guard.on_report(peer, message))
                self.outbox.received(peer, message)
            case Everywhere():
                self.retained_writes.on_acked_by_all(message)
            case Stream():
                self.on_stale_evidence(self.restore_guard.on_offer(peer, message))
                self.inbox.offer(peer, message)
            case SyncRequest():
                self.tombstone_gc.on_watermark(peer, message.settled)
                self.sync_responder.request(peer, message)
            case SyncEntries():
                self.sync_responder.entries(peer, message)
            case SyncDiffers() | SyncSummary() | SyncDone():
                if isinstance(message, SyncDiffers):
                    self.tombstone_gc.on_watermark(peer, message.settled)
                session = self.sync_sessions.by_peer.get(peer)
                if session is not None:
                    session.on_response(message)
            case Get():
                self.reads.on_get(peer, message)
            case Values():
                self.reads.handle_scan_request(peer, message)
            case GetReply() if self.history_sync.on_response(message):
                pass  # it was a history, which the guard has merged
            case GetReply() | ValuesReply():
                self.reads.on_response(peer, message)
            case TimerRan():
                self.schedules.on_timer_ran(message)
            case IdRequest() if not self.membership.established:
                self.startup_gate.defer(peer, message)
            case IdRequest() | IdBlock():
                self.ids.receive(peer, message)
            case _:
                pass

    def tick(self) -> None:
        """Run the timers that are due. Call this at `next_wakeup()`."""
        self.membership.tick()
        self._apply_membership()
        self.context.timers.run(self.context.clock.monotonic())

    def next_wakeup(self) -> int:
        """Return the monotonic time of the next timer."""
        return min(timers.next_deadline for timers in self.timer_queues)

    def take(self) -> list[Output]:
        """Return the pending outputs, holding them until this node's own record is durable."""
        if self.context.wakeup_flag.is_set:
            self.context.wakeup_flag.is_set = False
            self._apply_membership()
            self.inbox.flush()
            self.outbox.flush()
            self.context.outputs.extend(self.ids.take())
        outputs = self.context.outputs
        if not outputs and not self._held_outputs:
            return []
        self.context.outputs = []
        self._held_outputs.extend(outputs)
        if self._unstored_records:
            self.context.wakeup_flag.is_set = True  # make the next `take` check again
            return []
        outputs, self._held_outputs = self._held_outputs, []
        return outputs

    def leave(self, permanently: bool = False) -> None:
        """Announce that this node is stopping or, with `permanently`, leaving the cluster."""
        if permanently:
            self.ids.transfer_allocator_role(id for id in self.membership.live() if id != self.me)
        self.membership.leave(permanently)

    # --- membership ------------------------------------------------------------------------------

    def _apply_membership(self) -> None:
        """Apply the pending outputs and changes of the membership protocol."""
        outputs, changes = self.membership.take()
        if outputs:
            self.context.outputs.extend(outputs)
        if changes:
            self._on_membership_changes(changes)
        for peer, request in self.startup_gate.take_deferred():
            self.ids.receive(peer, request)

    def _on_membership_changes(self, changes: list[Change]) -> None:
        """Store membership changes, update segment ownership, and notify the host."""
        lost_founder = self.membership.cluster_identity.lost_founder
        rows = membership_rows(changes, self.membership.members.state, lost_founder)
        if any(isinstance(change, OwnRecordChanged) for change in changes):
            self._unstored_records += 1
            self._store_record(rows)
        elif rows:
            self.store.record(rows)
        self._update_view(any(isinstance(change, RingChanged) for change in changes))
        for change in changes:
            self._host.changed(change)

    def _store_record(self, rows: SystemRows) -> None:
        """Store this node's own record, retrying on failure. Outputs wait until it is durable."""

        def stored(ok: bool) -> None:
            if ok:
                self._unstored_records -= 1
                self.context.wake()
            else:
                delay = self.config.resend_ms
                self.context.later(delay, lambda: self._store_record(rows))

        self.store.on_durable(self.store.record(rows), stored)

    def _ready_ring(self) -> HashRing:
        members, ids = self.membership.members, self.membership.ring.ids
        ready = tuple(id for id in ids if members[id].state.ring == READY)
        return HashRing.of(ready, self.config.virtual_nodes)

    def _update_view(self, ownership_changed: bool) -> None:
        """Update the live members and segment ownership."""
        context, membership = self.context, self.membership
        present = frozenset(membership.live())
        for peer in sorted(context.present - present):
            self.tombstone_gc.on_peer_departed(peer)
        context.present = present
        ready = self._ready_ring()
        ownership_changed = ownership_changed or ready.ids != context.ready_ring.ids
        context.ready_ring = ready
        if ownership_changed or self._joined != membership.me.joined:
            context.ring = membership.ring
            self._check_rejoined()
            self.fetcher.ring_changed()
            self.outbox.ring_changed()
            self.handoff.ring_changed(self.fetcher.sharded())
            self.retained_writes.ring_changed()
            self.tombstone_gc.ring_changed()
        self.catch_up.update(*membership.count_reachable(), context.others(), context.consistency)
        self.fetcher.step()

    def _check_rejoined(self) -> None:
        """Handle this node having rejoined the ring, if it has.

        Entries from before its removal may have been deleted since and their tombstones purged.
        They remain valid only if other members still have them, except for this node's own
        unacknowledged writes (design/replicas.md).
        """
        me = self.membership.me
        if self._joined == me.joined:
            return
        was_removed = 0 < self._joined <= me.expelled
        # A founder that peers have told to join again has ids that are invalid in their cluster.
        if self.startup_gate.founds and me.ring == JOINING:
            self.ids.resign()
        self._joined = me.joined
        if was_removed:
            self._move_to_quarantine()
        self.store.record({(STATE, JOINED): str(me.joined)})
        if me.ring == JOINING:
            self.fetcher.refetch_all()

    def on_stale_evidence(self, evidence: str) -> None:
        """Act on `evidence`, if any, that the local data is a stale copy (design/replicas.md).

        The node rejoins, fetches what it lacks and keeps what only it has. If no ready member is
        connected, it continues with its data, which is the best available.
        """
        if not evidence:
            return
        self.restore_guard.abandon_origin()  # peers must not wait for more batches from it
        warning = f"warning: cluster: this node's data is an outdated copy: {evidence}"
        if self.membership.me.ring == JOINING:
            return
        if not any(id in self.context.linked for id in self._ready_ring().ids):
            self.context.log(f"{warning}; continuing with it, because no other member is ready")
            return
        self.context.log(f"{warning}; rejoining as a new member and keeping unreplicated writes")
        self._rejoin_reason = "was restored from an outdated copy"
        self.membership.rejoin()
        for peer in self.context.linked:  # their stream positions are no longer valid
            self.context.outputs.append(DropLink(peer, "this node is rejoining"))
        self._apply_membership()

    def _on_origin_changed(self) -> None:
        self.causality.reset_dependencies()
        self.tombstone_gc.restart()
        self.outbox.on_origin_changed()

    def _move_to_quarantine(self) -> None:
        """Quarantine all entries except this node's unreplicated writes, and reset the vector."""
        journaled = {
            (write.table, write.key)
            for batch in self.journal.batches.values()
            for write in batch.writes
        }
        self.quarantine.seen = self.causality.vector()
        self.retained_writes.before_drop_any()
        retained = self.quarantine.fill(
            lambda write: (
                (write.table, write.key) in journaled or self.journal.may_be_only_copy(write)
            )
        )
        if retained:
            self.causality.raise_target(self.quarantine.seen)
        self.store.record({(RECEIVED, origin): None for origin in self.store.rows(RECEIVED)})
        self.inbox.reset()
        self.context.log(
            f"warning: cluster: this node {self._rejoin_reason} and is rejoining: comparing "
            f"{len(self.quarantine)} entries with other replicas, and sending {retained} "
            "unreplicated writes"
        )

    # --- commits ---------------------------------------------------------------------------------

    def on_batch(self, writes: list[Write]) -> SystemRows:
        """Journal the writes of a local commit, and return the rows to store with them."""
        # A lone member has nobody to send the batch to, unless it is about to be admitted.
        keep = len(self.context.ring.ids) > 1 or self.membership.me.ring == JOINING
        rows = self.journal.append(writes, self.causality.depends(), keep)
        number = self.journal.last
        self.handoff.wrote(writes)

        def stored(ok: bool) -> None:
            if ok:
                self.outbox.stored(number)
            else:
                self.journal.failed(number)
                self.causality.reset_dependencies()
            self.context.wake()

        self.store.on_durable(self.engine.next_ticket, stored)
        return rows

    # --- anti-entropy ----------------------------------------------------------------------------

    def _sync_round(self) -> None:
        """Sync with a random peer, preferring those needed for catch-up or tombstone GC."""
        self.tombstone_gc.step()
        if self.fetcher.complete and self.causality.is_lagging():
            self.on_missing_batches()
        peers = [peer for peer in self.context.others() if peer in self.context.linked]
        if not peers or not self.fetcher.complete:
            return
        unsynced = [peer for peer in self.catch_up.unsynced_peers if peer in peers]
        preferred = unsynced or [peer for peer in self.tombstone_gc.waiting_for if peer in peers]
        self.start_sync(self.context.rng.choice(preferred or peers))

    def start_sync(self, peer: str) -> None:
        """Start an anti-entropy session with `peer`."""
        session = self.sync_sessions.begin(peer, push=True, pull=True)
        if session is None:
            return

        def end(ok: bool) -> None:
            if ok:
                self.last_sync[peer] = self.context.clock.wall()
                self.tombstone_gc.on_peer_confirmed(peer, session.started_at)
                self.catch_up.on_synced(
                    peer, *self.membership.count_reachable(), self.context.consistency
                )
                self.tombstone_gc.step()
            elif session.peer_vector is not None and self.causality.is_stuck(session.peer_vector):
                self.on_missing_batches()

        session.compare(self.context.replica.tables, end, self.tombstone_gc.watermark_report())

    def _on_journal_gap(self, peer: str) -> None:
        """Fall back to anti-entropy for a peer that needs evicted batches (`eventual` only)."""
        if not self.context.causal and self.fetcher.complete:
            self.start_sync(peer)

    # --- catching up -----------------------------------------------------------------------------

    def on_missing_batches(self) -> None:
        """Fetch again, because the streams cannot deliver all missing batches (`causal`)."""
        if self.fetcher.complete:
            self.fetcher.refetch()
            self.fetcher.step()

    def _catch_up_step(self) -> None:
        """Advance the periodic work: fetching while data is missing, and cleanup afterwards."""
        self.journal.purge_dropped()
        for peer in self.context.linked:
            self.restore_guard.query(peer)
        if not self.fetcher.complete:
            self.fetcher.step()
            return
        self.orphans.step()
        self.history_sync.step()
        self.retained_writes.step()
        if self.context.causal:
            self.causality.finish()
            self._maybe_mark_ready(0)

    def on_segment_unavailable(self, table: str, segment: int) -> None:
        """Reinstate the quarantined entries of a segment that no other member holds."""
        writes = list(
            self.quarantine.take_surviving(
                table, segment, self.tombstone_gc.gc_horizon(table, segment)
            )
        )
        if writes:
            self.sync_sessions.take(writes, self.quarantine.seen)
        self.quarantine.discard(table, segment)  # peers are waiting for this decision

    def fetched(self, seen: Vector) -> None:
        """Finish a completed fetch and resume the batch streams."""
        self.orphans.begin()
        self.retained_writes.mark_unreceived(seen)
        ticket = self.causality.advance(seen) if self.context.causal else 0
        self._maybe_mark_ready(ticket)
        for origin in self.inbox.current.values():
            self.inbox.request_stream(origin)

    def _maybe_mark_ready(self, ticket: int) -> None:
        """Mark a joining node ready once its data is durable and causally complete."""
        if self.membership.me.ring != JOINING or not self.causality.caught_up():
            return

        def stored(ok: bool) -> None:
            if not ok:
                self.fetcher.refetch_all()
            elif self.fetcher.complete and self.membership.me.ring == JOINING:
                self.membership.ready()
                self._apply_membership()
            self.context.wake()

        self.store.on_durable(ticket, stored)

    # --- callbacks between components -------------------------------------------------------------

    def applied(self, batch: Batch) -> None:
        """Handle an applied batch from another node."""
        self.retained_writes.keep(batch)
        self.causality.on_vector_advanced()

    def on_history_gap(self, peer: str, entities: list[tuple[str, str]]) -> None:
        self.history_sync.lacks(peer, entities)

    def merging(self, writes: list[Write]) -> None:
        self.tombstone_gc.before_merge(writes)

    def merged(self, writes: list[Write]) -> None:
        self.handoff.wrote(writes)

    def on_fetch_lost(self) -> None:
        self.fetcher.refetch_all()

    def inherit_gc_horizon(self, table: str, collected: list[tuple[int, int]]) -> None:
        self.tombstone_gc.inherit_gc_horizon(table, collected)

    def before_drop_own(self, number: int) -> None:
        self.retained_writes.before_drop_own(number)

    def before_drop_any(self) -> None:
        self.retained_writes.before_drop_any()

    # --- causality tokens -------------------------------------------------------------------------

    def token(self) -> str:
        """Return a token with which a client sees on other nodes what it has seen here."""
        return self.causality.token()

    def wait_for_token(self, token: str, on_result: Callable[[SomaError | None], None]) -> None:
        """Call `on_result` once this node covers `token`. Raises SomaError if it is invalid."""
        self.causality.wait_token(token, on_result)
        self.context.wake()
