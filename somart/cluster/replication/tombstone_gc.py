"""Tombstone collection: purges a tombstone once no older write of its key can arrive.

During anti-entropy, members exchange low watermarks (`Settled`): the timestamp up to which all
their commits are durable on all owners. No batch older than the lowest watermark is still in
flight. This node then syncs once with every other member, so that any with an older entry receives
the tombstone.

A node syncs with one member per round, so a larger cluster keeps tombstones longer but sends no
more per node. Nothing is purged while a member is down. If it is removed from the ring, its entries
are quarantined (`quarantine.py`).
"""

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
        self._fetcher = fetching
        self._handoff = handoff
        self._retained_writes = retained_writes
        self._watermarks: dict[str, HlcTimestamp] = {}
        """The low watermark of each member, least recently updated first."""
        self._ring = context.fingerprint()
        self._candidate: HlcTimestamp | None = None
        """The timestamp below which tombstones are purged once all members confirm, or None."""
        self._candidate_chosen_at = 0
        self._last_evicted_at_choice = 0
        self._confirmed: dict[str, bool] = {}
        """The members that have synced with this node since the candidate was chosen."""
        self.collected = 0

    # --- low watermarks ---------------------------------------------------------------------------

    def low_watermark(self) -> HlcTimestamp:
        """Return the timestamp before which all local writes are durable on all owners."""
        context = self._context
        if self._handoff.foreign or not self._fetcher.complete:
            return BEGINNING
        first = next(iter(self._journal.batches.values()), None)
        own = context.replica.now() if first is None else earliest_timestamp(first)
        retained = self._retained_writes.earliest_timestamp()
        return own if retained is None else min(own, retained)

    def watermark_report(self) -> Settled:
        """Return this node's low watermark as a message."""
        return Settled((*self.low_watermark(),), self._ring)

    def on_watermark(self, peer: str, message: Settled | None) -> None:
        """Record a peer's low watermark.

        It counts only if the ring fingerprints match, since it refers to the owners that the peer
        knows.
        """
        if message is None:
            return
        self._watermarks.pop(peer, None)
        stamp = HlcTimestamp(*message.stamp)
        self._context.replica.observe(stamp)
        if message.ring == self._ring:
            self._watermarks[peer] = stamp

    def on_peer_departed(self, peer: str) -> None:
        """Discard the watermark of a peer that is down, and abandon the current round."""
        self._watermarks.pop(peer, None)
        self.restart()

    def ring_changed(self) -> None:
        """Discard all watermarks and confirmations, since ownership has changed."""
        self._ring = self._context.fingerprint()
        self._watermarks = {}
        self.restart()

    def restart(self) -> None:
        """Discard the candidate watermark and its confirmations."""
        self._candidate = None
        self._confirmed = {}

    def before_merge(self, writes: list[Write]) -> None:
        """Restart the round if entries merged outside the streams are older than the candidate."""
        candidate = self._candidate
        if candidate is not None and any(write.version.stamp < candidate for write in writes):
            self.restart()

    # --- purging ----------------------------------------------------------------------------------

    def on_peer_confirmed(self, peer: str, started_at: int) -> None:
        """Record that `peer` has all that this node held when a sync began at `started_at`.

        `started_at` is a monotonic time.
        """
        if self._candidate is not None and started_at >= self._candidate_chosen_at:
            self._confirmed[peer] = True

    def step(self) -> None:
        """Choose a candidate watermark, or purge below it once all members have confirmed."""
        context = self._context
        others = context.others()
        absent = [member for member in context.ring.ids if member not in context.present]
        if absent or any(member not in self._watermarks for member in others):
            self.restart()
            return
        if self._candidate is None:
            self._choose_watermark(others)
        elif all(member in self._confirmed for member in others):
            context.tombstone_floor = max(context.tombstone_floor, self._candidate)
            self.collected += context.replica.collect(self._candidate, self._horizon_rows)
            # Every member has synced, so all have the evicted writes, unless more were evicted
            # meanwhile.
            if self._journal.last_evicted == self._last_evicted_at_choice:
                self._journal.mark_recovered()
            self.restart()

    def gc_horizon(self, table: str, segment: int) -> int:
        """Return the Unix time in ms of the latest purged tombstone in a segment, or 0.

        Applies to sharded tables, and includes purges by earlier owners. An older entry that turns
        up may have been deleted.
        """
        return int(self._store.row(COLLECTED, _segment_key(table, segment)) or 0)

    def gc_horizons(self, table: str, segments: Iterable[int]) -> list[tuple[int, int]]:
        """Return (segment, `gc_horizon`) for those of `segments` that have had a purge."""
        if not self._store.rows(COLLECTED):
            return []
        return [(segment, at) for segment in segments if (at := self.gc_horizon(table, segment))]

    def inherit_gc_horizon(self, table: str, collected: list[tuple[int, int]]) -> None:
        """Adopt the purge times of segments fetched from another owner."""
        rows = self._rows([(table, segment, time) for segment, time in collected])
        if rows:
            self._store.record(rows)

    def _horizon_rows(self, deletions: list[Deletion]) -> SystemRows:
        """Return and cache the rows that record the latest purge in each sharded segment."""
        copies = self._context.replica.copies
        sharded = [deletion for deletion in deletions if copies(deletion[0]) is not None]
        rows = self._rows(
            [(table, segment_of(key), stamp.physical) for table, key, stamp in sharded]
        )
        self._store.applied(rows)
        return rows

    def _rows(self, purges: list[tuple[str, int, int]]) -> SystemRows:
        """Return the rows for those (table, segment, time) triples that advance a GC horizon."""
        latest: dict[tuple[str, int], int] = {}
        for table, segment, time in purges:
            latest[table, segment] = max(time, latest.get((table, segment), 0))
        return {
            (COLLECTED, _segment_key(*row_id)): str(time)
            for row_id, time in latest.items()
            if time > self.gc_horizon(*row_id)
        }

    def _choose_watermark(self, others: list[str]) -> None:
        """Take the lowest watermark, less the grace period, as the candidate if it is new."""
        context = self._context
        stamp = min([self.low_watermark(), *(self._watermarks[member] for member in others)])
        # Measure the grace period in HLC time, which is similar on all nodes despite clock skew.
        stamp = HlcTimestamp(max(0, stamp.physical - context.config.tombstone_ms), 0, "")
        if stamp > context.tombstone_floor:
            self._candidate = stamp
            self._candidate_chosen_at = context.clock.monotonic()
            self._last_evicted_at_choice = self._journal.last_evicted
            self._confirmed = {}

    @property
    def waiting_for(self) -> list[str]:
        """The members whose watermark or confirmation is missing.

        If all watermarks are known and there is no candidate, this is the member with the stalest
        one, which holds back the rest.
        """
        if self._candidate is not None:
            return [member for member in self._context.others() if member not in self._confirmed]
        missing = [member for member in self._context.others() if member not in self._watermarks]
        return missing or list(self._watermarks)[:1]


def _segment_key(table: str, segment: int) -> str:
    return f"{table}\n{segment}"


def earliest_timestamp(batch: Batch) -> HlcTimestamp:
    """Return the earliest timestamp among the writes of `batch`."""
    stamps = [HlcTimestamp(*write.version.stamp) for write in batch.writes]
    return min(stamps, default=BEGINNING)
