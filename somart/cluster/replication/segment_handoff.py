"""Hands off local entries that belong to other nodes (design/replicas.md).

These are segments that the node no longer owns and keys that it wrote for other owners. It syncs
them to all current owners and drops them once each has confirmed having them.
"""

from collections.abc import Iterable
from itertools import islice
from typing import Protocol

from ...core.protocols.key_versions import Version
from ...core.protocols.ring_hash import segment_of
from ...core.protocols.wire.messages import Batch, Write
from ..eventual.replica_state import from_wire
from .anti_entropy import Confirmed, SessionFactory
from .context import ReplicationContext
from .system_rows import SystemRowCache

ByOwner = dict[str, int]
"""Per owner, the segment digest that it has confirmed."""

DROPPED_AT_ONCE = 2_000
"""The approximate number of keys dropped per step. A step blocks requests and other commits."""
STEP_PAUSE_MS = 20
"""The delay between steps while there is more to drop, so that requests can run."""


class DropListener(Protocol):
    """Receives a notification before entries of other owners are dropped."""

    def before_drop_own(self, number: int) -> None:
        """Called before dropping entries written by local batches up to `number`."""

    def before_drop_any(self) -> None:
        """Called before dropping a whole segment, which any batch may have written."""


class SegmentHandoff:
    """Sends entries to their owners, and drops the local copies once all owners have them."""

    def __init__(
        self,
        context: ReplicationContext,
        store: SystemRowCache,
        begin: SessionFactory,
        listener: DropListener,
    ) -> None:
        self._context = context
        self._store = store
        self._begin = begin
        self._listener = listener
        self.foreign: dict[tuple[str, int], ByOwner] = {}
        """Per (table, segment) that this node holds but does not own, the owners' confirmations."""
        self._step_scheduled = False
        self._acknowledged = 0
        """The last local batch with keys in `_released`."""
        self._released: dict[str, dict[str, Version]] = {}
        """Per table, the keys that all owners have acknowledged, with the acknowledged version."""

    # --- tracking ---------------------------------------------------------------------------------

    def wrote(self, writes: Iterable[Write]) -> None:
        """Schedule a handoff for the locally stored `writes` whose keys belong to other nodes."""
        context = self._context
        for write in writes:
            if context.replica.copies(write.table) is not None:
                segment = segment_of(write.key)
                if not context.owns(write.table, segment):
                    self._hold(write.table, segment)

    def _hold(self, table: str, segment: int) -> None:
        self.foreign.setdefault((table, segment), {})
        self._schedule_step()

    def ring_changed(self, tables: Iterable[tuple[str, int]]) -> None:
        """Recompute the segments to hand off, discarding all earlier confirmations."""
        context = self._context
        self.foreign = {}
        for table, copies in tables:
            owned = context.segments_of(context.me, copies)
            for segment in context.replica.segments(table):
                if segment not in owned:
                    self._hold(table, segment)

    def lost(self, peer: str) -> None:
        """Discard a disconnected peer's confirmations, since it may return without the data."""
        for confirmed in self.foreign.values():
            confirmed.pop(peer, None)

    def _schedule_step(self, delay: int | None = None) -> None:
        if not self._step_scheduled:
            self._step_scheduled = True
            default_delay = 2 * self._context.config.resend_ms
            self._context.later(default_delay if delay is None else delay, self._step)

    # --- acknowledged keys ------------------------------------------------------------------------

    def acknowledged(self, batch: Batch) -> None:
        """Schedule dropping the unowned entries of a local batch that all owners now have."""
        context = self._context
        for write in batch.writes:
            if context.replica.copies(write.table) is None:
                continue
            if not context.owns(write.table, segment_of(write.key)):
                held = context.replica.version(write.table, write.key)
                if held is not None and from_wire(write.version) == held:
                    self._released.setdefault(write.table, {})[write.key] = held
                    self._acknowledged = batch.number
                    self._schedule_step()

    def _drop_acknowledged(self) -> int:
        """Drop some acknowledged keys, unless they were rewritten or are now owned here.

        Return the number of keys examined.
        """
        if self._released:
            self._listener.before_drop_own(self._acknowledged)
        remaining = DROPPED_AT_ONCE
        for table, keys in list(self._released.items()):
            taken = {key: keys.pop(key) for key in list(islice(keys, remaining))}
            remaining -= len(taken)
            if not keys:
                del self._released[table]
            droppable = [
                key for key, version in taken.items() if self._may_drop_key(table, key, version)
            ]
            self.drop(table, droppable)
            for segment in {segment_of(key): True for key in droppable}:
                if not self._context.replica.size(table, segment):
                    self.foreign.pop((table, segment), None)
        return DROPPED_AT_ONCE - remaining

    def _may_drop_key(self, table: str, key: str, acknowledged: Version) -> bool:
        context = self._context
        if context.owns(table, segment_of(key)):
            return False
        return context.replica.version(table, key) == acknowledged

    def drop(self, table: str, keys: list[str]) -> None:
        """Drop `keys`. If the commit fails, they reappear and are handed off again."""

        def stored(ok: bool) -> None:
            if not ok:
                for key in keys:
                    self._hold(table, segment_of(key))

        self._store.on_durable(self._context.replica.forget(table, keys), stored)

    # --- segments --------------------------------------------------------------------------------

    def _step(self) -> None:
        """Drop what all owners have confirmed, up to a limit, and push the other segments."""
        self._step_scheduled = False
        dropped = self._drop_acknowledged()
        wanted: dict[tuple[str, str], list[int]] = {}
        for (table, segment), confirmed in list(self.foreign.items()):
            if dropped >= DROPPED_AT_ONCE:
                break
            missing = self._unconfirmed_owners(table, segment, confirmed)
            if missing is None:
                dropped += self._drop_segment(table, segment)
                continue
            for peer in missing:
                wanted.setdefault((peer, table), []).append(segment)
        for (peer, table), segments in wanted.items():
            self._push(peer, table, segments)
        if dropped >= DROPPED_AT_ONCE:
            self._schedule_step(STEP_PAUSE_MS)
        elif self.foreign:
            self._schedule_step()

    def _unconfirmed_owners(self, table: str, segment: int, confirmed: ByOwner) -> list[str] | None:
        """Return the live owners to push a segment to, or None if the segment can be dropped.

        An empty list means that it must be kept although nothing can be pushed now. That is so
        while an owner is down, since dropping it would leave too few replicas.
        """
        context = self._context
        digest = context.replica.digests(table).get(segment, 0)
        owners = context.owners(table, segment)
        missing = [owner for owner in owners if confirmed.get(owner, -1) != digest]
        if digest and (missing or not owners):
            return [owner for owner in missing if owner in context.present]
        if digest and not all(owner in context.ready_ring.ids for owner in owners):
            return []  # reads may still be routed here
        return None

    def _drop_segment(self, table: str, segment: int) -> int:
        """Drop all keys of a segment, and return their number."""
        keys = self._context.replica.keys_of(table, segment)
        if keys:
            self._listener.before_drop_any()
            self.drop(table, keys)
        del self.foreign[table, segment]
        return len(keys)

    def _push(self, peer: str, table: str, segments: list[int]) -> None:
        """Push `segments` to their owner `peer`, and record the digests that it confirms."""
        if peer not in self._context.linked:
            return
        session = self._begin(peer, push=True, pull=False)
        if session is None:
            return

        def on_segments(name: str, page: Confirmed, lacking: list[int]) -> None:
            for segment, digest in page.items():
                confirmations = self.foreign.get((name, segment))
                if confirmations is not None:
                    confirmations[peer] = digest

        session.compare_segments(table, segments, on_segments, None)
