"""What the parts of the replication core share: the node's id, the ring, links, timers and
outputs."""

from __future__ import annotations

import random
from collections.abc import Callable
from hashlib import blake2b

from ...protocols.conflict_resolution import BEGINNING, HlcTimestamp
from ...protocols.replica.hash_ring import HashRing
from ...protocols.replica.replica_state import Replica
from ...protocols.wire.clocks import Clock
from ...protocols.wire.cluster_config import ClusterConfig
from ...protocols.wire.io_actions import LogLine, Output, Send
from ...protocols.wire.messages import (
    GetReply,
    Message,
    SyncDiffers,
    SyncDone,
    SyncEntries,
    SyncSummary,
    ValuesReply,
    Write,
)
from ...protocols.wire.ring_hash import segment_of
from ...protocols.wire.timer_queue import ScheduledAction, TimerQueue, WakeupFlag
from .system_rows import SystemRowCache

_TELLING = (GetReply, ValuesReply, SyncDiffers, SyncDone, SyncEntries, SyncSummary)


class ReplicationContext:
    """The node as its parts see it. `ring` has all members that were not removed, `ready_ring`
    those of them that have the data of their segments."""

    def __init__(
        self,
        me: str,
        config: ClusterConfig,
        clock: Clock,
        rng: random.Random,
        replica: Replica,
        store: SystemRowCache,
        bell: WakeupFlag,
        wake: Callable[[], None],
    ) -> None:
        self.me = me
        self.config = config
        self.clock = clock
        self.rng = rng
        self.replica = replica
        self.causal = any(place.consistency == "causal" for place in replica.placements.values())
        self.consistency = "causal" if self.causal else "eventual"
        self.ring = HashRing.of((me,), config.virtual_nodes)
        self.ready_ring = self.ring
        self.present: frozenset[str] = frozenset((me,))
        """Members that are neither dead nor gone."""
        self.linked: dict[str, bool] = {}
        self.floor: HlcTimestamp = BEGINNING
        """Deletions with earlier stamps are known to all members, and are being forgotten."""
        self.outputs: list[Output] = []
        self.bell = bell
        """Rung by a part that has outputs which it has yet to put into `outputs`."""
        self.agenda = TimerQueue()
        self.wake = wake
        """Called when there may be outputs at a time when the shell does not look for them by
        itself."""
        self._store = store
        self._requests = 0
        self._fingerprint: tuple[tuple[tuple[str, ...], ...], int] = ((), 0)
        self._segments: dict[tuple[tuple[str, ...], tuple[str, ...], str, int], frozenset[int]] = {}

    # --- outputs ---------------------------------------------------------------------------------

    def send(self, to: str, message: Message, lost: Callable[[], None] | None = None) -> None:
        """Sends a message to a peer, if there is a link with it. A message that tells of entries
        waits until these are durable: others must not keep what a crash or a full disk takes back
        here. If the entries could not be stored, the message is not sent and `lost` is called; the
        caller must not send it again."""
        if to not in self.linked:
            return
        if not isinstance(message, _TELLING):
            self.outputs.append(Send(to, message))
            return
        waiting = False

        def stored(ok: bool) -> None:
            if ok or not waiting:  # else it tells of what is no more; who has asked asks again
                self.outputs.append(Send(to, message))
                self.wake()
            elif lost is not None:
                lost()

        self._store.when_stored(stored)
        waiting = True

    def note(self, text: str) -> None:
        self.outputs.append(LogLine(text))

    def number(self) -> int:
        """A number for a request, by which its answer is recognised."""
        self._requests += 1
        return self._requests

    # --- time ------------------------------------------------------------------------------------

    def later(self, delay_ms: int, action: Callable[[], None]) -> ScheduledAction:
        """Has `action` called by the first tick after the delay."""
        return self.agenda.add(self.clock.monotonic() + delay_ms, action)

    def repeat(self, interval_ms: int, action: Callable[[], None]) -> None:
        """Has `action` called again and again, at about that interval."""

        def run() -> None:
            action()
            self.repeat(interval_ms, action)

        self.later(interval_ms * 3 // 4 + self.rng.randrange(interval_ms // 2 + 1), run)

    # --- placement -------------------------------------------------------------------------------

    def owners(self, table: str, segment: int) -> tuple[str, ...]:
        """The members that are to hold a segment, ready or not."""
        copies = self.replica.copies(table)
        return self.ring.ids if copies is None else self.ring.owners(segment, copies)

    def owns(self, table: str, segment: int) -> bool:
        """Whether this node is to hold a segment now."""
        return self.owned_by(self.me, table, segment)

    def owned_by(self, member: str, table: str, segment: int) -> bool:
        """Whether a member is to hold a segment now. While others are still joining, their
        predecessors go on: they get all writes, and are read."""
        copies = self.replica.copies(table)
        if copies is None:
            return member in self.ring.ids
        return member in self.ring.owners(segment, copies) or (
            member in self.ready_ring.owners(segment, copies)
        )

    def segments_of(self, member: str, copies: int) -> frozenset[int]:
        """The segments of tables with so many copies that a member is to hold now."""
        key = (self.ring.ids, self.ready_ring.ids, member, copies)
        found = self._segments.get(key)
        if found is None:
            if len(self._segments) > 1_024:
                self._segments.clear()
            found = self.ring.segments_of(member, copies)
            found |= self.ready_ring.segments_of(member, copies)
            self._segments[key] = found
        return found

    def shared_segments(self, peer: str, table: str) -> frozenset[int] | None:
        """The segments that both hold; None: all of them."""
        copies = self.replica.copies(table)
        if copies is None:
            return None
        return self.segments_of(self.me, copies) & self.segments_of(peer, copies)

    def others(self) -> list[str]:
        """All members but this one, sorted."""
        return [member for member in self.ring.ids if member != self.me]

    def targets(self, writes: list[Write]) -> list[str]:
        """The other members that are to hold one of the written keys."""
        found: dict[str, bool] = {}
        for write in writes:
            copies = self.replica.copies(write.table)
            if copies is None:
                return self.others()
            segment = segment_of(write.key)
            found.update(dict.fromkeys(self.ring.owners(segment, copies), True))
            found.update(dict.fromkeys(self.ready_ring.owners(segment, copies), True))
        found.pop(self.me, None)
        return list(found)

    def ready_owners(self, table: str, segment: int) -> tuple[str, ...]:
        """The members that are to hold a segment while those that are still joining do not
        count."""
        copies = self.replica.copies(table)
        ring = self.ready_ring
        return ring.ids if copies is None else ring.owners(segment, copies)

    def news(self, writes: list[Write]) -> list[Write]:
        """The writes without deletions that have been forgotten here already."""
        floor = self.floor
        if floor is BEGINNING:
            return writes
        return [w for w in writes if w.kind is not None or not self._is_collected(w, floor)]

    def _is_collected(self, write: Write, floor: HlcTimestamp) -> bool:
        return write.version.stamp < floor and self.replica.version(write.table, write.key) is None

    @property
    def sharded(self) -> bool:
        """Whether the keys of some tables lie on some of the members only."""
        return any(self.replica.copies(table) is not None for table in self.replica.tables)

    def fingerprint(self) -> int:
        """A digest (64 bits) of the members, those that are ready apart: nodes with the same one
        agree on who owns what."""
        view = self.ring.ids, self.ready_ring.ids
        if self._fingerprint[0] != view:
            text = "\0".join((*view[0], "", *view[1])).encode("utf-8", "replace")
            digest = blake2b(text, digest_size=8).digest()
            self._fingerprint = view, int.from_bytes(digest)
        return self._fingerprint[1]

    def writes_for_peer(self, peer: str, writes: list[Write]) -> list[Write]:
        """The writes whose keys the peer is to hold."""
        found = [w for w in writes if self.owned_by(peer, w.table, segment_of(w.key))]
        return writes if len(found) == len(writes) else found
