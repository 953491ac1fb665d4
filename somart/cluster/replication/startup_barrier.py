"""The startup barrier: what a node waits for before it serves requests (design/replicas.md)."""

from collections.abc import Callable, Sequence

from ...core.protocols.wire.messages import IdRequest
from ..ids.id_allocator import IdAllocator
from ..membership.member_table import READY
from ..membership.swim import Membership
from .batch_log import STATE
from .context import ReplicationContext
from .stale_restore import StaleRestoreGuard
from .system_rows import SystemRowCache

FOUNDING = "founding"
"""The STATE row that is set while a node founds a cluster. If it exists at startup, the founding
was interrupted.
"""


class StartupGate:
    """Delays serving after a start. Each wait is short, and without responses the node proceeds."""

    def __init__(
        self,
        context: ReplicationContext,
        membership: Membership,
        restore_guard: StaleRestoreGuard,
        ids: IdAllocator,
        store: SystemRowCache,
        has_run_before: bool,
        has_pending_handshake: Callable[[], bool],
    ) -> None:
        """`has_run_before` means that a node has run on this data directory before."""
        self._store = store
        is_new = not has_run_before or store.row(STATE, FOUNDING) is not None
        self.founds = is_new and membership.me.ring == READY
        """Whether this run of the node founds a cluster."""
        self._context = context
        self._membership = membership
        self._restore_guard = restore_guard
        self._ids = ids
        self._awaits_members = False
        self._deferred_requests: list[tuple[str, IdRequest]] = []
        self.has_pending_handshake = has_pending_handshake
        """Returns whether an incoming handshake is in progress."""

    def await_members(self) -> None:
        """Delay founding briefly, in case this is a member that has lost its disk.

        The members of its former cluster would then dial it soon.
        """
        if not self.founds:
            return
        self._store.record({(STATE, FOUNDING): "1"})
        self._awaits_members = True
        self._context.later(0, self._start_countdown)  # unreachable before its first tick

    def _start_countdown(self) -> None:
        config = self._context.config
        deadline = self._context.clock.monotonic() + config.handshake_ms
        self._context.later(config.dial_most_ms * 3 // 2, lambda: self._bootstrap_cluster(deadline))

    def _bootstrap_cluster(self, deadline: int) -> None:
        """Found the cluster, but first wait for pending handshakes until `deadline` (monotonic).

        A handshake can be slow on a busy machine.
        """
        if self.has_pending_handshake() and self._context.clock.monotonic() < deadline:
            self._context.later(
                self._context.config.dial_first_ms, lambda: self._bootstrap_cluster(deadline)
            )
            return
        self._awaits_members = False
        self._context.wake()

    def on_bootstrapped(self) -> None:
        """Record that the cluster is founded and its initial state is stored."""
        if self._store.row(STATE, FOUNDING) is not None:
            self._store.record({(STATE, FOUNDING): None})

    @property
    def founding(self) -> bool:
        """Whether this founder is still waiting for members of a former cluster.

        A joining node ends the wait, since it knows of no other cluster.
        """
        return self._awaits_members and not self._membership.established

    def waits_for(self) -> str:
        """Return why the node should get no requests yet, or ""."""
        if self.founding:
            return "bootstrapping a cluster, unless members of an existing one connect"
        restore_guard = self._restore_guard
        if restore_guard.awaits_reports or (
            restore_guard.recently_started and self._ids.is_awaiting_block
        ):
            return "checking this node's state with the other members"
        return ""

    def defer(self, peer: str, request: IdRequest) -> None:
        """Defer an id request until the members have seen this run of the node.

        The peer may know only an earlier run.
        """
        self._deferred_requests.append((peer, request))

    def take_deferred(self) -> Sequence[tuple[str, IdRequest]]:
        """Return and clear the deferred requests if they can be served now."""
        if not (self._deferred_requests and self._membership.established):
            return ()
        requests, self._deferred_requests = self._deferred_requests, []
        return requests
