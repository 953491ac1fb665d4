"""Which node of a cluster carries out which stored calls (decision 023).

Calls of strong cells are carried out by the leader of the log, and their results go through the
log. Calls of other cells with `scale` are carried out by the node that has stored them or, when
that one is gone, by the live node with the lowest id. Calls of cells without `scale` lie on one
node only, which carries them out.

A call with a limit (`at_once`, `rate`) is stored without a node: the live node with the lowest id
carries out all of those, and counts them. When that duty passes to another node, the new one waits
for a moment, while the old one gives up the calls that it has under way.
"""

from __future__ import annotations

from collections.abc import Hashable
from typing import TYPE_CHECKING

from ..backends.cluster_engine import ClusterEngine
from ..base import limits
from ..protocols.replica.placement import STRONG
from .replication.core import ClusterCore

if TYPE_CHECKING:
    from ..model.cell import Cell


class ClusterJobOwnership:
    """Which calls one node carries out (`dispatch.Duty`)."""

    def __init__(self, core: ClusterCore, engine: ClusterEngine) -> None:
        self._core = core
        self._engine = engine
        self._leads_since: dict[bool, int] = {}
        """Since when (ms since the epoch) this node carries out all calls of strong cells (key
        True), or all calls with limits of the other cells (key False). Without an entry it does
        not."""

    @property
    def me(self) -> str:
        """The id that is stored with each call of this node."""
        return self._core.me

    def view(self) -> Hashable:
        """A value that changes whenever other nodes than before may have to carry out some
        calls."""
        fence = self._engine.order.fence()
        leads = fence is not None and fence.leads
        for strong, chosen in ((True, leads), (False, self._core.schedules.leads)):
            if chosen:
                self._leads_since.setdefault(strong, self._engine.clock())
            else:
                self._leads_since.pop(strong, None)
        return leads, self._core.membership.live(), self._is_caught_up(), self._engine.halted

    def owns_job(self, owner: Cell, stored_by: str) -> bool:
        """Whether this node is now to carry out a call of the cell `owner` that the node
        `stored_by` has stored."""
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
        """From when on (ms since the epoch) this node may begin calls that have limits: by then the
        node that did so before has given up."""
        scale = type(owner).soma_scale
        if scale is None or len(self._core.membership.ring.ids) < 2:
            return 0
        since = self._leads_since.get(scale.consistency == STRONG, 0)
        service = self._engine.log.service
        election = 0 if service is None else service.raft.config.election_ms
        return since + max(limits.TAKE_OVER_MS, 4 * election)

    def is_convergent(self, owner: Cell) -> bool:
        """Whether the memory of a cell is merged: what one node writes of a call could bring back
        what another one has deleted."""
        scale = type(owner).soma_scale
        return scale is not None and scale.consistency != STRONG

    def _is_caught_up(self) -> bool:
        """Whether this node has all that the members have which it can reach. A node that was away
        may hold calls that another one has carried out meanwhile."""
        core = self._core
        behind = any(peer in core.context.linked for peer in core.standing.to_meet)
        complete = core.fetching.complete and core.causality.caught_up()
        return complete and not behind and not core.beginning.waits_for()
