"""Writes that a node keeps although their keys belong to others (causal; decision 012, 37).

A node that has seen a batch may go on to write effects of it. So every member keeps all writes that
it has seen until their origin says that all members have them. Otherwise a cause could be lost with
the only node that has it, or be missing while that node is away, although its effects are there.
When a node drops writes, it remembers up to which batch: it can vouch only for later ones
(`causal_catchup.py`).
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Iterator
from typing import NamedTuple

import msgspec

from ...protocols.conflict_resolution import HlcTimestamp, Vector
from ...protocols.wire.messages import Batch, Everywhere, VectorWire, Write
from ...protocols.wire.ring_hash import segment_of
from .batch_log import STATE
from .context import ReplicationContext
from .segment_handoff import DROPPED_AT_ONCE, SegmentHandoff
from .system_rows import SystemRowCache
from .version_vector import VersionVector

RELEASED = "released"
"""Row of STATE: see `RetainedWrites.released`."""
MOST_MS = 30_000
"""Writes that are kept for longer than this are handed over to their owners, since their origin may
never send a word again."""
_encode = msgspec.json.Encoder().encode
_decode = msgspec.json.Decoder(VectorWire).decode


class _RetainedBatch(NamedTuple):
    number: int
    at: int
    writes: list[Write]


class RetainedWrites:
    """Batches by origin, with the writes that are kept of them."""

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
        self._on = context.causal and context.sharded
        self._kept: dict[str, deque[_RetainedBatch]] = {}
        self._places: Counter[tuple[str, str]] = Counter()
        """By table and key, how many of the kept batches have written it."""
        self._done: dict[tuple[str, str], bool] = {}
        self._news = False
        row = store.row(STATE, RELEASED)
        self.released: VectorWire = {} if row is None else _decode(row)
        """By origin the last batch of which writes may have been dropped here. It is stored before
        they are."""

    def keep(self, batch: Batch) -> None:
        """Takes a batch of another node that has been applied here."""
        context = self._context
        if not self._on:
            self._handoff.wrote(batch.writes)
            return
        foreign = [w for w in batch.writes if not context.owns(w.table, segment_of(w.key))]
        if not foreign:
            return
        if batch.ring != context.fingerprint():  # its origin knows others, and waits for those
            self._handoff.wrote(foreign)
            return
        kept = _RetainedBatch(batch.number, context.clock.monotonic(), foreign)
        self._kept.setdefault(batch.origin, deque()).append(kept)
        self._places.update((write.table, write.key) for write in foreign)

    def everywhere(self, message: Everywhere) -> None:
        """An origin says that all members have its batches up to a number."""
        kept = self._kept.get(message.origin)
        if message.ring != self._context.fingerprint():
            return
        while kept and kept[0].number <= message.number:
            self._mark_released(message.origin, kept[0].number)
            for place in self._pop_batch(kept):
                self._done[place] = True

    def _pop_batch(self, kept: deque[_RetainedBatch]) -> list[tuple[str, str]]:
        """Removes the first batch, and returns the keys that no other kept batch has written."""
        found = []
        for write in kept.popleft().writes:
            place = write.table, write.key
            self._places[place] -= 1
            if self._places[place] <= 0:
                del self._places[place]
                found.append(place)
        return found

    def before_drop_own(self, number: int) -> None:
        """Writes of this node's own batches up to this number are about to be dropped."""
        self._mark_released(self._store.origin, number)
        self._persist()

    def _mark_released(self, origin: str, number: int) -> None:
        if self._on and number > self.released.get(origin, 0):
            self.released[origin] = number
            self._news = True

    def mark_unreceived(self, seen: Vector) -> None:
        """The node is about to count batches as seen that it never received. It cannot vouch for
        any of them."""
        for origin, number in seen.items():
            if number > self._seen.get(origin):
                self._mark_released(origin, number)
        self._persist()

    def before_drop_any(self) -> None:
        """Entries are about to be dropped that any batch may have written."""
        for origin, number in self._seen.vector().items():
            self._mark_released(origin, number)
        self._persist()

    def _persist(self) -> None:
        if self._news:
            self._news = False
            self._store.record({(STATE, RELEASED): _encode(self.released).decode()})

    def step(self) -> None:
        """Drops a part of the keys that need not stay. To be called again and again."""
        before = self._context.clock.monotonic() - MOST_MS
        for kept in self._kept.values():
            while kept and kept[0].at < before:
                self._handoff.wrote(kept[0].writes)
                self._pop_batch(kept)
        self._persist()
        keys: dict[str, list[str]] = {}
        while self._done and sum(map(len, keys.values())) < DROPPED_AT_ONCE:
            table, key = next(iter(self._done))
            del self._done[table, key]
            segment = segment_of(key)
            kept_again = (table, key) in self._places or (table, segment) in self._handoff.foreign
            if not kept_again and not self._context.owns(table, segment):
                keys.setdefault(table, []).append(key)
        for table, found in keys.items():
            self._handoff.drop(table, found)

    def places(self) -> Iterator[tuple[str, int]]:
        """The tables and segments in which keys are kept."""
        for table, key in (*self._places, *self._done):
            yield table, segment_of(key)

    def ring_changed(self) -> None:
        """The members have changed. Nothing is kept here any more, since the hand-over now shows
        every entry that belongs to others to its owners."""
        self._kept.clear()
        self._places.clear()
        self._done.clear()

    def earliest_timestamp(self) -> HlcTimestamp | None:
        """The earliest stamp among the kept writes; None if there are none."""
        firsts = [kept[0].writes for kept in self._kept.values() if kept]
        return min(
            (HlcTimestamp(*w.version.stamp) for found in firsts for w in found), default=None
        )
