"""Streams this node's batches to each peer, which acknowledges them once durable.

The sender keeps a bounded window in flight and resumes from the position that the receiver reports.
Each batch names its predecessor, so the receiver detects gaps, and duplicated or reordered batches
are harmless. See design/replicas.md.

For example, if only batches 4 and 7 write keys that a peer owns, 7 is sent with predecessor 4. A
peer that receives 7 but lacks 4 asks to resume from its last durable batch.
"""

from collections import deque
from collections.abc import Callable

from ...core.protocols.wire.messages import Batch, Everywhere, Received, Stream, size_of
from ..timer_queue import ScheduledAction
from .batch_log import BatchJournal
from .context import ReplicationContext
from .segment_handoff import SegmentHandoff
from .system_rows import SystemRowCache

TIMEOUT_STEP_BYTES = 256 * 1024
"""The acknowledgement timeout grows by `resend_ms` for each this many bytes of a batch."""


class PeerStream:
    """The stream to one peer.

    `pending` lists the unacknowledged batches, of which the first `in_flight` are in flight.
    """

    __slots__ = (
        "acked",
        "acked_at",
        "has_gap",
        "has_responded",
        "in_flight",
        "open",
        "peer",
        "pending",
        "rewound_to",
        "timer",
    )

    def __init__(self, peer: str) -> None:
        self.peer = peer
        self.pending: deque[int] = deque()
        self.in_flight = 0
        self.acked = 0
        self.acked_at = 0
        self.has_responded = False
        self.open = False
        """Whether the peer has responded to the offer, so that batches may be sent."""
        self.has_gap = False
        """Whether a pending batch was evicted from the journal."""
        self.rewound_to: int | None = None
        """The position to which the stream was last rewound, or None if it has advanced since."""
        self.timer: ScheduledAction | None = None


