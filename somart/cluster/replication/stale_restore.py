"""Protects against a data directory that was replaced by an older copy (design/replicas.md).

Nothing in such a directory reveals the rollback, and the node would reuse the numbers of its
batches and increments. So after a start it keeps its previous origin only once all other members
have reported the last number they have from it. If it must write before then, it starts a new
epoch, for whose origin no numbers exist.

For example, a node has sent batches 1-50, and is restored from a copy that ends at 30. Its next
batch would be number 31, which peers would discard as a duplicate. A peer's report of 50 reveals
this.
"""

from collections.abc import Callable

from ...core.protocols.wire.messages import Received, Stream
from ..eventual.replica_state import NODE, SystemRows
from ..membership.swim import Membership
from .batch_log import BatchJournal
from .context import ReplicationContext
from .system_rows import SystemRowCache
from .version_vector import RECEIVED, VersionVector


class StaleRestoreGuard:
    """Checks this node's origin against what its peers know, and replaces it if needed."""

    def __init__(
        self,
        context: ReplicationContext,
        store: SystemRowCache,
        journal: BatchJournal,
        seen: VersionVector,
        membership: Membership,
        on_new_origin: Callable[[], None],
    ) -> None:
        """`on_new_origin` is called when this node has switched to a new origin."""
        self._context = context
        self._store = store
        self._journal = journal
        self._seen = seen
        self._membership = membership
        self._on_new_origin = on_new_origin
        self._former_origin = store.origin
        """The origin that this node had at startup, or "" once it is known to be stale."""
        self._last_at_startup = journal.last
        self._reports: dict[str, bool] = {}
        self._contacted: dict[str, bool] = {}
        self._resumed = False
        """Whether this run started on existing data that has not been found stale."""
        self._is_origin_confirmed = True
        self.awaits_reports = False
        """Whether this node is still waiting for the members' reports."""
        self.recently_started = False
        """Whether the node started so recently that a reachable member may not have responded."""

    def others(self) -> list[str]:
        """Return the other members of the ring, which at startup are the stored ones."""
        return [id for id in self._membership.ring.ids if id != self._context.me]

    def begin(self, timeout_ms: int) -> None:
        """Wait up to `timeout_ms` for the other members to report what they know of this node."""
        self._is_origin_confirmed = False
        self._context.replica.set_origin_provider(self)
        self._resumed = self.awaits_reports = self.recently_started = True
        self._context.later(timeout_ms, self._stop_waiting)

    def _stop_waiting(self) -> None:
        self.awaits_reports = self.recently_started = False
        self._context.wake()

    # --- reports from peers -----------------------------------------------------------------------

    def query(self, peer: str) -> None:
        """Request a peer's last batch number for this node's former origin.

        The batch stream does the same for the current origin, and must be offered after this call.
        """
        if self._former_origin not in ("", self._store.origin) and peer not in self._reports:
            self._context.send(peer, Stream(self._former_origin, 1, self._last_at_startup))

    def on_report(self, peer: str, message: Received) -> str:
        """Check a peer's report of the batches that it has from this node.

        If it has more than this node knows of, return that as evidence of stale data, else "".
        """
        if message.origin != self._former_origin:
            return ""
        last = (
            self._journal.last
            if self._store.origin == self._former_origin
            else self._last_at_startup
        )
        if message.number > last:
            return (
                f"'{peer}' has this node's commits up to number {message.number}, but the local "
                f"data ends at {last}"
            )
        self._reports[peer] = True
        if all(other in self._reports for other in self.others()):
            self._is_origin_confirmed = True
            self.awaits_reports = False
        return ""

    def on_offer(self, peer: str, message: Stream) -> str:
        """Check a peer's report of how many of its batches this node has acknowledged.

        If that is more than are here, return it as evidence of stale data, else "". Only the first
        contact after a start on existing data counts. Later reports may include batches that a
        joining node was never sent.
        """
        last_applied = self._seen.get(message.origin)
        if not self._resumed or peer in self._contacted or message.acknowledged <= last_applied:
            self._contacted[peer] = True
            return ""
        return (
            f"it had received {message.acknowledged} commits from '{peer}', but the local data "
            f"has {last_applied}"
        )

    # --- this node's origin -----------------------------------------------------------------------

    def claim(self) -> None:
        """Switch to a new origin unless the last batch number is certain. Call before writing."""
        if not self._is_origin_confirmed:
            self.switch_origin()

    def abandon_origin(self) -> None:
        """Give up the former origin unconditionally, because the local data is stale."""
        if self._store.origin == self._former_origin:
            self.switch_origin()
        self._former_origin = ""
        self._resumed = self.awaits_reports = False

    def switch_origin(self) -> None:
        """Switch to a new origin, restarting the numbering of batches and increments.

        Members that have not acknowledged all batches of the former origin get those entries
        through anti-entropy.
        """
        context = self._context
        former, last = self._store.origin, self._journal.last
        rows: dict[tuple[str, str], str | bytes | None] = dict(self._journal.reset_for_new_origin())
        name = f"{context.me}~{context.clock.wall():x}-{context.rng.getrandbits(32):08x}"
        context.replica.origin = name
        rows[NODE, "origin"] = name
        rows[NODE, "identity"] = self._store.identity
        seen: SystemRows = {(RECEIVED, former): str(last)} if last else {}
        self._store.applied(seen)
        self._journal.add_pending_rows({**rows, **seen})
        self._is_origin_confirmed = True
        self._on_new_origin()
