"""The first moments of a life: what a node waits for before it serves (decision 017)."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from ...protocols.replica.id_allocator import IdAllocator
from ...protocols.wire.messages import IdRequest
from ..membership.member_table import READY
from ..membership.swim import Membership
from .batch_log import STATE
from .context import ReplicationContext
from .stale_restore import StaleRestoreGuard
from .system_rows import SystemRowCache

FOUNDING = "founding"
"""Row of STATE: the node is about to found a cluster. A node that finds this row when it starts was
stopped while it did so."""


class StartupGate:
    """What a node waits for after its start. Each wait is short: a node that nobody answers goes on
    alone."""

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
        """`known`: the data directory has been that of a node before."""
        self._store = store
        anew = not known or store.row(STATE, FOUNDING) is not None
        self.founds = anew and membership.me.ring == READY
        """Whether this life of the node founds a cluster."""
        self._context = context
        self._membership = membership
        self._restore_guard = restore_guard
        self._ids = ids
        self._alone = False
        self._early: list[tuple[str, IdRequest]] = []
        self.is_called_on = is_called_on
        """Whether somebody has connected to this node and not yet said who it is."""

    def await_members(self) -> None:
        """Lets a founder wait a moment: it may be a member that has lost its disk, and then the
        others of its old cluster dial it soon."""
        if not self.founds:
            return
        self._store.record({(STATE, FOUNDING): "1"})
        self._alone = True
        self._context.later(0, self._start_countdown)  # nobody can reach it before its first tick

    def _start_countdown(self) -> None:
        config = self._context.config
        latest = self._context.clock.monotonic() + config.handshake_ms
        self._context.later(config.dial_most_ms * 3 // 2, lambda: self._bootstrap_cluster(latest))

    def _bootstrap_cluster(self, latest: int) -> None:
        """Founds the cluster, unless a connection has yet to introduce itself: on a busy machine
        that takes a while. It waits until `latest` (monotonic) at most."""
        if self.is_called_on() and self._context.clock.monotonic() < latest:
            self._context.later(
                self._context.config.dial_first_ms, lambda: self._bootstrap_cluster(latest)
            )
            return
        self._alone = False
        self._context.wake()

    def on_bootstrapped(self) -> None:
        """The cluster is founded, and all that belongs to it is stored."""
        if self._store.row(STATE, FOUNDING) is not None:
            self._store.record({(STATE, FOUNDING): None})

    @property
    def founding(self) -> bool:
        """Whether this founder still waits for members of an earlier cluster. A node that joins it
        ends the wait, for that one knows of no other cluster."""
        return self._alone and not self._membership.established

    def waits_for(self) -> str:
        """Why the node should get no requests yet; empty if it has nothing to wait for."""
        if self.founding:
            return "founding a cluster, unless members of an earlier one dial this node"
        restore_guard = self._restore_guard
        if restore_guard.asking or (restore_guard.retryable and self._ids.is_awaiting_block):
            return "asking the other members what they know of this node"
        return ""

    def hold(self, peer: str, request: IdRequest) -> None:
        """Keeps a request for ids from a peer that may know only an earlier life of this node. It
        is answered once members have met the present one."""
        self._early.append((peer, request))

    def due(self) -> Sequence[tuple[str, IdRequest]]:
        """The kept requests that can be answered now; each is returned once."""
        if not (self._early and self._membership.established):
            return ()
        early, self._early = self._early, []
        return early
