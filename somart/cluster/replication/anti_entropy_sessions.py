"""The comparisons that a node has under way with others, and which of the entries that they bring
it accepts."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Protocol

from ...protocols.wire.messages import VectorWire, Write
from .anti_entropy import SyncSession
from .causal_delivery import Causality
from .context import ReplicationContext
from .quarantine import Quarantine
from .system_rows import SystemRowCache


class MergeListener(Protocol):
    """Hears of entries that come otherwise than in batches."""

    def merging(self, writes: list[Write]) -> None:
        """These entries are about to be merged."""

    def merged(self, writes: list[Write]) -> None:
        """They have been merged."""

    def lost(self) -> None:
        """Fetched entries could not be stored."""

    def inherit_gc_horizon(self, table: str, collected: list[tuple[int, int]]) -> None:
        """A peer from which this node fetches has forgotten deletions (segments and times)."""


class SyncSessions:
    """The comparisons under way, at most one with each peer. It is the `Home` of each."""

    def __init__(
        self,
        context: ReplicationContext,
        store: SystemRowCache,
        causality: Causality,
        aside: Quarantine,
        listener: MergeListener,
    ) -> None:
        self._context = context
        self._store = store
        self._causality = causality
        self._aside = aside
        self._listener = listener
        self.open: dict[str, SyncSession] = {}

    def begin(
        self,
        peer: str,
        push: bool,
        pull: bool,
        aside: Quarantine | None = None,
        orphans: bool = False,
    ) -> SyncSession | None:
        """A comparison with a peer, unless there is one under way."""
        if peer in self.open or peer not in self._context.linked:
            return None
        comparison = self.open[peer] = SyncSession(
            self._context, peer, self, push=push, pull=pull, aside=aside, orphans=orphans
        )
        return comparison

    def fetch(self, peer: str, push: bool, pull: bool) -> SyncSession | None:
        """Begins a comparison about entries that this node does not serve yet: it merges all that
        come."""
        return self.begin(peer, push and not self._context.causal, pull, self._aside)

    def start_orphan_sync(self, peer: str) -> SyncSession | None:
        """Begins a comparison that finds out which of the entries aside the peer lacks."""
        return self.begin(peer, False, False, self._aside, orphans=True)

    def closed(self, peer: str) -> None:
        del self.open[peer]

    def vector(self) -> VectorWire:
        return self._causality.vector()

    def inherit_gc_horizon(self, table: str, collected: list[tuple[int, int]]) -> None:
        self._listener.inherit_gc_horizon(table, collected)

    def accept(self, writes: list[Write], seen: VectorWire) -> bool:
        """Merges entries that came outside of batches, unless they could show effects without
        causes."""
        return self._causality.covers(seen) and self._merge(writes) is not None

    def take(self, writes: list[Write], seen: VectorWire) -> bool:
        """Merges entries that are shown to nobody until the vector has caught up with them."""
        self._causality.shows(seen)
        ticket = self._merge(writes)
        if ticket is not None:
            self._store.on_durable(ticket, self._stored)
        return ticket is not None

    def _stored(self, ok: bool) -> None:
        if not ok:  # memory has gone back to what is stored
            self._listener.lost()

    def _merge(self, writes: list[Write]) -> int | None:
        """Merges entries and returns the ticket; None when they are refused."""
        self._listener.merging(writes)
        merged = self._context.replica.merge(self._context.news(writes))
        if merged.refused:
            self._context.note(f"cluster: {merged.refused}")
            return None
        self._listener.merged(writes)
        return merged.ticket

    def on_push(
        self, writes: list[Write], seen: VectorWire, durable: Callable[[bool], None]
    ) -> None:
        """A peer has sent entries on its own accord. They are merged as soon as everything that the
        peer had seen is here; if that takes too long, they are not."""
        self._causality.wait(seen, partial(self._merge_pushed, writes, durable))

    def _merge_pushed(
        self, writes: list[Write], durable: Callable[[bool], None], seen: bool
    ) -> None:
        ticket = self._merge(writes) if seen else None
        if ticket is not None:
            self._store.on_durable(ticket, durable)
