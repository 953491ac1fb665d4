"""Whether this node may go on numbering where its data end, or whether other members know later
numbers of it (decision 017).

A data directory may have been replaced by an older copy, and nothing in it tells. Then the node
would use numbers of batches and additions a second time. So after a start it goes on under the name
of its last life (its origin) only when all other members have said up to which number they know
that name. If it has to write before that, it takes a new name, under which nobody knows any number.
"""

from __future__ import annotations

from collections.abc import Callable

from ...protocols.replica.replica_state import NODE, SystemRows
from ...protocols.wire.messages import Received, Stream
from ..membership.swim import Membership
from .batch_log import BatchJournal
from .context import ReplicationContext
from .system_rows import SystemRowCache
from .version_vector import RECEIVED, VersionVector


class StaleRestoreGuard:
    """The name under which this node writes, and what is known of it elsewhere."""

    def __init__(
        self,
        context: ReplicationContext,
        store: SystemRowCache,
        journal: BatchJournal,
        seen: VersionVector,
        membership: Membership,
        on_rename: Callable[[], None],
    ) -> None:
        """`on_rename` is called when this node has taken a new name: its next batches have that as
        their origin."""
        self._context = context
        self._store = store
        self._journal = journal
        self._seen = seen
        self._membership = membership
        self._on_rename = on_rename
        self._former = store.origin
        self._last = journal.last
        self._heard: dict[str, bool] = {}
        self._met: dict[str, bool] = {}
        self._resumed = False
        self._certain = True
        self.asking = False
        """Whether other members have yet to say what they know of this node, and are still waited
        for."""
        self.retryable = False
        """Whether the node has started so recently that a member within reach may not have answered
        yet."""

    def others(self) -> list[str]:
        """The other members of the ring; at the start those that were known."""
        return [id for id in self._membership.ring.ids if id != self._context.me]

    def begin(self, patience_ms: int) -> None:
        """There are other members, and the node waits until they have said what they know of it,
        but for `patience_ms` at most."""
        self._certain = False
        self._context.replica.doubt(self)
        self._resumed = self.asking = self.retryable = True
        self._context.later(patience_ms, self._stop_waiting)

    def _stop_waiting(self) -> None:
        self.asking = self.retryable = False
        self._context.wake()

    # --- what others know ------------------------------------------------------------------------

    def ask(self, peer: str) -> None:
        """Asks a peer up to which number it knows the former name. About the present name the
        stream to the peer asks by itself; it must be offered after this call."""
        if self._former not in ("", self._store.origin) and peer not in self._heard:
            self._context.send(peer, Stream(self._former, 1, self._last))

    def told(self, peer: str, message: Received) -> str:
        """A peer has said which batches of this node it has. If they are more than this node knows
        of, its data are an older copy: returns why, as a phrase; else an empty text."""
        if message.origin != self._former:
            return ""
        last = self._journal.last if self._store.origin == self._former else self._last
        if message.number > last:
            return f"'{peer}' has its commits up to number {message.number}, here are {last}"
        self._heard[peer] = True
        if all(other in self._heard for other in self.others()):
            self._certain, self.asking = True, False
        return ""

    def offered(self, peer: str, message: Stream) -> str:
        """A peer has said how many of its batches this node has acknowledged. If they are more than
        are here, the data are an older copy: returns why. That counts only when both meet for the
        first time after a start on existing data; later the number may include batches that a
        newcomer was never sent."""
        have = self._seen.get(message.origin)
        if not self._resumed or peer in self._met or message.acknowledged <= have:
            self._met[peer] = True
            return ""
        return f"it has had {message.acknowledged} commits of '{peer}', here are {have}"

    # --- this node's name ------------------------------------------------------------------------

    def claim(self) -> None:
        """To be called before this node writes: it takes a new name unless it certainly knows its
        last number."""
        if not self._certain:
            self.rename()

    def abandon_origin(self) -> None:
        """The data are an older copy: the node gives up its former name, whatever others know of
        it."""
        if self._store.origin == self._former:
            self.rename()
        self._former = ""
        self._resumed = self.asking = False

    def rename(self) -> None:
        """Takes a new name, and begins to number batches and additions anew. Members that have not
        acknowledged all batches of the former name get their entries by anti-entropy."""
        context, former, last = self._context, self._store.origin, self._journal.last
        rows: dict[tuple[str, str], str | bytes | None] = dict(self._journal.reset_for_new_origin())
        name = f"{context.me}~{context.clock.wall():x}-{context.rng.getrandbits(32):08x}"
        context.replica.origin = name
        rows[NODE, "origin"] = name
        rows[NODE, "identity"] = self._store.identity
        seen: SystemRows = {(RECEIVED, former): str(last)} if last else {}
        self._store.applied(seen)
        self._journal.add_pending_rows({**rows, **seen})
        self._certain = True
        self._on_rename()
