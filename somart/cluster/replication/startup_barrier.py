"""The startup barrier: what a node waits for before it serves requests (design/replicas.md)."""

from __future__ import annotations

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
        known: bool,
        is_called_on: Callable[[], bool],
    ) -> None:
        """`known` means that a node has run on this data directory before."""
        self._store = store
        anew = not known or store.row(STATE, FOUNDING) is not None
        self.founds = anew and membership.me.ring == READY
        """Whether this run of the node founds a cluster."""
        self._context = context
        self._membership = membership
        self._restore_guard = restore_guard
        self._ids = ids
        self._alone = False
        self._early: list[tuple[str, IdRequest]] = []
        self.is_called_on = is_called_on
        """Returns whether an incoming handshake is in progress."""

    def await_members(self) -> None:
        """Delay founding briefly, in case this is a member that has lost its disk.

        The members of its former cluster would then dial it soon.
        """
        if not self.founds:
            return
        self._store.record({(STATE, FOUNDING): "1"})
        self._alone = True
        self._context.later(0, self._start_countdown)  # unreachable before its first tick

    def _start_countdown(self) -> None:
        config = self._context.config
        latest = self._context.clock.monotonic() + config.handshake_ms
        self._context.later(config.dial_most_ms * 3 // 2, lambda: self._bootstrap_cluster(latest))

    def _bootstrap_cluster(self, latest: int) -> None:
        """Found the cluster, but first wait for pending handshakes until `latest` (monotonic).

        A handshake can be slow on a busy machine.
        """
        if self.is_called_on() and self._context.clock.monotonic() < latest:
            self._context.later(
                self._context.config.dial_first_ms, lambda: self._bootstrap_cluster(latest)
            )
            return
        self._alone = False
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
        return self._alone and not self._membership.established

    def waits_for(self) -> str:
        """Return why the node should get no requests yet, or ""."""
        if self.founding:
            return "bootstrapping a cluster, unless members of an existing one connect"
        restore_guard = self._restore_guard
        if restore_guard.asking or (restore_guard.recently_started and self._ids.is_awaiting_block):
            return "checking this node's state with the other members"
        return ""

    def hold(self, peer: str, request: IdRequest) -> None:
        """Defer an id request until the members have seen this run of the node.

        The peer may know only an earlier run.
        """
        self._early.append((peer, request))

    def due(self) -> Sequence[tuple[str, IdRequest]]:
        """Return and clear the deferred requests if they can be served now."""
        if not (self._early and self._membership.established):
            return ()
        early, self._early = self._early, []
        return early
