"""Tombstone collection: purges a tombstone once no older write of its key can arrive.

During anti-entropy, members exchange low watermarks (`Settled`): the timestamp up to which all
their commits are durable on all owners. No batch older than the lowest watermark is still in
flight. This node then syncs once with every other member, so that any with an older entry receives
the tombstone.

A node syncs with one member per round, so a larger cluster keeps tombstones longer but sends no
more per node. Nothing is purged while a member is down. If it is removed from the ring, its entries
are quarantined (`quarantine.py`).
"""

from __future__ import annotations

from collections.abc import Iterable

from ...core.protocols.conflict_resolution import BEGINNING, HlcTimestamp
from ...core.protocols.ring_hash import segment_of
from ...core.protocols.wire.messages import Batch, Settled, Write
from ..eventual.replica_state import Deletion, SystemRows
from .batch_log import BatchJournal
from .causal_retention import RetainedWrites
from .context import ReplicationContext
from .ring_segment_fetch import SegmentFetcher
from .segment_handoff import SegmentHandoff
from .system_rows import SystemRowCache

COLLECTED = "collected"
"""The system table with the time of the latest purged tombstone per table and segment."""


class TombstoneCollector:
    """Purges the tombstones that all members have."""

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
        """The low watermark of each member, least recently updated first."""
        self._ring = context.fingerprint()
        self._candidate: HlcTimestamp | None = None
        self._begun = 0
        self._lost = 0
        self._confirmed: dict[str, bool] = {}
        self.collected = 0

    # --- low watermarks ---------------------------------------------------------------------------

    def settled(self) -> HlcTimestamp:
        """Return the timestamp before which all local writes are durable on all owners."""
        context = self._context
        if self._handoff.foreign or not self._fetching.complete:
            return BEGINNING
        first = next(iter(self._journal.batches.values()), None)
        own = context.replica.now() if first is None else earliest_timestamp(first)
        retained = self._retained_writes.earliest_timestamp()
        return own if retained is None else min(own, retained)

    def settled_report(self) -> Settled:
        """Return this node's low watermark as a message."""
        return Settled((*self.settled(),), self._ring)

    def on_watermark(self, peer: str, message: Settled | None) -> None:
        """Record a peer's low watermark.

        It counts only if the ring fingerprints match, since it refers to the owners that the peer
        knows.
        """
        if message is None:
            return
        self._settled.pop(peer, None)
        stamp = HlcTimestamp(*message.stamp)
        self._context.replica.observe(stamp)
        if message.ring == self._ring:
            self._settled[peer] = stamp

    def on_peer_departed(self, peer: str) -> None:
        """Discard the watermark of a peer that is down, and abandon the current round."""
        self._settled.pop(peer, None)
        self.restart()

    def ring_changed(self) -> None:
        """Discard all watermarks and confirmations, since ownership has changed."""
        self._ring = self._context.fingerprint()
        self._settled = {}
        self.restart()

    def restart(self) -> None:
        """Discard the candidate watermark and its confirmations."""
        self._candidate = None
        self._confirmed = {}

    def took(self, writes: list[Write]) -> None:
        """Restart the round if entries merged outside the streams are older than the candidate."""
        candidate = self._candidate
        if candidate is not None and any(w.version.stamp < candidate for w in writes):
            self.restart()

    # --- purging ----------------------------------------------------------------------------------

    def on_peer_confirmed(self, peer: str, begun: int) -> None:
        """Record that `peer` has all that this node held when a sync began at `begun`.

        `begun` is a monotonic time.
        """
        if self._candidate is not None and begun >= self._begun:
            self._confirmed[peer] = True

    def step(self) -> None:
        """Choose a candidate watermark, or purge below it once all members have confirmed."""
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
        """Return the Unix time in ms of the latest purged tombstone in a segment, or 0.

        Applies to sharded tables, and includes purges by earlier owners. An older entry that turns
        up may have been deleted.
        """
        return int(self._store.row(COLLECTED, _segment_key(table, segment)) or 0)

    def gc_horizons(self, table: str, segments: Iterable[int]) -> list[tuple[int, int]]:
        """Return (segment, `latest`) for those of `segments` that have had a purge."""
        if not self._store.rows(COLLECTED):
            return []
        return [(segment, at) for segment in segments if (at := self.latest(table, segment))]

    def inherit_gc_horizon(self, table: str, collected: list[tuple[int, int]]) -> None:
        """Adopt the purge times of segments fetched from another owner."""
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
            (COLLECTED, _segment_key(*row_id)): str(time)
            for row_id, time in latest.items()
            if time > self.latest(*row_id)
        }

    def _choose_watermark(self, others: list[str]) -> None:
        context = self._context
        stamp = min([self.settled(), *(self._settled[member] for member in others)])
        # Measure the grace period in HLC time, which is similar on all nodes despite clock skew.
        stamp = HlcTimestamp(max(0, stamp.physical - context.config.tombstone_ms), 0, "")
        if stamp > context.floor:
            self._candidate = stamp
            self._begun = context.clock.monotonic()
            self._lost = self._journal.lost
            self._confirmed = {}

    @property
    def waiting_for(self) -> list[str]:
        """The members whose watermark or confirmation is missing.

        If all watermarks are known and there is no candidate, this is the member with the stalest
        one, which holds back the rest.
        """
        if self._candidate is not None:
            return [m for m in self._context.others() if m not in self._confirmed]
        missing = [m for m in self._context.others() if m not in self._settled]
        return missing or list(self._settled)[:1]


def _segment_key(table: str, segment: int) -> str:
    return f"{table}\n{segment}"


def earliest_timestamp(batch: Batch) -> HlcTimestamp:
    """Return the earliest timestamp among the writes of `batch`."""
    stamps = [HlcTimestamp(*write.version.stamp) for write in batch.writes]
    return min(stamps, default=BEGINNING)
