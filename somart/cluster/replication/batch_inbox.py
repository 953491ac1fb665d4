"""Applies incoming batches in order and, under `causal`, after their dependencies.

Early batches are buffered, up to two windows per origin. Duplicates are acknowledged again. A batch
is acknowledged once it is durable together with its version vector entry.
"""

from typing import Protocol

from ...core.protocols.conflict_resolution import deliverable
from ...core.protocols.wire.messages import Batch, Received, Stream
from .context import ReplicationContext
from .system_rows import SystemRowCache
from .version_vector import RECEIVED, VersionVector, load_received, member_of

ALL_BATCHES = 2**62
"""A number greater than any batch number."""


class InboxListener(Protocol):
    """Receives notifications about applied batches and about gaps that streams cannot fill."""

    def applied(self, batch: Batch) -> None:
        """Called after another node's batch has been applied."""

    def on_history_gap(self, peer: str, entities: list[tuple[str, str]]) -> None:
        """Called when `peer` knows of transitions of `entities` that are missing here."""

    def on_missing_batches(self) -> None:
        """Called when a peer no longer has batches that this node is missing (`causal` only)."""


class BatchInbox:
    """The receiving end of all batch streams."""

    def __init__(
        self,
        context: ReplicationContext,
        store: SystemRowCache,
        seen: VersionVector,
        listener: InboxListener,
    ) -> None:
        self._context = context
        self._store = store
        self._seen = seen
        self._listener = listener
        self._buffered: dict[str, dict[int, Batch]] = {}
        """Per origin, the batches that have arrived but cannot be applied yet, by number."""
        self._durable: dict[str, int] = load_received(store)
        """Per origin, the last batch that is durable here, which is what gets acknowledged."""
        self._acks_due: dict[str, bool] = {}
        self._last_rejected_writer: str | None = None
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
        last_applied = self._seen.get(message.origin)
        if self._context.causal and last_applied + 1 < message.first:
            self._listener.on_missing_batches()
        self.request_stream(message.origin)

    def request_stream(self, origin: str) -> None:
        """Request the stream of `origin` from after the last batch that is durable here."""
        last_durable = self._durable.get(origin, 0)
        self._context.send(member_of(origin), Received(origin, last_durable, again=True))

    def is_gone(self, origin: str) -> bool:
        """Return whether `origin` will never send batches again."""
        member = member_of(origin)
        if member == self._context.me:
            return origin != self._store.origin
        if member not in self._context.ring.ids:
            return True
        return self.current.get(member, origin) != origin

    def unavailable_through(self, origin: str) -> int:
        """Return the batch number up to which `origin` will never resend anything.

        That is `ALL_BATCHES` if the origin is gone, else the last batch dropped from its journal.
        """
        if origin == self._store.origin:
            return self._seen.released
        return ALL_BATCHES if self.is_gone(origin) else self._first.get(origin, 1) - 1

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
        buffered = self._buffered.setdefault(origin, {})
        if number in buffered or len(buffered) < 2 * self._context.config.window:
            buffered[number] = batch
        self._deliver(origin)
        if number in buffered:
            # If its predecessor is later than all other batches here, that one was lost.
            last_known = max(self._seen.get(origin), *buffered.keys() - {number}, 0)
            if batch.before > last_known:
                self.request_stream(origin)

    def _deliver(self, origin: str) -> None:
        """Apply the deliverable batches of `origin`, and any others that they unblock."""
        origins = [origin]
        while origins:
            if self._deliver_from(origins.pop()) and self._context.causal:
                origins = [name for name, buffered in self._buffered.items() if buffered]

    def deliver_all(self) -> None:
        """Apply the batches that were unblocked when a fetch advanced the version vector."""
        for origin in list(self._buffered):
            self._deliver(origin)

    def _deliver_from(self, origin: str) -> bool:
        """Apply the buffered batches of `origin` in order. Return whether any was applied."""
        buffered = self._buffered.get(origin)
        delivered = False
        while buffered:
            number = min(buffered)
            last_applied = self._seen.get(origin)
            if number <= last_applied:
                del buffered[number]
                continue
            batch = buffered[number]
            if not self._is_deliverable(batch, last_applied):
                break
            if not self._apply(batch):
                break
            del buffered[number]
            delivered = True
        return delivered

    def _is_deliverable(self, batch: Batch, last_applied: int) -> bool:
        """Return whether a batch's predecessor and its `causal` dependencies are applied."""
        if not self._context.causal:
            return batch.before <= last_applied
        needs = {**batch.depends, batch.origin: batch.number}
        applied = {origin: self._seen.get(origin) for origin in needs}
        return deliverable(applied, batch.origin, needs)

    def _apply(self, batch: Batch) -> bool:
        """Merge a batch, and acknowledge it once it is durable. Return False if it is rejected."""
        origin, number = batch.origin, batch.number
        rows = {(RECEIVED, origin): str(number)}
        merged = self._context.replica.merge(self._context.unseen_writes(batch.writes), rows)
        if merged.rejection:
            self._reject(merged.rejected_writer, merged.rejection)
            return False
        self._store.applied(rows)
        if merged.lacking:
            self._listener.on_history_gap(member_of(origin), merged.lacking)

        def durable(ok: bool) -> None:
            if ok:
                self._durable[origin] = max(number, self._durable.get(origin, 0))
                self._schedule_ack(origin)
                self._context.wake()

        self._store.on_durable(merged.ticket, durable)
        self._listener.applied(batch)
        return True

    def _reject(self, writer: str, reason: str) -> None:
        # Log each cause once.
        if writer != self._last_rejected_writer:
            self._context.log(f"warning: cluster: {reason}")
        self._last_rejected_writer = writer

    def waiting(self) -> dict[str, Batch]:
        """Return the first buffered batch of each origin."""
        return {
            origin: buffered[min(buffered)]
            for origin, buffered in self._buffered.items()
            if buffered
        }

    def reset(self) -> None:
        """Forget all received batches."""
        self._buffered.clear()
        self._durable.clear()

    def reload_positions(self) -> None:
        """Reload the acknowledged positions after a fetch advanced the stored version vector."""
        for origin, number in load_received(self._store).items():
            self._durable[origin] = max(number, self._durable.get(origin, 0))

    def _schedule_ack(self, origin: str) -> None:
        self._acks_due[origin] = True
        self._context.wakeup_flag.is_set = True

    def flush(self) -> None:
        """Send the pending acknowledgements, one per origin."""
        if self._acks_due:
            for origin in self._acks_due:
                message = Received(origin, self._durable.get(origin, 0))
                self._context.send(member_of(origin), message)
            self._acks_due.clear()
