"""Causal memory: what a batch depends on, whom a vector keeps waiting, and catching up.

A node's state may contain no effect without its causes. A batch therefore waits for the batches
that it depends on (`merge.deliverable`). Entries that come by anti-entropy or hand-over are merged
only when everything that their sender had seen is here. While a node fetches what no batch will
bring any more, its state runs ahead of its vector; it serves no reads until the vector has caught
up.
"""

from __future__ import annotations

from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Callable, Iterable

import msgspec

from ...errors import UNAVAILABLE, SomaError
from ...protocols.conflict_resolution import Vector, join_vectors
from ...protocols.wire.messages import VectorWire
from ...protocols.wire.timer_queue import ScheduledAction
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
"""Row of STATE: the state runs ahead of the vector (`_CatchUpState`)."""
WAITING_MOST = 4_096
"""How many requests may wait for the vector at the same time; further ones are refused."""


class _CatchUpState(msgspec.Struct, frozen=True):
    """What the state may show (`target`), and the segments that had yet to come: by table a number
    in hex with one bit per segment."""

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
    """The vector of this node, as others and clients see it. Under eventual it is empty."""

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
        """Batches, by origin up to a number, whose effects the state may show though the vector
        does not cover them yet."""
        self._lacking: Segments = {}
        self._short: dict[str, int] = {}
        self._stuck: dict[str, int] = {}

    # --- this node's vector ----------------------------------------------------------------------

    def vector(self) -> VectorWire:
        """By origin the last batch whose effects this node's state may show."""
        if not self._context.causal:
            return {}
        vector = self._seen.vector()
        return join_vectors(vector, self.target) if self.target else vector

    def caught_up(self) -> bool:
        """Whether the state shows nothing that the vector does not have."""
        if self.target and self._seen.covers(self.target):
            self.target = {}
        return not self.target

    def depends(self) -> VectorWire:
        """What the next batch depends on, except for what the batch before it did: since batches of
        one origin are delivered in order, that need not be said again."""
        if not self._context.causal:
            return {}
        vector = self.vector()
        vector.pop(self._store.origin, None)
        news = {o: number for o, number in vector.items() if self._stated.get(o) != number}
        self._stated = vector
        return news

    def reset_dependencies(self) -> None:
        """Batches have been lost: the next one says again all that it depends on."""
        self._stated = {}

    def token(self) -> str:
        """What a client carries from node to node, to read what it has written. Empty under
        eventual."""
        if not self._context.causal:
            return ""
        return urlsafe_b64encode(_encode(self.vector())).decode().rstrip("=")

    @staticmethod
    def read_token(token: str) -> VectorWire:
        """The vector in a token. Raises SomaError for any other text."""
        try:
            return _decode(urlsafe_b64decode(token + "=" * (-len(token) % 4)))
        except (ValueError, msgspec.MsgspecError) as error:
            raise SomaError("cluster: not a token of this cluster", "ClusterError") from error

    def has(self) -> VectorWire:
        """By origin the last batch of which this node certainly has all that it is to hold."""
        return self._seen.vector() if self._context.causal else {}

    # --- waiting ---------------------------------------------------------------------------------

    def wait(self, vector: Vector, done: Callable[[bool], None], most_ms: int = 0) -> None:
        """Calls `done(True)`, at once or later, when every batch in `vector` is here and may be
        shown; `done(False)` when that takes longer than `most_ms` (0: the timeout of reads)."""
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

    def wait_token(self, token: str, answer: Callable[[SomaError | None], None]) -> None:
        """Waits for what a client has seen, and answers None, or the error if that takes too long.
        Raises SomaError for a text that is no token."""
        vector = self.read_token(token) if token else {}

        def waited(ok: bool) -> None:
            late = "cluster: this node has not yet seen what the client has; try again"
            answer(None if ok else SomaError(late, UNAVAILABLE))

        self.wait(vector if self._context.causal else {}, waited)

    def _time_out_waiter(self, waiting: _VectorWaiter) -> None:
        self._waits.remove(waiting)
        waiting.done(False)

    def on_vector_advanced(self) -> None:
        """The vector has grown: answers those who waited for that."""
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
        """Fetching begins. That is stored, with the segments that are `lacking`, so that the node
        does not serve a half-fetched state after a crash."""
        self._lacking = lacking
        self._persist()

    def _persist(self) -> None:
        listed = {table: format(_bits(segments), "x") for table, segments in self._lacking.items()}
        self._store.record({(STATE, BEHIND): _text(_CatchUpState(self.target, listed)).decode()})

    def resume(self) -> Segments | None:
        """Reads after a start whether the node was stopped while it was catching up. Returns the
        segments that it lacked then, or None if it was not catching up."""
        row = self._store.row(STATE, BEHIND)
        if row is None:
            return None
        behind = _behind(row)
        self.target = behind.target
        return {table: _segments(int(bits, 16)) for table, bits in behind.lacking.items()}

    def finish(self) -> None:
        """The vector has caught up with the state."""
        if self._store.row(STATE, BEHIND) is not None and self.caught_up():
            self._store.record({(STATE, BEHIND): None})

    def covers(self, seen: Vector) -> bool:
        """Whether this node certainly has every batch in `seen`."""
        return self._seen.covers(seen)

    def shows(self, seen: VectorWire) -> None:
        """Entries are about to be merged whose sender had `seen` that much. The state may show
        effects of all of it from then on, even if the rest of the sender's data never comes."""
        target = join_vectors(self.target, seen)
        if self._context.causal and target != self.target:
            self.target = target
            self._persist()

    def claim(self, seen: Vector) -> int:
        """Counts every batch in `seen` as seen here, since its effects have been fetched. Returns
        the ticket, 0 if nothing changed."""
        rows = self._seen.raised(seen)
        ticket = self._store.record(rows) if rows else 0
        self._lacking = {}
        self._inbox.raised()
        self._inbox.deliver_all()
        self.on_vector_advanced()
        return ticket

    def short(self) -> bool:
        """Whether the vector is short of what the state shows and has not moved since the last
        call: then the missing batches will not come by themselves."""
        missing = {} if self.caught_up() else self._seen.vector()
        still = bool(missing) and missing == self._short
        self._short = missing
        return still

    def stuck(self, theirs: VectorWire) -> bool:
        """Whether a peer has seen batches that nobody will send to this node (causal): their origin
        is gone, or its journal no longer has them. Batches that wait here for the same cause as at
        the last call are a sign of that, too."""
        if not self._context.causal:
            return False
        waiting = {origin: batch.number for origin, batch in self._inbox.waiting().items()}
        still = bool(waiting) and waiting == self._stuck
        self._stuck = waiting
        unsent = self._inbox.unsent
        lost = any(min(number, unsent(o)) > self._seen.get(o) for o, number in theirs.items())
        return lost or still
