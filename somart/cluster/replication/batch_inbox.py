"""Applies incoming batches in order and, under `causal`, after their dependencies.

Early batches are buffered, up to two windows per origin. Duplicates are acknowledged again. A batch
is acknowledged once it is durable together with its version vector entry.
"""

from __future__ import annotations

from typing import Protocol

from ...core.protocols.conflict_resolution import deliverable
from ...core.protocols.wire.messages import Batch, Received, Stream
from .context import ReplicationContext
from .system_rows import SystemRowCache
from .version_vector import RECEIVED, VersionVector, load_received, member_of

EVERY = 2**62
"""A number greater than any batch number."""


class InboxListener(Protocol):
    """Receives notifications about applied batches and about gaps that streams cannot fill."""

    def applied(self, batch: Batch) -> None:
        """Called after another node's batch has been applied."""

    def lacks(self, peer: str, entities: list[tuple[str, str]]) -> None:
        """Called when `peer` knows of transitions of `entities` that are missing here."""

    def behind(self) -> None:
        """Called when a peer no longer has batches that this node is missing (`causal` only)."""


class BatchInbox:
    """The receiving end of all batch streams."""

    def __init__(
        self,
        context: ReplicationContext,
        store: SystemRowCache,
        seen: VersionVector,
        recipient: InboxListener,
    ) -> None:
        self._context = context
        self._store = store
        self._seen = seen
        self._recipient = recipient
        self._early: dict[str, dict[int, Batch]] = {}
        self._durable: dict[str, int] = load_received(store)
        self._acknowledge: dict[str, bool] = {}
        self._rejected = ""
        self.current: dict[str, str] = {}
        """Per member, its last announced origin. Its earlier origins will never send again."""
        self._first: dict[str, int] = {}
        """Per origin, the earliest batch that it has announced it can still send."""
        self.offered: dict[str, int] = {}
        """Per origin, the last batch that it has announced or sent."""

    # --- links -----------------------------------------------------------------------------------

    def offer(self, peer: str, message: Stream) -> None:
        """Handle a peer's stream offer by responding with the position to resume from."""
        if member_of(message.origin) != peer:
            return
        self.current[peer] = message.origin
        self._first[message.origin] = message.first
        self.offered[message.origin] = max(message.last, self.offered.get(message.origin, 0))
        have = self._seen.get(message.origin)
        if self._context.causal and have + 1 < message.first:
            self._recipient.behind()
        self.request_stream(message.origin)

    def request_stream(self, origin: str) -> None:
        """Request the stream of `origin` from after the last batch that is durable here."""
        have = self._durable.get(origin, 0)
        self._context.send(member_of(origin), Received(origin, have, True))

    def gone(self, origin: str) -> bool:
        """Return whether `origin` will never send batches again."""
        member = member_of(origin)
        if member == self._context.me:
            return origin != self._store.origin
        if member not in self._context.ring.ids:
            return True
        return self.current.get(member, origin) != origin

    def unsent(self, origin: str) -> int:
        """Return the batch number up to which `origin` will never resend anything.

        That is `EVERY` if the origin is gone, else the last batch dropped from its journal.
        """
        if origin == self._store.origin:
            return self._seen.released
        return EVERY if self.gone(origin) else self._first.get(origin, 1) - 1

    # --- batches ---------------------------------------------------------------------------------

    def receive_batch(self, peer: str, batch: Batch) -> None:
        """Buffer a batch from its origin and apply whatever has become deliverable."""
        origin, number = batch.origin, batch.number
        if member_of(origin) != peer or origin == self._store.origin:
            return
        self.offered[origin] = max(number, self.offered.get(origin, 0))
        if number <= self._seen.get(origin):
            self._schedule_ack(origin)
            return
        early = self._early.setdefault(origin, {})
        if number in early or len(early) < 2 * self._context.config.window:
            early[number] = batch
        self._deliver(origin)
        if number in early and batch.before > max(
            self._seen.get(origin), *early.keys() - {number}, 0
        ):
            self.request_stream(origin)

    def _deliver(self, origin: str) -> None:
        """Apply the deliverable batches of `origin`, and any others that they unblock."""
        origins = [origin]
        while origins:
            if self._deliver_from(origins.pop()) and self._context.causal:
                origins = [name for name, early in self._early.items() if early]

    def deliver_all(self) -> None:
        """Apply the batches that were unblocked when a fetch advanced the version vector."""
        for origin in list(self._early):
            self._deliver(origin)

    def _deliver_from(self, origin: str) -> bool:
        early = self._early.get(origin)
        delivered = False
        while early:
            number = min(early)
            have = self._seen.get(origin)
            if number <= have:
                del early[number]
                continue
            batch = early[number]
            if not self._is_deliverable(batch, have):
                break
            if not self._apply(batch):
                break
            del early[number]
            delivered = True
        return delivered

    def _is_deliverable(self, batch: Batch, have: int) -> bool:
        if not self._context.causal:
            return batch.before <= have
        needs = {**batch.depends, batch.origin: batch.number}
        have_of_needs = {origin: self._seen.get(origin) for origin in needs}
        return deliverable(have_of_needs, batch.origin, needs)

    def _apply(self, batch: Batch) -> bool:
        origin, number = batch.origin, batch.number
        rows = {(RECEIVED, origin): str(number)}
        merged = self._context.replica.merge(self._context.unseen_writes(batch.writes), rows)
        if merged.refused:
            self._reject(merged.refused)
            return False
        self._store.applied(rows)
        if merged.lacking:
            self._recipient.lacks(member_of(origin), merged.lacking)

        def durable(ok: bool) -> None:
            if ok:
                self._durable[origin] = max(number, self._durable.get(origin, 0))
                self._schedule_ack(origin)
                self._context.wake()

        self._store.on_durable(merged.ticket, durable)
        self._recipient.applied(batch)
        return True

    def _reject(self, reason: str) -> None:
        if reason.split(" are ")[0] != self._rejected.split(" are ")[0]:  # log each cause once
            self._context.note(f"warning: cluster: {reason}")
        self._rejected = reason

    def waiting(self) -> dict[str, Batch]:
        """Return the first buffered batch of each origin."""
        return {origin: early[min(early)] for origin, early in self._early.items() if early}

    def reset(self) -> None:
        """Forget all received batches."""
        self._early.clear()
        self._durable.clear()

    def raised(self) -> None:
        """Reload the acknowledged positions after a fetch advanced the stored version vector."""
        for origin, number in load_received(self._store).items():
            self._durable[origin] = max(number, self._durable.get(origin, 0))

    def _schedule_ack(self, origin: str) -> None:
        self._acknowledge[origin] = True
        self._context.bell.rung = True

    def flush(self) -> None:
        """Send the pending acknowledgements, one per origin."""
        if self._acknowledge:
            for origin in self._acknowledge:
                message = Received(origin, self._durable.get(origin, 0))
                self._context.send(member_of(origin), message)
            self._acknowledge.clear()
