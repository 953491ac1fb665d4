"""Callbacks from a node's components to their host, which is a process or the simulator."""

from typing import Protocol

from ..core.protocols.wire.handshake import Hello
from .membership.member_table import Change
from .strong.order_interface import EngineHost


class CoreHost(Protocol):
    """The callbacks that the replication core needs."""

    def wake(self) -> None:
        """Signal that outputs may be pending outside a call from the host."""

    def changed(self, change: Change) -> None:
        """Report a membership change."""

    def has_pending_handshake(self) -> bool:
        """Return whether an incoming handshake is in progress."""


class NodeHost(CoreHost, EngineHost, Protocol):
    """The complete interface of a host."""

    def on_leader_change(self, leader: str) -> None:
        """Report a new Raft leader, or "" if none is known."""

    def on_lost_member_claim(self, peer: Hello) -> str:
        """Report that another cluster counts this node as a member. Return the response."""
