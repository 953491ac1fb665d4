"""Causal consistency: batch dependencies, waiting for version vectors, and catching up.

A node must never expose an effect without its causes. A batch therefore waits for its dependencies
(`merge.deliverable`), and entries from anti-entropy or handoff are merged only once this node has
seen everything that their sender had. While a node fetches data that no batch will deliver, its
state is ahead of its vector, and it serves no reads until the vector catches up.
"""

from __future__ import annotations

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

_text = msgspec.json.Encoder().encode
_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(VectorWire).decode
BEHIND = "behind"
"""The STATE row that holds a `_CatchUpState` while the state is ahead of the vector."""
WAITING_MOST = 4_096
"""The maximum number of requests waiting for the vector. Further ones are rejected."""


class _CatchUpState(msgspec.Struct, frozen=True):
    """The persisted progress of a catch-up.

    `target` is the vector that the state may reflect. `lacking` has a hex bitmap of the missing
    segments per table.
    """

    target: VectorWire
    lacking: dict[str, str]


_behind = msgspec.json.Decoder(_CatchUpState).decode


def _bits(segments: Iterable[int]) -> int:
    return sum(1 << segment for segment in segments)


def _segments(bits: int) -> frozenset[int]:
    return frozenset(n for n in range(bits.bit_length()) if bits >> n & 1)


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
        self._waits: list[_VectorWaiter] = []
        self._stated: dict[str, int] = {}
        self.target: dict[str, int] = {}
        """Per origin, the last batch that the state may reflect ahead of the vector."""
        self._lacking: Segments = {}
        self._short: dict[str, int] = {}
        self._stuck: dict[str, int] = {}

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
        advanced = {o: number for o, number in vector.items() if self._stated.get(o) != number}
        self._stated = vector
        return advanced

    def reset_dependencies(self) -> None:
        """Make the next batch list all its dependencies, because earlier batches were lost."""
        self._stated = {}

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

    def has(self) -> VectorWire:
        """Return, per origin, the last batch whose writes for this node have all arrived."""
        return self._seen.vector() if self._context.causal else {}

    # --- waiting ---------------------------------------------------------------------------------

    def wait(self, vector: Vector, done: Callable[[bool], None], most_ms: int = 0) -> None:
        """Call `done(True)`, possibly at once, when every batch in `vector` is visible.

        Call `done(False)` after `most_ms` (0 for the read timeout), or if too many are waiting.
        """
        if not vector or (self.caught_up() and self._seen.covers(vector)):
            done(True)
            return
        if len(self._waits) >= WAITING_MOST:
            done(False)
            return
        waiting = _VectorWaiter(vector, done)
        self._waits.append(waiting)
        delay = most_ms or self._context.config.read_timeout_ms
        waiting.timer = self._context.later(delay, lambda: self._time_out_waiter(waiting))

    def wait_token(self, token: str, on_result: Callable[[SomaError | None], None]) -> None:
        """Wait for the batches in a client's token, then call `on_result` with None or a timeout.

        Raises SomaError if the token is invalid.
        """
        vector = self.read_token(token) if token else {}

        def waited(ok: bool) -> None:
            late = "cluster: this node has not caught up with the client's token; try again"
            on_result(None if ok else SomaError(late, UNAVAILABLE))

        self.wait(vector if self._context.causal else {}, waited)

    def _time_out_waiter(self, waiting: _VectorWaiter) -> None:
        self._waits.remove(waiting)
        waiting.done(False)

    def on_vector_advanced(self) -> None:
        """Wake the waiters that the vector now covers."""
        if not self._context.causal:
            return
        if self._waits and self.caught_up():
            ready = [wait for wait in self._waits if self._seen.covers(wait.vector)]
            if ready:
                self._waits = [wait for wait in self._waits if wait not in ready]
            for wait in ready:
                if wait.timer is not None:
                    wait.timer.cancel()
                wait.done(True)

    # --- catching up -----------------------------------------------------------------------------

    def begin(self, lacking: Segments) -> None:
        """Persist the start of a fetch, so that a partial state is not served after a crash."""
        self._lacking = lacking
        self._persist()

    def _persist(self) -> None:
        listed = {table: format(_bits(segments), "x") for table, segments in self._lacking.items()}
        self._store.record({(STATE, BEHIND): _text(_CatchUpState(self.target, listed)).decode()})

    def resume(self) -> Segments | None:
        """Load an interrupted catch-up. Return its missing segments, or None if there is none."""
        row = self._store.row(STATE, BEHIND)
        if row is None:
            return None
        behind = _behind(row)
        self.target = behind.target
        return {table: _segments(int(bits, 16)) for table, bits in behind.lacking.items()}

    def finish(self) -> None:
        """Delete the catch-up record if the vector has caught up with the state."""
        if self._store.row(STATE, BEHIND) is not None and self.caught_up():
            self._store.record({(STATE, BEHIND): None})

    def covers(self, seen: Vector) -> bool:
        """Return whether this node has received every batch in `seen`."""
        return self._seen.covers(seen)

    def shows(self, seen: VectorWire) -> None:
        """Raise the catch-up target before merging entries from a sender that had `seen`.

        The state may then reflect any of those batches, even if the sender's remaining data never
        arrives.
        """
        target = join_vectors(self.target, seen)
        if self._context.causal and target != self.target:
            self.target = target
            self._persist()

    def claim(self, seen: Vector) -> int:
        """Advance the vector to `seen`, whose effects have been fetched.

        Return the commit's ticket, or 0 if nothing changed.
        """
        rows = self._seen.raised(seen)
        ticket = self._store.record(rows) if rows else 0
        self._lacking = {}
        self._inbox.raised()
        self._inbox.deliver_all()
        self.on_vector_advanced()
        return ticket

    def short(self) -> bool:
        """Return whether the vector lags the state and has not advanced since the last call.

        If so, the streams will not deliver the missing batches.
        """
        missing = {} if self.caught_up() else self._seen.vector()
        still = bool(missing) and missing == self._short
        self._short = missing
        return still

    def stuck(self, theirs: VectorWire) -> bool:
        """Return whether a peer has seen batches that this node will never be sent.

        Their origin is gone or has evicted them. Buffered batches that have made no progress since
        the last call count as evidence too. Always False under `eventual`.
        """
        if not self._context.causal:
            return False
        waiting = {origin: batch.number for origin, batch in self._inbox.waiting().items()}
        still = bool(waiting) and waiting == self._stuck
        self._stuck = waiting
        unsent = self._inbox.unsent
        lost = any(min(number, unsent(o)) > self._seen.get(o) for o, number in theirs.items())
        return lost or still
