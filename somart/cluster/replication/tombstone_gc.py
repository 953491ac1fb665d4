"""When deletions may be forgotten: when no node can bring an older write of the key any more.

Two members that compare tell each other up to which stamp all their commits are durable on all
owners (`Settled`). Of writes before the least of these stamps no batch is under way any more.
Then this node compares once with every other member, so that a member with an older entry gets the
deletion. A node compares with one member per round: in a larger cluster deletions stay longer, but
no node sends more. While a member is away nothing is forgotten. When it is taken out of the ring,
what it holds no longer counts (`quarantine.py`).
"""

from __future__ import annotations

from collections.abc import Iterable

from ...protocols.conflict_resolution import BEGINNING, HlcTimestamp
from ...protocols.replica.replica_state import Deletion, SystemRows
from ...protocols.wire.messages import Batch, Settled, Write
from ...protocols.wire.ring_hash import segment_of
from .batch_log import BatchJournal
from .causal_retention import RetainedWrites
from .context import ReplicationContext
from .segment_fetch import SegmentFetcher
from .segment_handoff import SegmentHandoff
from .system_rows import SystemRowCache

COLLECTED = "collected"
"""System table: by table and segment, when the latest of the forgotten deletions was made."""


class TombstoneCollector:
    """Forgets deletions that all members know of."""

    def __init__(
        self,
        context: ReplicationContext,
        journal: BatchJournal,
        fetching: SegmentFetcher,
        handoff: SegmentHandoff,
        retained_writes: RetainedWrites,
        store: SystemRowCache,
    ) -> None:
        self._context = context
        self._store = store
        self._journal = journal
        self._fetching = fetching
        self._handoff = handoff
        self._retained_writes = retained_writes
        self._settled: dict[str, HlcTimestamp] = {}
        """By member the stamp that it has settled; the member that was heard from longest ago comes
        first."""
        self._ring = context.fingerprint()
        self._candidate: HlcTimestamp | None = None
        self._begun = 0
        self._lost = 0
        self._confirmed: dict[str, bool] = {}
        self.collected = 0

    # --- what this node has settled --------------------------------------------------------------

    def settled(self) -> HlcTimestamp:
        """All own writes before this stamp are durable on all owners."""
        context = self._context
        if self._handoff.foreign or not self._fetching.complete:
            return BEGINNING
        first = next(iter(self._journal.batches.values()), None)
        own = context.replica.now() if first is None else earliest_timestamp(first)
        kept = self._retained_writes.earliest_timestamp()
        return own if kept is None else min(own, kept)

    def tell(self) -> Settled:
        """What this node has settled, as a message for a peer."""
        return Settled((*self.settled(),), self._ring)

    def heard(self, peer: str, message: Settled | None) -> None:
        """A peer has told what it has settled. That counts only if it knows the same members as
        this node, for it speaks of the owners that it knows."""
        if message is None:
            return
        self._settled.pop(peer, None)
        stamp = HlcTimestamp(*message.stamp)
        self._context.replica.observe(stamp)
        if message.ring == self._ring:
            self._settled[peer] = stamp

    def on_peer_departed(self, peer: str) -> None:
        """A peer is away. What it has said is forgotten, and it is asked anew when it returns."""
        self._settled.pop(peer, None)
        self.restart()

    def ring_changed(self) -> None:
        """Keys have other owners now: nothing that members said before counts any more."""
        self._ring = self._context.fingerprint()
        self._settled = {}
        self.restart()

    def restart(self) -> None:
        """Drops the chosen stamp, and what members have confirmed for it."""
        self._candidate = None
        self._confirmed = {}

    def took(self, writes: list[Write]) -> None:
        """Writes have been merged that came otherwise than in batches. If they are older than the
        chosen stamp, every member must be asked again."""
        candidate = self._candidate
        if candidate is not None and any(w.version.stamp < candidate for w in writes):
            self.restart()

    # --- forgetting ------------------------------------------------------------------------------

    def on_peer_confirmed(self, peer: str, begun: int) -> None:
        """A comparison that began at `begun` (monotonic) has shown that the peer has all that this
        node held then."""
        if self._candidate is not None and begun >= self._begun:
            self._confirmed[peer] = True

    def step(self) -> None:
        """Chooses a stamp, and forgets the deletions before it when all members have confirmed."""
        context = self._context
        others = context.others()
        away = [m for m in context.ring.ids if m not in context.present]
        if away or any(member not in self._settled for member in others):
            self.restart()
            return
        if self._candidate is None:
            self._choose_watermark(others)
        elif all(member in self._confirmed for member in others):
            context.floor = max(context.floor, self._candidate)
            self.collected += context.replica.collect(self._candidate, self._horizon_rows)
            if self._journal.lost == self._lost:
                self._journal.mark_recovered()
            self.restart()

    def latest(self, table: str, segment: int) -> int:
        """When the latest forgotten deletion in a segment of a sharded table was made (ms since the
        epoch; 0: none is forgotten), be it forgotten here or by an earlier owner. An older entry
        that turns up may have been deleted."""
        return int(self._store.row(COLLECTED, _segment_key(table, segment)) or 0)

    def gc_horizons(self, table: str, segments: Iterable[int]) -> list[tuple[int, int]]:
        """`latest` for many segments, without those where no deletion is forgotten."""
        if not self._store.rows(COLLECTED):
            return []
        return [(segment, at) for segment in segments if (at := self.latest(table, segment))]

    def inherit_gc_horizon(self, table: str, collected: list[tuple[int, int]]) -> None:
        """An owner from which this node fetches segments has forgotten deletions in them, until
        these times."""
        rows = self._rows([(table, segment, time) for segment, time in collected])
        if rows:
            self._store.record(rows)

    def _horizon_rows(self, gone: list[Deletion]) -> SystemRows:
        copies = self._context.replica.copies
        sharded = [one for one in gone if copies(one[0]) is not None]
        rows = self._rows([(table, segment_of(key), s.physical) for table, key, s in sharded])
        self._store.applied(rows)
        return rows

    def _rows(self, found: list[tuple[str, int, int]]) -> SystemRows:
        latest: dict[tuple[str, int], int] = {}
        for table, segment, time in found:
            latest[table, segment] = max(time, latest.get((table, segment), 0))
        return {
            (COLLECTED, _segment_key(*place)): str(time)
            for place, time in latest.items()
            if time > self.latest(*place)
        }

    def _choose_watermark(self, others: list[str]) -> None:
        context = self._context
        stamp = min([self.settled(), *(self._settled[member] for member in others)])
        # By the stamps' own clock, which is about the same on all nodes whatever their clocks say.
        stamp = HlcTimestamp(max(0, stamp.physical - context.config.tombstone_ms), 0, "")
        if stamp > context.floor:
            self._candidate = stamp
            self._begun = context.clock.monotonic()
            self._lost = self._journal.lost
            self._confirmed = {}

    @property
    def waiting_for(self) -> list[str]:
        """The members that have yet to settle or to confirm. If there are none, the one that was
        heard from longest ago: its stamp holds the others back."""
        if self._candidate is not None:
            return [m for m in self._context.others() if m not in self._confirmed]
        missing = [m for m in self._context.others() if m not in self._settled]
        return missing or list(self._settled)[:1]


def _segment_key(table: str, segment: int) -> str:
    return f"{table}\n{segment}"


def earliest_timestamp(batch: Batch) -> HlcTimestamp:
    """The earliest stamp among the writes of a batch."""
    stamps = [HlcTimestamp(*write.version.stamp) for write in batch.writes]
    return min(stamps, default=BEGINNING)
