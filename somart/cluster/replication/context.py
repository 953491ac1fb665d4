"""State shared by the replication components: node id, ring, links, timers and outputs."""

import random
from collections.abc import Callable
from hashlib import blake2b

from ...core.protocols.conflict_resolution import BEGINNING, HlcTimestamp
from ...core.protocols.hash_ring import HashRing
from ...core.protocols.ring_hash import segment_of
from ...core.protocols.wire.clocks import Clock
from ...core.protocols.wire.cluster_config import ClusterConfig
from ...core.protocols.wire.io_actions import LogLine, Output, Send
from ...core.protocols.wire.messages import (
    GetReply,
    Message,
    SyncDiffers,
    SyncDone,
    SyncEntries,
    SyncSummary,
    ValuesReply,
    Write,
)
from ..eventual.replica_state import Replica
from ..timer_queue import ScheduledAction, TimerQueue, WakeupFlag
from .system_rows import SystemRowCache

_REVEALS_ENTRIES = (GetReply, ValuesReply, SyncDiffers, SyncDone, SyncEntries, SyncSummary)


class ReplicationContext:
    """The components' view of the node.

    `ring` contains all members that have not been removed, and `ready_ring` those that have fetched
    their segments.
    """

    def __init__(
        self,
        me: str,
        config: ClusterConfig,
        clock: Clock,
        rng: random.Random,
        replica: Replica,
        store: SystemRowCache,
        wakeup_flag: WakeupFlag,
        wake: Callable[[], None],
    ) -> None:
        self.me = me
        self.config = config
        self.clock = clock
        self.rng = rng
        self.replica = replica
        self.causal = any(
            placement.consistency == "causal" for placement in replica.placements.values()
        )
        self.consistency = "causal" if self.causal else "eventual"
        self.ring = HashRing.of((me,), config.virtual_nodes)
        self.ready_ring = self.ring
        self.present: frozenset[str] = frozenset((me,))
        """The members that are alive or suspect."""
        self.linked: dict[str, bool] = {}
        """The connected peers, as an ordered set."""
        self.tombstone_floor: HlcTimestamp = BEGINNING
        """Tombstones older than this are known to all members and are being purged."""
        self.outputs: list[Output] = []
        self.wakeup_flag = wakeup_flag
        """Set by a component that has outputs not yet added to `outputs`."""
        self.timers = TimerQueue()
        self.wake = wake
        """Notifies the host of outputs produced outside one of its calls."""
        self._store = store
        self._requests = 0
        self._fingerprint: tuple[tuple[tuple[str, ...], ...], int] = ((), 0)
        self._segments: dict[tuple[tuple[str, ...], tuple[str, ...], str, int], frozenset[int]] = {}

    # --- outputs ---------------------------------------------------------------------------------

    def send(self, to: str, message: Message, lost: Callable[[], None] | None = None) -> None:
        """Send a message to a peer if it is connected.

        A message that reveals entries waits until they are durable, so that peers never keep what a
        crash or a full disk rolls back here. If storing fails, the message is dropped and `lost` is
        called. The caller must not resend it.
        """
        if to not in self.linked:
            return
        if not isinstance(message, _REVEALS_ENTRIES):
            self.outputs.append(Send(to, message))
            return
        # A callback that runs before `when_stored` returns reports on commits that ended earlier,
        # and the message already reflects their outcome.
        is_deferred = False

        def stored(ok: bool) -> None:
            # Otherwise the message describes entries that were rolled back. The peer retries.
            if ok or not is_deferred:
                self.outputs.append(Send(to, message))
                self.wake()
            elif lost is not None:
                lost()

        self._store.when_stored(stored)
        is_deferred = True

    def log(self, text: str) -> None:
        self.outputs.append(LogLine(text))

    def next_request_id(self) -> int:
        """Return a new request id for matching the response."""
        self._requests += 1
        return self._requests

    # --- time ------------------------------------------------------------------------------------

    def later(self, delay_ms: int, action: Callable[[], None]) -> ScheduledAction:
        """Schedule `action` for the first tick after the delay."""
        return self.timers.add(self.clock.monotonic() + delay_ms, action)

    def repeat(self, interval_ms: int, action: Callable[[], None]) -> None:
        """Schedule `action` periodically, with 25% jitter."""

        def run() -> None:
            action()
            self.repeat(interval_ms, action)

        self.later(interval_ms * 3 // 4 + self.rng.randrange(interval_ms // 2 + 1), run)

    # --- placement -------------------------------------------------------------------------------

    def owners(self, table: str, segment: int) -> tuple[str, ...]:
        """Return the owners of a segment, whether ready or not."""
        copies = self.replica.copies(table)
        return self.ring.ids if copies is None else self.ring.owners(segment, copies)

    def owns(self, table: str, segment: int) -> bool:
        """Return whether this node currently owns a segment."""
        return self.owned_by(self.me, table, segment)

    def owned_by(self, member: str, table: str, segment: int) -> bool:
        """Return whether `member` currently owns a segment.

        While new owners are joining, the previous ones still receive all writes and serve reads.
        """
        copies = self.replica.copies(table)
        if copies is None:
            return member in self.ring.ids
        return member in self.ring.owners(segment, copies) or (
            member in self.ready_ring.owners(segment, copies)
        )

    def segments_of(self, member: str, copies: int) -> frozenset[int]:
        """Return the segments that `member` currently owns at replication factor `copies`."""
        key = (self.ring.ids, self.ready_ring.ids, member, copies)
        segments = self._segments.get(key)
        if segments is None:
            if len(self._segments) > 1_024:
                self._segments.clear()
            segments = self.ring.segments_of(member, copies)
            segments |= self.ready_ring.segments_of(member, copies)
            self._segments[key] = segments
        return segments

    def shared_segments(self, peer: str, table: str) -> frozenset[int] | None:
        """Return the segments that both this node and `peer` own, or None for all of them."""
        copies = self.replica.copies(table)
        if copies is None:
            return None
        return self.segments_of(self.me, copies) & self.segments_of(peer, copies)

    def others(self) -> list[str]:
        """Return the other members of the ring, sorted."""
        return [member for member in self.ring.ids if member != self.me]

    def targets(self, writes: list[Write]) -> list[str]:
        """Return the other members that own any of the written keys."""
        owners: dict[str, bool] = {}
        for write in writes:
            copies = self.replica.copies(write.table)
            if copies is None:
                return self.others()
            segment = segment_of(write.key)
            owners.update(dict.fromkeys(self.ring.owners(segment, copies), True))
            owners.update(dict.fromkeys(self.ready_ring.owners(segment, copies), True))
        owners.pop(self.me, None)
        return list(owners)

    def ready_owners(self, table: str, segment: int) -> tuple[str, ...]:
        """Return the owners of a segment in the ring without joining members."""
        copies = self.replica.copies(table)
        ring = self.ready_ring
        return ring.ids if copies is None else ring.owners(segment, copies)

    def unseen_writes(self, writes: list[Write]) -> list[Write]:
        """Return `writes` without the tombstones that have already been purged here."""
        floor = self.tombstone_floor
        if floor is BEGINNING:
            return writes
        return [
            write
            for write in writes
            if write.kind is not None or not self._is_collected(write, floor)
        ]

    def _is_collected(self, write: Write, floor: HlcTimestamp) -> bool:
        return write.version.stamp < floor and self.replica.version(write.table, write.key) is None

    @property
    def sharded(self) -> bool:
        """Whether any table is stored on only some of the members."""
        return any(self.replica.copies(table) is not None for table in self.replica.tables)

    def fingerprint(self) -> int:
        """Return a 64-bit digest of both rings. Nodes with equal digests agree on ownership."""
        view = self.ring.ids, self.ready_ring.ids
        if self._fingerprint[0] != view:
            text = "\0".join((*view[0], "", *view[1])).encode("utf-8", "replace")
            digest = blake2b(text, digest_size=8).digest()
            self._fingerprint = view, int.from_bytes(digest)
        return self._fingerprint[1]

    def writes_for_peer(self, peer: str, writes: list[Write]) -> list[Write]:
        """Return the writes whose keys `peer` owns."""
        owned = [
            write for write in writes if self.owned_by(peer, write.table, segment_of(write.key))
        ]
        return writes if len(owned) == len(writes) else owned
