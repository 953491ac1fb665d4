"""The phase of a node with strong cells, which decides whether it accepts strong writes.

Only Raft voters count as members. A node that has just started or has lost the quorum is behind. It
requests a read index from the leader, and has caught up once it has applied the log to that index,
which covers all acknowledged writes. See `protocols/cluster_phase.py` for the phases.
"""

from collections.abc import Callable, Collection

from ..core.backends.placement import STRONG
from ..core.protocols.cluster_phase import (
    PARTITIONED,
    SINGLE,
    accepts_writes,
    can_finish_catch_up,
    phase,
    required_members,
    still_behind,
)
from .raft.service import ConsensusFailure, ConsensusService

REFRESH_MS = 50
"""The interval between checks of which voters are reachable."""


class QuorumState:
    """One node's view of the quorum.

    `count_reachable` counts the given voters that are alive. `others` returns the total and
    reachable member counts, for use until a Raft configuration is known.
    """

    def __init__(
        self,
        service: ConsensusService,
        count_reachable: Callable[[Collection[str]], int],
        others: Callable[[], tuple[int, int]],
    ) -> None:
        self._service = service
        self._reachable_among = count_reachable
        self._others = others
        self.behind = True
        self.members, self.reachable = 1, 1
        self._quorum_losses = 0
        """How often the quorum was seen to be lost. It dates each request for a read index."""
        self._awaits_read_index = False
        self.refresh_at = 0
        """When to call `refresh` next."""
        self.rejection = self._rejection_reason()
        """Why this node rejects writes to strong memory, or "" if it accepts them."""

    @property
    def phase(self) -> str:
        """One of `cluster_phase.PHASES`, as of the last `refresh`."""
        return phase(self.members, self.reachable, self.behind, STRONG)

    def _rejection_reason(self) -> str:
        state = self.phase
        if accepts_writes(state, STRONG):
            return ""
        if state == PARTITIONED:
            return f"{self.reachable} of {self.members} voters are reachable"
        return "this node has not caught up with the Raft log"

    def refresh(self, now: int) -> None:
        """Recount the reachable voters, and request a read index if this node is behind."""
        self.refresh_at = now + REFRESH_MS
        before = self.members, self.reachable
        self.members, self.reachable = self._count_reachable()
        if not (self.behind or self.rejection) and (self.members, self.reachable) == before:
            return
        if self.reachable < required_members(self.members, STRONG):
            self._quorum_losses += 1
        self.behind = still_behind(self.behind, self.members, self.reachable, STRONG)
        if self.phase == SINGLE:
            self.behind = False
        self.rejection = self._rejection_reason()
        if self.behind and not self._awaits_read_index and self._can_request_catch_up():
            self._awaits_read_index = True
            quorum_losses = self._quorum_losses
            self._service.read(lambda failure: self._on_caught_up(failure, quorum_losses), now)

    def _count_reachable(self) -> tuple[int, int]:
        """Return the number of voters, including outgoing ones, and how many are reachable."""
        configuration = self._service.raft.configuration
        voters = {*configuration.voters, *configuration.outgoing}
        if not voters:
            return self._others()
        return len(voters), self._reachable_among(voters)

    def _can_request_catch_up(self) -> bool:
        known = bool(self._service.raft.leader)
        return known and can_finish_catch_up(self.members, self.reachable, STRONG)

    def _on_caught_up(self, failure: ConsensusFailure | None, quorum_losses: int) -> None:
        self._awaits_read_index = False
        # If the quorum was lost since the request, the others may have committed more meanwhile.
        if failure is None and quorum_losses == self._quorum_losses:
            self.behind = False
            self.rejection = self._rejection_reason()
