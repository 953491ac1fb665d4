"""Causal consistency: batch dependencies, waiting for version vectors, and catching up.

A node must never expose an effect without its causes. A batch therefore waits for its dependencies
(`merge.deliverable`), and entries from anti-entropy or handoff are merged only once this node has
seen everything that their sender had. While a node fetches data that no batch will deliver, its
state is ahead of its vector, and it serves no reads until the vector catches up.
"""

from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Callable, Iterable

import msgspec

from ...core.errors import UNAVAILABLE, SomaError
from ...core.protocols.conflict_resolution import Vector, join_vectors
from ...core.protocols.wire.messages import VectorWire
from ..timer_queue import ScheduledAction
from .batch_inbox import BatchInbox
from .batch_log import STATE
from .causal_catchup import Segments
from .context import ReplicationContext
from .system_rows import SystemRowCache
from .version_vector import VersionVector

_encode_json = msgspec.json.Encoder().encode
_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(VectorWire).decode
BEHIND = "behind"
"""The STATE row that holds a `_CatchUpState` while the state is ahead of the vector."""
MAX_WAITERS = 4_096
"""The maximum number of requests waiting for the vector. Further ones are rejected."""


class _CatchUpState(msgspec.Struct, frozen=True):
    """The persisted progress of a catch-up.

    `target` is the vector that the state may reflect. `lacking` has a hex bitmap of the missing
    segments per table.
    """

    target: VectorWire
    lacking: dict[str, str]


_decode_catch_up = msgspec.json.Decoder(_CatchUpState).decode


def _bits(segments: Iterable[int]) -> int:
    return sum(1 << segment for segment in segments)


def _segments(bits: int) -> frozenset[int]:
    return frozenset(segment for segment in range(bits.bit_length()) if bits >> segment & 1)


class _VectorWaiter:
    __slots__ = ("done", "timer", "vector")

    def __init__(self, vector: Vector, done: Callable[[bool], None]) -> None:
        self.vector = vector
        self.done = done
        self.timer: ScheduledAction | None = None


