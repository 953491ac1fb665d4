"""What the parts of a node tell whoever it runs in: a process with its bus, or the simulator."""

from __future__ import annotations

from typing import Protocol

from ..backends.strong.order_interface import EngineHost
from ..protocols.wire.handshake import Hello
from .membership.member_table import Change


class CoreHost(Protocol):
    """The host as the replication core sees it."""

    def wake(self) -> None:
        """There may be outputs, at a time when nobody looks for them."""

    def changed(self, change: Change) -> None:
        """The membership has changed."""

    def is_called_on(self) -> bool:
        """Whether somebody has connected who has yet to say who it is."""


class NodeHost(CoreHost, EngineHost, Protocol):
    """All that a host has to offer."""

    def on_leader_change(self, leader: str) -> None:
        """Another member leads the consensus now; empty: nobody that is known here."""

    def missed(self, peer: Hello) -> str:
        """A member of another cluster looks for this node. Gives what it is told."""
