"""What strong memory needs from its node, and shows to the node's timers."""

from collections.abc import Callable, Mapping
from typing import NamedTuple, Protocol

from ...core.protocols.wire.raft_messages import ServiceMessage
from ..raft.proposal import Proposal, TransactionId

ProposalBuilder = Callable[[TransactionId, int], Proposal]
"""Builds a proposal from its id and the oldest proposal number that is in flight."""


class ScheduleFence(NamedTuple):
    """This node's view of who runs schedules.

    It records which due times were served in which term, and whether and in which term this node is
    the leader.
    """

    ticks: Mapping[str, tuple[int, int]]
    leads: bool
    term: int


class EngineHost(Protocol):
    """The node that hosts an engine: a real process with its bus, or a simulated one."""

    def wake(self) -> None:
        """Signal that there is something to send or store, outside a call from the host."""

    def send_immediately(self, messages: list[tuple[str, ServiceMessage]]) -> None:
        """Send messages at once, even in the middle of an event loop iteration."""

    def divergence_reason(self) -> str:
        """Return why this node's strong memory is not that of its cluster, or "" if it is.

        Reads and writes are rejected meanwhile, since the data will be discarded.
        """