class Causality:
    """This node's version vector as peers and clients see it. Empty under `eventual`."""

    def __init__(
        self,
        context: ReplicationContext,
        store: SystemRowCache,
        seen: VersionVector,
        inbox: BatchInbox,
    ) -> None:
        self._context = context
        self._store = store
        self._seen = seen
        self._inbox = inbox
        self._waiters: list[_VectorWaiter] = []
        self._last_dependencies: dict[str, int] = {}
        self.target: dict[str, int] = {}
        """Per origin, the last batch that the state may reflect ahead of the vector."""
        self._lacking: Segments = {}
        self._vector_at_last_check: dict[str, int] = {}
        self._buffered_at_last_check: dict[str, int] = {}

    # --- this node's vector ----------------------------------------------------------------------

    def vector(self) -> VectorWire:
        """Return, per origin, the last batch whose effects the local state may reflect."""
        if not self._context.causal:
            return {}
        vector = self._seen.vector()
        return join_vectors(vector, self.target) if self.target else vector

    def caught_up(self) -> bool:
        """Return whether the vector covers everything that the state reflects."""
        if self.target and self._seen.covers(self.target):
            self.target = {}
        return not self.target

    def depends(self) -> VectorWire:
        """Return the next batch's dependencies as a delta from the previous batch's.

        A delta suffices because the batches of one origin are delivered in order.
        """
        if not self._context.causal:
            return {}
        vector = self.vector()
        vector.pop(self._store.origin, None)
        advanced = {
            origin: number
            for origin, number in vector.items()
            if self._last_dependencies.get(origin) != number
        }
        self._last_dependencies = vector
        return advanced

    def reset_dependencies(self) -> None:
        """Make the next batch list all its dependencies, because earlier batches were lost."""
        self._last_dependencies = {}

    def token(self) -> str:
        """Return the token that gives a client read-your-writes, or "" under `eventual`."""
        if not self._context.causal:
            return ""
        return urlsafe_b64encode(_encode(self.vector())).decode().rstrip("=")

    @staticmethod
    def read_token(token: str) -> VectorWire:
        """Decode the vector in a token. Raises SomaError if it is invalid."""
        try:
            return _decode(urlsafe_b64decode(token + "=" * (-len(token) % 4)))
        except (ValueError, msgspec.MsgspecError) as error:
            raise SomaError(
                "cluster: the token is not valid for this cluster", "ClusterError"
            ) from error

    def received(self) -> VectorWire:
        """Return, per origin, the last batch whose writes for this node have all arrived."""
        return self._seen.vector() if self._context.causal else {}

    # --- waiting ---------------------------------------------------------------------------------

    def wait(self, vector: Vector, done: Callable[[bool], None], timeout_ms: int = 0) -> None:
        """Call `done(True)`, possibly at once, when every batch in `vector` is visible.

        Call `done(False)` after `timeout_ms` (0 for the read timeout), or if too many are waiting.
        """
        if not vector or (self.caught_up() and self._seen.covers(vector)):
            done(True)
            return
        if len(self._waiters) >= MAX_WAITERS:
            done(False)
            return
        waiter = _VectorWaiter(vector, done)
        self._waiters.append(waiter)
        delay = timeout_ms or self._context.config.read_timeout_ms
        waiter.timer = self._context.later(delay, lambda: self._time_out_waiter(waiter))

    def wait_token(self, token: str, on_result: Callable[[SomaError | None], None]) -> None:
        """Wait for the batches in a client's token, then call `on_result` with None or a timeout.

        Raises SomaError if the token is invalid.
        """
        vector = self.read_token(token) if token else {}

        def waited(ok: bool) -> None:
            late = "cluster: this node has not caught up with the client's token; try again"
            on_result(None if ok else SomaError(late, UNAVAILABLE))

        self.wait(vector if self._context.causal else {}, waited)

    def _time_out_waiter(self, waiter: _VectorWaiter) -> None:
        self._waiters.remove(waiter)
        waiter.done(False)

    def on_vector_advanced(self) -> None:
        """Wake the waiters that the vector now covers."""
        if not self._context.causal:
            return
        if self._waiters and self.caught_up():
            ready = [waiter for waiter in self._waiters if self._seen.covers(waiter.vector)]
            if ready:
                self._waiters = [waiter for waiter in self._waiters if waiter not in ready]
            for waiter in ready:
                if waiter.timer is not None:
                    waiter.timer.cancel()
                waiter.done(True)

    # --- catching up -----------------------------------------------------------------------------

    def begin(self, lacking: Segments) -> None:
        """Persist the start of a fetch, so that a partial state is not served after a crash."""
        self._lacking = lacking
        self._persist()

    def _persist(self) -> None:
        listed = {table: format(_bits(segments), "x") for table, segments in self._lacking.items()}
        self._store.record(
            {(STATE, BEHIND): _encode_json(_CatchUpState(self.target, listed)).decode()}
        )

    def resume(self) -> Segments | None:
        """Load an interrupted catch-up. Return its missing segments, or None if there is none."""
        row = self._store.row(STATE, BEHIND)
        if row is None:
            return None
        behind = _decode_catch_up(row)
        self.target = behind.target
        return {table: _segments(int(bits, 16)) for table, bits in behind.lacking.items()}

    def finish(self) -> None:
        """Delete the catch-up record if the vector has caught up with the state."""
        if self._store.row(STATE, BEHIND) is not None and self.caught_up():
            self._store.record({(STATE, BEHIND): None})

    def covers(self, seen: Vector) -> bool:
        """Return whether this node has received every batch in `seen`."""
        return self._seen.covers(seen)

    def raise_target(self, seen: VectorWire) -> None:
        """Raise the catch-up target before merging entries from a sender that had `seen`.

        The state may then reflect any of those batches, even if the sender's remaining data never
        arrives.
        """
        target = join_vectors(self.target, seen)
        if self._context.causal and target != self.target:
            self.target = target
            self._persist()

    def advance(self, seen: Vector) -> int:
        """Advance the vector to `seen`, whose effects have been fetched.

        Return the commit's ticket, or 0 if nothing changed.
        """
        rows = self._seen.rows_to_cover(seen)
        ticket = self._store.record(rows) if rows else 0
        self._lacking = {}
        self._inbox.reload_positions()
        self._inbox.deliver_all()
        self.on_vector_advanced()
        return ticket

    def is_lagging(self) -> bool:
        """Return whether the vector lags the state and has not advanced since the last call.

        If so, the streams will not deliver the missing batches.
        """
        vector = {} if self.caught_up() else self._seen.vector()
        is_unchanged = bool(vector) and vector == self._vector_at_last_check
        self._vector_at_last_check = vector
        return is_unchanged

    def is_stuck(self, theirs: VectorWire) -> bool:
        """Return whether a peer has seen batches that this node will never be sent.

        Their origin is gone or has evicted them. Buffered batches that have made no progress since
        the last call count as evidence too. Always False under `eventual`.
        """
        if not self._context.causal:
            return False
        waiting = {origin: batch.number for origin, batch in self._inbox.waiting().items()}
        is_unchanged = bool(waiting) and waiting == self._buffered_at_last_check
        self._buffered_at_last_check = waiting
        lost = any(
            min(number, self._inbox.unavailable_through(origin)) > self._seen.get(origin)
            for origin, number in theirs.items()
        )
        return lost or is_unchanged