class BatchOutbox:
    """Sends the journal's batches to the members that need them."""

    def __init__(
        self,
        context: ReplicationContext,
        journal: BatchJournal,
        store: SystemRowCache,
        handoff: SegmentHandoff,
        on_gap: Callable[[str], None],
    ) -> None:
        """`on_gap` is called with a peer that needs batches evicted from the journal."""
        self._context = context
        self._journal = journal
        self._store = store
        self._handoff = handoff
        self._on_gap = on_gap
        self.streams: dict[str, PeerStream] = {}
        self._unacked_peers: dict[int, set[str]] = {}
        """Per batch, the peers that have not acknowledged it."""
        self._peers_to_flush: dict[str, bool] = {}
        self._last_before_ring_change = 0
        self._broadcast_scheduled = False
        self._announced = 0
        """The last batch that was announced as acknowledged by all members."""

    # --- queueing ---------------------------------------------------------------------------------

    def ring_changed(self) -> None:
        """Recompute the recipients of the journal's batches after a ring change."""
        others = self._context.others()
        # Batches up to this one may have been routed by the old ring.
        self._last_before_ring_change = self._journal.last
        for peer in [peer for peer in self.streams if peer not in others]:
            self._cancel(self.streams.pop(peer))
        for peer in others:
            if peer not in self.streams:
                self.streams[peer] = PeerStream(peer)
                if peer in self._context.linked:
                    self.connected(peer)
        self._unacked_peers = {}
        for stream in self.streams.values():
            stream.pending.clear()
        for number in self._journal.durable_after(0):
            self._add(number)
        for stream in self.streams.values():
            stream.in_flight = 0
            self._mark_pending(stream.peer)

    def on_origin_changed(self) -> None:
        """Restart all streams under a new origin, whose batch numbers start over."""
        self._announced = 0
        for stream in self.streams.values():
            stream.acked = 0
        self.ring_changed()
        for peer in self.streams:
            if peer in self._context.linked:
                self.connected(peer)

    def stored(self, number: int) -> None:
        """Queue a local batch that has become durable."""
        self._journal.stored(number)
        if number in self._journal.batches:
            self._add(number)

    def _add(self, number: int) -> None:
        """Queue a durable batch for each recipient that has not acknowledged it."""
        batch = self._journal.batches[number]
        waiting = set()
        for peer in self._targets(batch):
            stream = self.streams.get(peer)
            if stream is not None and number > stream.acked:
                stream.pending.append(number)
                waiting.add(peer)
                self._mark_pending(peer)
        if waiting:
            self._unacked_peers[number] = waiting
        elif self._context.others() or self._context.me in self._context.ready_ring.ids:
            self._on_fully_acked(number)  # a new node without peers keeps the batch for later

    def _targets(self, batch: Batch) -> list[str]:
        """Return the recipients of a batch: all members under `causal`, otherwise the owners."""
        if self._context.causal:
            return self._context.others()
        return self._context.targets(batch.writes)

    def _on_fully_acked(self, number: int) -> None:
        """Drop a batch that all recipients have, and let the handoff drop its unowned keys."""
        batch = self._journal.batches.get(number)
        if batch is None:  # evicted, so some peers lack it
            return
        self._journal.drop(number)
        if number > self._last_before_ring_change:
            self._handoff.acknowledged(batch)

    def lag(self, peer: str) -> int:
        """Return the age in ms of the oldest batch that `peer` has not acknowledged."""
        stream = self.streams.get(peer)
        if stream is None or not stream.pending:
            return 0
        batch = self._journal.batches.get(stream.pending[0])
        if batch is None or not batch.writes:
            return 0
        return max(0, self._context.clock.wall() - batch.writes[0].version.stamp[0])

    def _schedule_ack_broadcast(self) -> None:
        """Schedule an announcement of the batches that all members have (sharded `causal`).

        Peers retain the writes of other owners until they receive it.
        """
        if not self._broadcast_scheduled and self._context.causal and self._context.sharded:
            self._broadcast_scheduled = True
            self._context.later(self._context.config.resend_ms, self._broadcast_acked)

    def _broadcast_acked(self) -> None:
        """Announce the last batch that all members have acknowledged, if it has advanced."""
        self._broadcast_scheduled = False
        number = min((stream.acked for stream in self.streams.values()), default=0)
        if number > self._announced:
            self._announced = number
            message = Everywhere(self._store.origin, number, self._context.fingerprint())
            for peer in self._context.others():
                self._context.send(peer, message)

    # --- links -----------------------------------------------------------------------------------

    def connected(self, peer: str) -> None:
        """Offer the stream to a connected peer, which responds with the position to resume at."""
        stream = self.streams.get(peer)
        if stream is None:
            return
        stream.open = False
        stream.in_flight = 0
        stream.rewound_to = None
        self._offer(stream)

    def disconnected(self, peer: str) -> None:
        stream = self.streams.get(peer)
        if stream is not None:
            stream.open = False
            self._cancel(stream)

    def _first_available(self) -> int:
        """Return the first batch from which a peer can resume without missing any.

        Under `causal` a peer needs every batch. Otherwise only evicted ones leave a gap.
        """
        journal = self._journal
        return journal.first if self._context.causal else journal.last_evicted + 1

    def _offer(self, stream: PeerStream) -> None:
        offer = Stream(
            self._store.origin, self._first_available(), self._journal.durable, stream.acked
        )
        self._context.send(stream.peer, offer)
        self._arm_timer(stream)

    def _cancel(self, stream: PeerStream) -> None:
        if stream.timer is not None:
            stream.timer.cancel()
            stream.timer = None

    def _arm_timer(self, stream: PeerStream) -> None:
        """Start the timer that repeats an unanswered offer or resends the oldest batch."""
        if stream.timer is None and stream.peer in self._context.linked:
            acked = stream.acked

            def check() -> None:
                stream.timer = None
                if not stream.open:
                    self._offer(stream)
                elif stream.in_flight:
                    if stream.acked == acked:  # no progress: the oldest batch may be lost
                        self._send(stream, 0)
                    self._arm_timer(stream)

            stream.timer = self._context.later(self._ack_timeout_ms(stream), check)

    def _ack_timeout_ms(self, stream: PeerStream) -> int:
        """Return the acknowledgement timeout.

        It is longer for a large batch, because a retransmission would only delay the original.
        """
        batch = self._journal.batches.get(stream.pending[0]) if stream.pending else None
        size = 0 if batch is None else sum(map(size_of, batch.writes))
        return self._context.config.resend_ms * (1 + size // TIMEOUT_STEP_BYTES)

    # --- sending ---------------------------------------------------------------------------------

    def _mark_pending(self, peer: str) -> None:
        self._peers_to_flush[peer] = True
        self._context.wakeup_flag.is_set = True

    def flush(self) -> None:
        """Fill the windows of the streams that have batches to send."""
        if self._peers_to_flush:
            for peer in list(self._peers_to_flush):
                stream = self.streams.get(peer)
                if stream is not None and stream.open:
                    self._fill(stream)
            self._peers_to_flush.clear()

    def _fill(self, stream: PeerStream) -> None:
        """Send pending batches until the window is full, after reporting any that were evicted."""
        pending = stream.pending
        while pending and pending[0] not in self._journal.batches:  # evicted from the journal
            pending.popleft()
            stream.in_flight = max(0, stream.in_flight - 1)
            stream.has_gap = True
        if stream.has_gap:
            stream.has_gap = False
            self._on_gap(stream.peer)
            if self._context.causal:
                self.connected(stream.peer)
                return
        window = min(self._context.config.window, len(pending))
        while stream.in_flight < window:
            self._send(stream, stream.in_flight)
            stream.in_flight += 1
        if stream.in_flight:
            self._arm_timer(stream)

    def _send(self, stream: PeerStream, position: int) -> None:
        """Send the batch at `position` in `stream.pending`.

        Under `causal` it is sent whole. Otherwise it has only the peer's keys, and names as its
        predecessor the previous batch for that peer.
        """
        number = stream.pending[position]
        batch = self._journal.batches[number]
        origin = batch.origin
        depends = batch.depends
        writes = batch.writes
        if self._context.causal:
            ring = self._context.fingerprint()
            self._context.send(
                stream.peer, Batch(origin, number, number - 1, depends, writes, ring)
            )
            return
        before = stream.pending[position - 1] if position else stream.acked
        writes = self._context.writes_for_peer(stream.peer, writes)
        if writes is not batch.writes or before != batch.before:
            batch = Batch(origin, number, before, depends, writes)
        self._context.send(stream.peer, batch)

    # --- acknowledgements ------------------------------------------------------------------------

    def received(self, peer: str, message: Received) -> None:
        """Handle a cumulative acknowledgement, or a request to resume from a position."""
        stream = self.streams.get(peer)
        if stream is None or message.origin != self._store.origin:
            return
        stream.has_responded = True
        has_regressed = message.number < stream.acked  # it has rejoined and needs everything
        if message.again and (has_regressed or not stream.open):
            self._open_stream(stream, message.number)
        elif message.number > stream.acked:
            self._acknowledge(stream, message.number)
        if (
            message.again
            and stream.open
            and stream.in_flight
            and stream.rewound_to != message.number
        ):
            # rewind once: each batch in flight triggers the same request
            stream.rewound_to = message.number
            stream.in_flight = 0
        self._mark_pending(peer)

    def _open_stream(self, stream: PeerStream, number: int) -> None:
        """Start streaming after batch `number`, which the peer reports as its last."""
        journal = self._journal
        if number + 1 < self._first_available():
            self._on_gap(stream.peer)
            if self._context.causal:
                return  # it catches up by fetching, then requests the stream again
        self._cancel(stream)
        stream.open = True
        stream.acked = number
        stream.in_flight = 0
        for later in stream.pending:
            self._clear_waiting(later, stream.peer, number)
        stream.pending.clear()
        for later in journal.durable_after(number):
            batch = journal.batches[later]
            if stream.peer in self._targets(batch):
                stream.pending.append(later)
                self._unacked_peers.setdefault(later, set()).add(stream.peer)

    def _acknowledge(self, stream: PeerStream, number: int) -> None:
        """Record that the peer has all batches up to `number`, which frees its window."""
        stream.acked = number
        stream.rewound_to = None
        self._schedule_ack_broadcast()
        pending = stream.pending
        while pending and pending[0] <= number:
            done = pending.popleft()
            stream.in_flight = max(0, stream.in_flight - 1)
            self._clear_waiting(done, stream.peer, number)

    def _clear_waiting(self, number: int, peer: str, acked: int) -> None:
        """If `acked` covers batch `number`, stop waiting for `peer` to acknowledge it."""
        waiting = self._unacked_peers.get(number)
        if number <= acked and waiting is not None:
            waiting.discard(peer)
            if not waiting:
                del self._unacked_peers[number]
                self._on_fully_acked(number)
