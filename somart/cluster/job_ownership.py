"""Decides which node of a cluster runs which jobs (decision 023).

Jobs of strong cells run on the Raft leader, and their results go through the log. Jobs of other
cells with `scale` run on the node that enqueued them or, if it is down, on the live node with the
lowest id. Jobs of cells without `scale` are stored and run on one node only.

A job with a limit (`at_once`, `rate`) is enqueued without a node. The live node with the lowest id
runs all such jobs, so it can count them. After ownership moves, the new owner waits briefly while
the old one cancels its running jobs.
"""

from __future__ import annotations

from collections.abc import Hashable
from typing import TYPE_CHECKING

from ..backends.cluster_engine import ClusterEngine
from ..backends.placement import STRONG
from ..base import limits
from .replication.core import ClusterCore

if TYPE_CHECKING:
    from ..txn.cell import Cell


class ClusterJobOwnership:
    """Job ownership as seen by one cluster node."""

    def __init__(self, core: ClusterCore, engine: ClusterEngine) -> None:
        self._core = core
        self._engine = engine
        self._leads_since: dict[bool, int] = {}
        """The Unix time in ms since which this node has owned the jobs of strong cells (key True)
        or the limited jobs of other cells (key False). No entry means that it does not.
        """

    @property
    def me(self) -> str:
        """The node id stored with each job that this node enqueues."""
        return self._core.me

    def view(self) -> Hashable:
        """Return a value that changes whenever job ownership may have changed."""
        fence = self._engine.order.fence()
        leads = fence is not None and fence.leads
        for strong, chosen in ((True, leads), (False, self._core.schedules.leads)):
            if chosen:
                self._leads_since.setdefault(strong, self._engine.clock())
            else:
                self._leads_since.pop(strong, None)
        return leads, self._core.membership.live(), self._is_caught_up(), self._engine.halted

    def may_own(self, owner: Cell) -> bool:
        """Return True, because a member has the rows of all jobs at hand anyway."""
        return True

    def owns_job(self, owner: Cell, stored_by: str) -> bool:
        """Return whether this node should run a job of cell `owner` enqueued by `stored_by`."""
        if self._engine.halted:
            return False  # it could not store the outcome, and others take its jobs over
        scale = type(owner).soma_scale
        if scale is None:
            return True
        if scale.consistency == STRONG:
            fence = self._engine.order.fence()
            return fence is not None and fence.leads
        live = self._core.membership.live()
        mine = stored_by == self.me or (stored_by not in live and self._core.schedules.leads)
        return mine and self._is_caught_up()

    def limits_start_at(self, owner: Cell) -> int:
        """Return the Unix time in ms from which this node may start jobs that have limits.

        By then the previous owner has stopped running them.
        """
        scale = type(owner).soma_scale
        if scale is None or len(self._core.membership.ring.ids) < 2:
            return 0
        since = self._leads_since.get(scale.consistency == STRONG, 0)
        service = self._engine.log.service
        election = 0 if service is None else service.raft.config.election_ms
        return since + max(limits.TAKE_OVER_MS, 4 * election)

    def is_convergent(self, owner: Cell) -> bool:
        """Return whether a cell's memory is merged, so a write could resurrect a deleted job."""
        scale = type(owner).soma_scale
        return scale is not None and scale.consistency != STRONG

    def _is_caught_up(self) -> bool:
        """Return whether this node has caught up with all reachable members.

        A node that was offline may hold jobs that another node has completed since.
        """
        core = self._core
        behind = any(peer in core.context.linked for peer in core.standing.to_meet)
        complete = core.fetching.complete and core.causality.caught_up()
        return complete and not behind and not core.beginning.waits_for()
