"""A node's running anti-entropy sessions, and the rules for merging the entries they bring."""

from collections.abc import Callable
from functools import partial
from typing import Protocol

from ...core.protocols.wire.messages import VectorWire, Write
from .anti_entropy import SyncSession
from .causal_delivery import Causality
from .context import ReplicationContext
from .quarantine import Quarantine
from .system_rows import SystemRowCache


class MergeListener(Protocol):
    """Receives notifications about entries that arrive outside the batch streams."""

    def merging(self, writes: list[Write]) -> None:
        """Called before `writes` are merged."""

    def merged(self, writes: list[Write]) -> None:
        """Called after `writes` have been merged."""

    def on_fetch_lost(self) -> None:
        """Called when fetched entries could not be stored."""

    def inherit_gc_horizon(self, table: str, collected: list[tuple[int, int]]) -> None:
        """Called with the (segment, time) pairs up to which a source has purged tombstones."""


class SyncSessions:
    """The running sessions, at most one per peer. Acts as their `SyncHost`."""

    def __init__(
        self,
        context: ReplicationContext,
        store: SystemRowCache,
        causality: Causality,
        quarantine: Quarantine,
        listener: MergeListener,
    ) -> None:
        self._context = context
        self._store = store
        self._causality = causality
        self._quarantine = quarantine
        self._listener = listener
        self.by_peer: dict[str, SyncSession] = {}

    def begin(
        self,
        peer: str,
        push: bool,
        pull: bool,
        quarantine: Quarantine | None = None,
        orphans: bool = False,
    ) -> SyncSession | None:
        """Create a session, or return None if `peer` already has one or is not connected."""
        if peer in self.by_peer or peer not in self._context.linked:
            return None
        session = self.by_peer[peer] = SyncSession(
            self._context, peer, self, push=push, pull=pull, quarantine=quarantine, orphans=orphans
        )
        return session

    def fetch(self, peer: str, push: bool, pull: bool) -> SyncSession | None:
        """Create a session for entries not served yet, which merges everything it receives."""
        return self.begin(peer, push and not self._context.causal, pull, self._quarantine)

    def start_orphan_sync(self, peer: str) -> SyncSession | None:
        """Create a session that finds the quarantined entries that `peer` lacks."""
        return self.begin(peer, push=False, pull=False, quarantine=self._quarantine, orphans=True)

    def closed(self, peer: str) -> None:
        del self.by_peer[peer]

    def vector(self) -> VectorWire:
        return self._causality.vector()

    def inherit_gc_horizon(self, table: str, collected: list[tuple[int, int]]) -> None:
        self._listener.inherit_gc_horizon(table, collected)

    def accept(self, writes: list[Write], seen: VectorWire) -> bool:
        """Merge entries from a sync, unless that could expose effects without their causes."""
        return self._causality.covers(seen) and self._merge(writes) is not None

    def take(self, writes: list[Write], seen: VectorWire) -> bool:
        """Merge entries that stay hidden until the version vector has caught up with them."""
        self._causality.raise_target(seen)
        ticket = self._merge(writes)
        if ticket is not None:
            self._store.on_durable(ticket, self._stored)
        return ticket is not None

    def _stored(self, ok: bool) -> None:
        if not ok:  # memory was rolled back to the durable state
            self._listener.on_fetch_lost()

    def _merge(self, writes: list[Write]) -> int | None:
        """Merge entries and return the commit's ticket, or None if they are rejected."""
        self._listener.merging(writes)
        merged = self._context.replica.merge(self._context.unseen_writes(writes))
        if merged.rejection:
            self._context.log(f"warning: cluster: {merged.rejection}")
            return None
        self._listener.merged(writes)
        return merged.ticket

    def on_push(
        self, writes: list[Write], seen: VectorWire, durable: Callable[[bool], None]
    ) -> None:
        """Merge pushed entries once this node has seen all that the peer had, or time out."""
        self._causality.wait(seen, partial(self._merge_pushed, writes, durable))

    def _merge_pushed(
        self, writes: list[Write], durable: Callable[[bool], None], has_caught_up: bool
    ) -> None:
        ticket = self._merge(writes) if has_caught_up else None
        if ticket is not None:
            self._store.on_durable(ticket, durable)
