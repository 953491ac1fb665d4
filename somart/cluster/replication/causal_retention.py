"""Retention of writes whose keys belong to other members, under `causal` (design/replicas.md).

A node that has seen a batch may write effects of it. So every member retains the writes it has seen
until their origin announces that all members have them. Otherwise a cause could be lost or
unavailable along with its only holder while its effects are visible.

A node that drops writes records the last batch affected, and from then on covers only later batches
(`causal_catchup.py`).
"""

from collections import Counter, deque
from collections.abc import Iterator
from typing import NamedTuple

import msgspec

from ...core.protocols.conflict_resolution import HlcTimestamp, Vector
from ...core.protocols.ring_hash import segment_of
from ...core.protocols.wire.messages import Batch, Everywhere, VectorWire, Write
from .batch_log import STATE
from .context import ReplicationContext
from .segment_handoff import DROPPED_AT_ONCE, SegmentHandoff
from .system_rows import SystemRowCache
from .version_vector import VersionVector

RELEASED = "released"
"""The STATE row that stores `RetainedWrites.released`."""
MAX_RETENTION_MS = 30_000
"""Writes retained longer than this are handed off to their owners, since their origin may be gone.
"""
_encode = msgspec.json.Encoder().encode
_decode = msgspec.json.Decoder(VectorWire).decode


class _RetainedBatch(NamedTuple):
    number: int
    at: int
    writes: list[Write]


class RetainedWrites:
    """The retained writes, grouped by origin and batch."""

    def __init__(
        self,
        context: ReplicationContext,
        store: SystemRowCache,
        seen: VersionVector,
        handoff: SegmentHandoff,
    ) -> None:
        self._context = context
        self._store = store
        self._seen = seen
        self._handoff = handoff
        self._is_enabled = context.causal and context.sharded
        self._batches: dict[str, deque[_RetainedBatch]] = {}
        self._batch_counts: Counter[tuple[str, str]] = Counter()
        """Per table and key, the number of retained batches that wrote it."""
        self._releasable: dict[tuple[str, str], bool] = {}
        """The (table, key) pairs that no retained batch needs, which `step` drops."""
        self._has_changes = False
        row = store.row(STATE, RELEASED)
        self.released: VectorWire = {} if row is None else _decode(row)
        """Per origin, the last batch whose writes may have been dropped. Stored before the drop."""

    def keep(self, batch: Batch) -> None:
        """Retain or hand off the writes of an applied batch that belong to other members."""
        context = self._context
        if not self._is_enabled:
            self._handoff.wrote(batch.writes)
            return
        foreign = [
            write for write in batch.writes if not context.owns(write.table, segment_of(write.key))
        ]
        if not foreign:
            return
        if batch.ring != context.fingerprint():  # its origin waits for a different member set
            self._handoff.wrote(foreign)
            return
        retained = _RetainedBatch(batch.number, context.clock.monotonic(), foreign)
        self._batches.setdefault(batch.origin, deque()).append(retained)
        self._batch_counts.update((write.table, write.key) for write in foreign)

    def on_acked_by_all(self, message: Everywhere) -> None:
        """Release the batches that their origin reports all members to have."""
        retained = self._batches.get(message.origin)
        if message.ring != self._context.fingerprint():
            return
        while retained and retained[0].number <= message.number:
            self._mark_released(message.origin, retained[0].number)
            for row_id in self._pop_batch(retained):
                self._releasable[row_id] = True

    def _pop_batch(self, retained: deque[_RetainedBatch]) -> list[tuple[str, str]]:
        """Remove the first batch and return the keys that no other retained batch wrote."""
        unreferenced = []
        for write in retained.popleft().writes:
            row_id = write.table, write.key
            self._batch_counts[row_id] -= 1
            if self._batch_counts[row_id] <= 0:
                del self._batch_counts[row_id]
                unreferenced.append(row_id)
        return unreferenced

    def before_drop_own(self, number: int) -> None:
        """Record that writes of local batches up to `number` are about to be dropped."""
        self._mark_released(self._store.origin, number)
        self._persist()

    def _mark_released(self, origin: str, number: int) -> None:
        if self._is_enabled and number > self.released.get(origin, 0):
            self.released[origin] = number
            self._has_changes = True

    def mark_unreceived(self, seen: Vector) -> None:
        """Mark as released the batches that will count as seen without having been received."""
        for origin, number in seen.items():
            if number > self._seen.get(origin):
                self._mark_released(origin, number)
        self._persist()

    def before_drop_any(self) -> None:
        """Mark all seen batches as released before dropping entries of unknown origin."""
        for origin, number in self._seen.vector().items():
            self._mark_released(origin, number)
        self._persist()

    def _persist(self) -> None:
        if self._has_changes:
            self._has_changes = False
            self._store.record({(STATE, RELEASED): _encode(self.released).decode()})

    def step(self) -> None:
        """Hand off expired writes and drop a bounded number of released keys. Call repeatedly."""
        before = self._context.clock.monotonic() - MAX_RETENTION_MS
        for retained in self._batches.values():
            while retained and retained[0].at < before:
                self._handoff.wrote(retained[0].writes)
                self._pop_batch(retained)
        self._persist()
        keys: dict[str, list[str]] = {}
        while self._releasable and sum(map(len, keys.values())) < DROPPED_AT_ONCE:
            table, key = next(iter(self._releasable))
            del self._releasable[table, key]
            segment = segment_of(key)
            awaits_handoff = (table, segment) in self._handoff.foreign
            still_retained = (table, key) in self._batch_counts or awaits_handoff
            if not still_retained and not self._context.owns(table, segment):
                keys.setdefault(table, []).append(key)
        for table, table_keys in keys.items():
            self._handoff.drop(table, table_keys)

    def segments(self) -> Iterator[tuple[str, int]]:
        """Yield the (table, segment) of each retained key."""
        for table, key in (*self._batch_counts, *self._releasable):
            yield table, segment_of(key)

    def ring_changed(self) -> None:
        """Stop retaining after a ring change, since handoff now covers all unowned entries."""
        self._batches.clear()
        self._batch_counts.clear()
        self._releasable.clear()

    def earliest_timestamp(self) -> HlcTimestamp | None:
        """Return the earliest timestamp of the retained writes, or None if there are none."""
        oldest_batches = [retained[0].writes for retained in self._batches.values() if retained]
        return min(
            (HlcTimestamp(*write.version.stamp) for writes in oldest_batches for write in writes),
            default=None,
        )
