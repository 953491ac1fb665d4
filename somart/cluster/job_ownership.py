"""Decides which node of a cluster may run which jobs (design/jobs.md).

Every node may claim the jobs of strong cells. Jobs of cells without `scale` are stored and run on
one node only. Those of other cells cannot be claimed, because their memory is merged. They run on
the node that enqueued them or, if that is down or runs no jobs, on the first of the other nodes.

Such a job is enqueued without a node if it has a limit (`at_once`, `rate`). The first node runs all
of these, so it can count them. A new first node waits briefly while the old one stops its jobs.
"""

from collections.abc import Callable, Hashable

from ..core.backends.placement import STRONG
from ..core.base import limits
from .engine import ClusterEngine
from .replication.core import ClusterCore
lazy from ..core.txn.cell import Cell


class ClusterJobOwnership:
    """Job ownership as seen by one cluster node."""

    def __init__(self, core: ClusterCore, engine: ClusterEngine) -> None:
        self._core = core
        self._engine = engine
        self._first_since: dict[Cell, int] = {}
        """The Unix time in ms since which this node has been the first for a cell, if it is."""

    @property
    def me(self) -> str:
        """The node id stored with each job that this node enqueues."""
        return self._core.me

    def view(self) -> Hashable:
        """Return a value that changes whenever job ownership may have changed."""
        core = self._core
        return (
            core.schedules.leads,
            core.membership.live(),
            self._is_caught_up(),
            self._engine.halted,
        )

    def is_sole(self) -> bool:
        """Return whether this node is the only member, and already owns every job."""
        core = self._core
        return len(core.membership.members) == 1 and core.schedules.leads and self._is_caught_up()

    def owns_job(self, owner: Cell, stored_by: str, is_paused: Callable[[str], bool]) -> bool:
        """Return whether this node may run a job of cell `owner` enqueued by `stored_by`."""
        if self._engine.halted:
            return False  # it could not store the outcome, and others take its jobs over
        if not self.is_convergent(owner):
            return True
        live = self._core.membership.live()
        is_orphaned = stored_by not in live or is_paused(stored_by)
        is_first = self._is_first(owner, is_paused)
        is_responsible = stored_by == self.me or (is_orphaned and is_first)
        return is_responsible and self._is_caught_up()

    def _is_first(self, owner: Cell, is_paused: Callable[[str], bool]) -> bool:
        """Return whether this node has the lowest id among the live ones that run jobs."""
        membership = self._core.membership
        if is_paused(membership.lowest_live()):
            running = (node for node in sorted(membership.live()) if not is_paused(node))
            is_first = next(running, None) == self.me
        else:
            is_first = self._core.schedules.leads
        if is_first:
            self._first_since.setdefault(owner, self._engine.clock())
        else:
            self._first_since.pop(owner, None)
        return is_first

    def limits_start_at(self, owner: Cell) -> int:
        """Return the Unix time in ms from which this node may start jobs that have limits.

        By then the previous owner has stopped running them.
        """
        if not self.is_convergent(owner) or len(self._core.membership.ring.ids) < 2:
            return 0
        service = self._engine.log.service
        election = 0 if service is None else service.raft.config.election_ms
        return self._first_since.get(owner, 0) + max(limits.TAKE_OVER_MS, 4 * election)

    def is_convergent(self, owner: Cell) -> bool:
        """Return whether a cell's memory is merged, so a write could resurrect a deleted job."""
        scale = type(owner).soma_scale
        return scale is not None and scale.consistency != STRONG

    def _is_caught_up(self) -> bool:
        """Return whether this node has caught up with all reachable members.

        A node that was offline may hold jobs that another node has completed since.
        """
        core = self._core
        behind = any(peer in core.context.linked for peer in core.catch_up.unsynced_peers)
        complete = core.fetcher.complete and core.causality.caught_up()
        return complete and not behind and not core.startup_gate.waits_for()
