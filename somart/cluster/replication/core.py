"""The replication core: everything that a node of a cluster decides, without I/O (decision 012).

The shell gives it links, messages and time, calls `take` after each, and carries out what that
gives; the engine calls `on_batch` inside each commit that writes replicated memory. Each part is
given the parts that it uses, which are built before it. Where a part has to tell one that is built
later, it names what it has to tell in a Protocol, and the core passes that on.
"""

from __future__ import annotations

import random
from collections.abc import Callable

from ...errors import SomaError
from ...protocols.conflict_resolution import Vector
from ...protocols.replica.hash_ring import HashRing
from ...protocols.replica.replica_state import SystemRows
from ...protocols.wire.clocks import Clock
from ...protocols.wire.cluster_config import ClusterConfig
from ...protocols.wire.io_actions import DropLink, Output
from ...protocols.wire.messages import (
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
from ...protocols.wire.timer_owner import TimerOwnership
from ..host_interface import CoreHost
from ..membership.member_table import JOINING, READY, Change, OwnRecordChanged, RingChanged
from ..membership.swim import Membership
from .anti_entropy_responder import SyncResponder
from .anti_entropy_sessions import SyncSessions
from .batch_inbox import BatchInbox
from .batch_log import JOURNAL, STATE, BatchJournal
from .batch_streams import BatchOutbox
from .causal_delivery import Causality
from .causal_retention import RetainedWrites
from .context import ReplicationContext
from .history_sync import HistorySync
from .member_records import MEMBERS, membership_rows, stored_record
from .orphan_entries import OrphanSegments
from .quarantine import Quarantine
from .remote_reads import ReadCoordinator
from .segment_fetch import SegmentFetcher
from .segment_handoff import SegmentHandoff
from .stale_restore import StaleRestoreGuard
from .startup_barrier import StartupGate
from .status import CatchUpTracker, status_of
from .system_rows import ReplicationEngine, SystemRowCache
from .tombstone_gc import COLLECTED, TombstoneCollector
from .version_vector import RECEIVED, VersionVector

JOINED = "joined"
"""Row of STATE: what lies here comes from the life in the ring that began with that incarnation."""
MEMBERSHIP = (Join, Members, Gossip, Heartbeat, Alive, ProbeRequest)


class ClusterCore:
    """One node. Not thread safe; every method returns at once."""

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
            self.me, config, clock, rng, engine.replica, store, membership.bell, host.wake
        )
        self.context = context
        self.agendas = membership.agenda, context.agenda
        """Membership timers run first, so that the other parts act on the current members."""
        self.journal = journal = BatchJournal(context, store)
        self.seen = seen = VersionVector(store, journal)
        self.restore_guard = StaleRestoreGuard(
            context, store, journal, seen, membership, self._on_origin_changed
        )
        self.inbox = BatchInbox(context, store, seen, self)
        self.causality = causality = Causality(context, store, seen, self.inbox)
        self.aside = aside = Quarantine(engine.replica)
        self.comparisons = comparisons = SyncSessions(context, store, causality, aside, self)
        self.handoff = handoff = SegmentHandoff(context, store, comparisons.begin, self)
        self.outbox = BatchOutbox(context, journal, store, handoff, self._on_journal_gap)
        self.retained_writes = retained_writes = RetainedWrites(context, store, seen, handoff)
        self.fetching = SegmentFetcher(
            context, comparisons.fetch, seen, self.inbox, causality, retained_writes, self
        )
        self.collecting = TombstoneCollector(
            context, journal, self.fetching, handoff, retained_writes, store
        )
        self.orphans = OrphanSegments(
            context, aside, comparisons.start_orphan_sync, comparisons.take, self.collecting.latest
        )
        self.answers = SyncResponder(
            context, causality, aside, comparisons, retained_writes, self.fetching, self.collecting
        )
        self.reads = ReadCoordinator(context, causality, self.fetching, handoff)
        self.history_sync = HistorySync(context)
        self.schedules = TimerOwnership(self.me, membership.lowest_live)
        self._host = host
        self.last_sync: dict[str, int] = {}
        self.standing = CatchUpTracker(len(membership.ring.ids))
        self._held: list[Output] = []
        self._gates = 0
        before, joined = stored_record(engine), self.store.row(STATE, JOINED)
        self._joined = int(joined or (0 if before is None else before.joined))
        """The incarnation in which it last came into the ring, as far as the data here know."""
        self.ids = engine.ids
        self._known = before is not None
        self.beginning = StartupGate(
            context,
            membership,
            self.restore_guard,
            engine.ids,
            self.store,
            self._known,
            host.is_called_on,
        )
        self._anew = "was taken out of the ring"
        """Why it joins anew, if it does."""
        engine.ids.attach(context, self.restore_guard)
        engine.attach(self)

    def start(self) -> None:
        """The engine is open. Nothing is sent before."""
        if self.beginning.founds:
            self.ids.found()
        elif self._known and self.restore_guard.others():
            self.ids.doubt()
            self.restore_guard.begin(self.config.probe_timeout_ms)
        me = self.membership.me
        interrupted = me.ring != READY and self._joined == me.joined
        if me.ring == READY:
            self.context.ring, self.context.ready_ring = self.membership.ring, self._ready_ring()
            self.fetching.resume(self.causality.resume())
        self._apply_membership()
        if interrupted:  # the last life ended before all had been fetched
            self.causality.resume()
            self.fetching.refetch_all()
        self.context.repeat(self.config.sync_interval_ms, self._sync_round)
        self.context.repeat(self.config.resend_ms, self._catch_up_step)
        self.context.repeat(self.config.resend_ms, self.ids.tick)

    # --- inputs ----------------------------------------------------------------------------------

    def connected(self, peer: str, dialled: str = "") -> None:
        """There is a link with a peer, who has proved to be a node of this cluster."""
        self.context.linked[peer] = True
        self.membership.link_up(peer, dialled)
        self._apply_membership()
        self.restore_guard.ask(peer)
        self.outbox.connected(peer)
        for message in self.schedules.announcements():
            self.context.send(peer, message)
        self.ids.peers(self.context.linked)
        self.fetching.step()
        if peer in self.standing.to_meet:
            self.context.later(self.config.resend_ms, lambda: self._sync_on_reconnect(peer))

    def _sync_on_reconnect(self, peer: str) -> None:
        """Compares with a member that comes back, or that this node comes back to: it may hold
        what no batch will bring."""
        if peer in self.standing.to_meet and self.fetching.complete:
            self.compare(peer)

    def disconnected(self, peer: str) -> None:
        """The link with a peer is gone, with all that was under way on it."""
        self.context.linked.pop(peer, None)
        self.membership.link_down(peer)
        self.outbox.disconnected(peer)
        self.handoff.lost(peer)
        comparison = self.comparisons.open.get(peer)
        if comparison is not None:
            comparison.end(False)
        self.reads.disconnected(peer)
        self.ids.peers(self.context.linked)
        self._apply_membership()

    def receive(self, peer: str, message: Message) -> None:
        """A message has come from a peer. Data counts from members of the ring only: who was
        removed has to join anew first."""
        if isinstance(message, MEMBERSHIP):
            self.membership.receive(peer, message)
            self._apply_membership()
            return
        self.membership.heard(peer)
        if peer not in self.context.ring.ids:
            return
        match message:
            case Batch():
                self.inbox.receive_batch(peer, message)
            case Received():
                self.judge(self.restore_guard.told(peer, message))
                self.outbox.received(peer, message)
            case Everywhere():
                self.retained_writes.everywhere(message)
            case Stream():
                self.judge(self.restore_guard.offered(peer, message))
                self.inbox.offer(peer, message)
            case SyncRequest():
                self.collecting.heard(peer, message.settled)
                self.answers.request(peer, message)
            case SyncEntries():
                self.answers.entries(peer, message)
            case SyncDiffers() | SyncSummary() | SyncDone():
                if isinstance(message, SyncDiffers):
                    self.collecting.heard(peer, message.settled)
                comparison = self.comparisons.open.get(peer)
                if comparison is not None:
                    comparison.answer(message)
            case Get():
                self.reads.asked(peer, message)
            case Values():
                self.reads.handle_scan_request(peer, message)
            case GetReply() if self.history_sync.answered(message):
                pass
            case GetReply() | ValuesReply():
                self.reads.answered(peer, message)
            case TimerRan():
                self.schedules.heard(message)
            case IdRequest() if not self.membership.established:
                self.beginning.hold(peer, message)
            case IdRequest() | IdBlock():
                self.ids.receive(peer, message)
            case _:
                pass

    def tick(self) -> None:
        """Time has passed. To be called at `next_wakeup()`."""
        self.membership.tick()
        self._apply_membership()
        self.context.agenda.run(self.context.clock.monotonic())

    def next_wakeup(self) -> int:
        """When `tick` has something to do, by the monotonic clock."""
        return min(agenda.first for agenda in self.agendas)

    def take(self) -> list[Output]:
        """What is to be done now. A change of this node's own record is durable before anything
        leaves."""
        if self.context.bell.rung:
            self.context.bell.rung = False
            self._apply_membership()
            self.inbox.flush()
            self.outbox.flush()
            self.context.outputs.extend(self.ids.take())
        outputs = self.context.outputs
        if not outputs and not self._held:
            return []
        self.context.outputs = []
        self._held.extend(outputs)
        if self._gates:
            self.context.bell.rung = True  # whoever looks next finds them
            return []
        outputs, self._held = self._held, []
        return outputs

    def leave(self, for_good: bool = False) -> None:
        """The node is about to stop."""
        if for_good:
            self.ids.transfer_leadership(id for id in self.membership.live() if id != self.me)
        self.membership.leave(for_good)

    # --- membership ------------------------------------------------------------------------------

    def _apply_membership(self) -> None:
        """Takes over what the membership has come to."""
        outputs, changes = self.membership.take()
        if outputs:
            self.context.outputs.extend(outputs)
        if changes:
            self._on_membership_changes(changes)
        for peer, request in self.beginning.due():
            self.ids.receive(peer, request)

    def _on_membership_changes(self, changes: list[Change]) -> None:
        rows = membership_rows(changes, self.membership.members.state)
        if any(isinstance(change, OwnRecordChanged) for change in changes):
            self._gates += 1
            self._store_record(rows)
        elif rows:
            self.store.record(rows)
        self._update_view(any(isinstance(change, RingChanged) for change in changes))
        for change in changes:
            self._host.changed(change)

    def _store_record(self, rows: SystemRows) -> None:
        """Nothing leaves before this node's own record is durable."""

        def stored(ok: bool) -> None:
            if ok:
                self._gates -= 1
                self.context.wake()
            else:
                delay = self.config.resend_ms
                self.context.later(delay, lambda: self._store_record(rows))

        self.store.on_durable(self.store.record(rows), stored)

    def _ready_ring(self) -> HashRing:
        members, ids = self.membership.members, self.membership.ring.ids
        ready = tuple(id for id in ids if members[id].state.ring == READY)
        return HashRing.of(ready, self.config.virtual_nodes)

    def _update_view(self, moved: bool) -> None:
        """Who is there, and what belongs to whom."""
        context, membership = self.context, self.membership
        present = frozenset(membership.live())
        for peer in sorted(context.present - present):
            self.collecting.on_peer_departed(peer)
        context.present = present
        ready = self._ready_ring()
        moved = moved or ready.ids != context.ready_ring.ids
        context.ready_ring = ready
        if moved or self._joined != membership.me.joined:
            context.ring = membership.ring
            self._check_rejoined()
            self.fetching.ring_changed()
            self.outbox.ring_changed()
            self.handoff.ring_changed(self.fetching.sharded())
            self.retained_writes.ring_changed()
            self.collecting.ring_changed()
        self.standing.look(*membership.count_reachable(), context.others(), context.consistency)
        self.fetching.step()

    def _check_rejoined(self) -> None:
        """Whether this node has been out of the ring. What it holds from before it was taken out
        may have been deleted since, and nobody remembers: it counts no more unless others have it
        still, but for its own writes that others have not acknowledged (decision 012, 29)."""
        me = self.membership.me
        if self._joined == me.joined:
            return
        expelled = 0 < self._joined <= me.expelled
        if self.beginning.founds and me.ring == JOINING:  # it was in another cluster already
            self.ids.resign()
        self._joined = me.joined
        if expelled:
            self._put_aside()
        self.store.record({(STATE, JOINED): str(me.joined)})
        if me.ring == JOINING:
            self.fetching.refetch_all()

    def judge(self, evidence: str) -> None:
        """Others know more of this node than it does itself, so its data are an older copy: it
        fetches what it lacks as a newcomer, and keeps what only it has (decision 017). Where nobody
        is ready to give it anything, what it has is the best there is."""
        if not evidence:
            return
        self.restore_guard.abandon_origin()  # whoever waits for more of its batches waits in vain
        older = f"cluster: the data of this node are an older copy: {evidence}"
        if self.membership.me.ring == JOINING:
            return
        if not any(id in self.context.linked for id in self._ready_ring().ids):
            self.context.note(f"{older}; no other member is ready, so it goes on with them")
            return
        self.context.note(f"{older}; it joins as a newcomer and keeps what only it has")
        self._anew = "went back to an older copy"
        self.membership.rejoin()
        for peer in self.context.linked:  # what was agreed on with them is no longer so
            self.context.outputs.append(DropLink(peer, "this node joins anew"))
        self._apply_membership()

    def _on_origin_changed(self) -> None:
        self.causality.reset_dependencies()
        self.collecting.restart()
        self.outbox.on_origin_changed()

    def _put_aside(self) -> None:
        sent = {(w.table, w.key) for batch in self.journal.batches.values() for w in batch.writes}
        self.aside.seen = self.causality.vector()
        self.retained_writes.before_drop_any()
        kept = self.aside.fill(lambda w: (w.table, w.key) in sent or self.journal.lacks(w))
        if kept:
            self.causality.shows(self.aside.seen)
        self.store.record({(RECEIVED, origin): None for origin in self.store.rows(RECEIVED)})
        self.inbox.reset()
        self.context.note(
            f"cluster: this node {self._anew} and joins anew: {len(self.aside)} "
            f"entries are compared with the others', {kept} writes that nobody else has are sent"
        )

    # --- commits ---------------------------------------------------------------------------------

    def on_batch(self, writes: list[Write]) -> SystemRows:
        """The engine commits writes of this node: the rows go with them."""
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
        """Compares with one peer at random; who has yet to settle or to confirm deletions comes
        first."""
        self.collecting.step()
        if self.fetching.complete and self.causality.short():
            self.behind()
        peers = [peer for peer in self.context.others() if peer in self.context.linked]
        if not peers or not self.fetching.complete:
            return
        first = [peer for peer in self.standing.to_meet if peer in peers]
        asked = first or [peer for peer in self.collecting.waiting_for if peer in peers]
        self.compare(self.context.rng.choice(asked or peers))

    def compare(self, peer: str) -> None:
        """A round of anti-entropy with a peer."""
        comparison = self.comparisons.begin(peer, True, True)
        if comparison is None:
            return

        def end(ok: bool) -> None:
            if ok:
                self.last_sync[peer] = self.context.clock.wall()
                self.collecting.on_peer_confirmed(peer, comparison.begun)
                self.standing.met(
                    peer, *self.membership.count_reachable(), self.context.consistency
                )
                self.collecting.step()
            elif comparison.first_has is not None and self.causality.stuck(comparison.first_has):
                self.behind()

        comparison.compare(self.context.replica.tables, end, self.collecting.tell())

    def _on_journal_gap(self, peer: str) -> None:
        """The journal no longer has what a peer lacks."""
        if not self.context.causal and self.fetching.complete:
            self.compare(peer)

    # --- catching up -----------------------------------------------------------------------------

    def behind(self) -> None:
        """Batches cannot bring all that is missing here (causal)."""
        if self.fetching.complete:
            self.fetching.again()
            self.fetching.step()

    def _catch_up_step(self) -> None:
        self.journal.purge_dropped()
        for peer in self.context.linked:
            self.restore_guard.ask(peer)
        if not self.fetching.complete:
            self.fetching.step()
            return
        self.orphans.step()
        self.history_sync.step()
        self.retained_writes.step()
        if self.context.causal:
            self.causality.finish()
            self._maybe_mark_ready(0)

    def on_segment_unavailable(self, table: str, segment: int) -> None:
        """What this node had when it was taken out is all that is left of a segment."""
        writes = list(
            self.aside.take_surviving(table, segment, self.collecting.latest(table, segment))
        )
        if writes:
            self.comparisons.take(writes, self.aside.seen)
        self.aside.discard(table, segment)  # others wait until it is decided what is left

    def fetched(self, seen: Vector) -> None:
        """All that was missing has come."""
        self.orphans.begin()
        self.retained_writes.mark_unreceived(seen)
        ticket = self.causality.claim(seen) if self.context.causal else 0
        self._maybe_mark_ready(ticket)
        for origin in self.inbox.current.values():
            self.inbox.ask(origin)

    def _maybe_mark_ready(self, ticket: int) -> None:
        """A newcomer can stand in for its predecessors when it has all that it is to have, and
        under causal shows no more than it has seen."""
        if self.membership.me.ring != JOINING or not self.causality.caught_up():
            return

        def stored(ok: bool) -> None:
            if not ok:
                self.fetching.refetch_all()
            elif self.fetching.complete and self.membership.me.ring == JOINING:
                self.membership.ready()
                self._apply_membership()
            self.context.wake()

        self.store.on_durable(ticket, stored)

    # --- what parts tell those that are built after them ------------------------------------------

    def applied(self, batch: Batch) -> None:
        """A batch of another node is here."""
        self.retained_writes.keep(batch)
        self.causality.on_vector_advanced()

    def lacks(self, peer: str, entities: list[tuple[str, str]]) -> None:
        self.history_sync.lacks(peer, entities)

    def merging(self, writes: list[Write]) -> None:
        self.collecting.took(writes)

    def merged(self, writes: list[Write]) -> None:
        self.handoff.wrote(writes)

    def lost(self) -> None:
        self.fetching.refetch_all()

    def inherit_gc_horizon(self, table: str, collected: list[tuple[int, int]]) -> None:
        self.collecting.inherit_gc_horizon(table, collected)

    def before_drop_own(self, number: int) -> None:
        self.retained_writes.before_drop_own(number)

    def before_drop_any(self) -> None:
        self.retained_writes.before_drop_any()

    # --- what clients have seen ------------------------------------------------------------------

    def token(self) -> str:
        """What a client carries to other nodes, to see there what it has seen here."""
        return self.causality.token()

    def wait_for_token(self, token: str, answer: Callable[[SomaError | None], None]) -> None:
        """Calls back when this node has seen what the token says. Raises SomaError for what is no
        token."""
        self.causality.wait_token(token, answer)
        self.context.wake()

    # --- seeing it -------------------------------------------------------------------------------

    def status(self) -> dict[str, object]:
        """What `/__soma/cluster` shows, ready for JSON."""
        return status_of(self)
