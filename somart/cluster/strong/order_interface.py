"""The interfaces that strong memory needs from its sequencer (Raft or etcd) and from its node."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple, Protocol

from ...core.backends.sqlite.engine import StandaloneEngine
from ...core.backends.tables.table import Table
from ...core.model.slot_properties import SlotRules
from ...core.protocols.wire.raft_messages import ServiceMessage
from ..raft.proposal import Key, Proposal, TransactionId
from ..raft.replicated_state import RevisionChange
from ..raft.service import Done, Ready
from .tables import StrongTables

Make = Callable[[TransactionId, int], Proposal]
"""Gives a proposal, for its id and the oldest number that is in flight."""


class ScheduleFence(NamedTuple):
    """This node's view of who runs schedules.

    It records which due times were served in which term, and whether and in which term this node is
    the leader. `leader` is the leader's name in Raft or etcd, or "" if none is known.
    """

    ticks: Mapping[str, tuple[int, int]]
    leads: bool
    term: int
    leader: str = ""


class Sequencer(Protocol):
    """Decides the order of transactions and reads; implemented by Raft and by etcd.

    Only the sequencer changes `tables`. If `carries_events` is true, it also delivers the events
    that transactions emit to all nodes. If `groups_commits` is true, it can merge transactions,
    carry turn requests and report `changes_since`.
    """

    tables: StrongTables
    carries_events: bool
    groups_commits: bool

    @property
    def revision(self) -> int:
        """That of the newest transaction that is applied here."""

    def table(self, local: StandaloneEngine, name: str, rules: SlotRules, log: bool) -> Table:
        """Makes a strong table among those of the node. Raises SomaError if it cannot be kept."""

    def open(self) -> None:
        """The data directory is open."""

    def fence(self) -> ScheduleFence | None:
        """For the timers of strong cells; None while nobody decides."""

    def absent(self) -> str:
        """Why there is nobody to ask yet; empty if there is."""

    def rejection(self) -> str:
        """Why no write is taken now; empty if they are."""

    def supports_range_reads(self) -> bool:
        """Whether a proposal may name the parts of tables that it has read."""

    def propose(self, make: Make, done: Done) -> None:
        """Propose the result of `make`, and later call `done` with the outcome.

        Raises ConsensusFailure, or SomaError if it can never be proposed.
        """

    def read(self, ready: Ready) -> None:
        """Calls `ready` when all that was acknowledged before now is applied here."""

    def changes_since(self, revision: int) -> list[RevisionChange] | None:
        """Return the changes applied after a revision, or None if they are not all known."""

    def overdue(self, table: Table) -> list[Key]:
        """Keys whose time is over, as many as this node is to delete in one transaction."""

    def send_keepalives(self) -> None:
        """To be called now and then amid work that holds the event loop up."""


class EngineHost(Protocol):
    """The node that hosts an engine: a real process with its bus, or a simulated one."""

    def wake(self) -> None:
        """There is something to send or to store, at a time when nobody looks for it."""

    def send_immediately(self, messages: list[tuple[str, ServiceMessage]]) -> None:
        """Sends these to their voters at once, also amid a turn of the event loop."""

    def divergence_reason(self) -> str:
        """Why strong memory here is not that of the cluster to which the node belongs; empty if it
        is. Nobody is told anything of it, and nothing is taken, as it would be lost."""
