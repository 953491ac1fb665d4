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
from ..raft.service import ProposalCallback, ReadCallback
from .tables import StrongTables

ProposalBuilder = Callable[[TransactionId, int], Proposal]
"""Builds a proposal from its id and the oldest proposal number that is in flight."""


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
        """The revision of the newest transaction that is applied on this node."""

    def table(self, local: StandaloneEngine, name: str, rules: SlotRules, log: bool) -> Table:
        """Create a strong table in `local`. Raises SomaError if the sequencer cannot store it."""

    def open(self) -> None:
        """Finish starting, now that the data directory is open."""

    def fence(self) -> ScheduleFence | None:
        """Return the fence for the timers of strong cells, or None until the sequencer starts."""

    def unavailable_reason(self) -> str:
        """Return why the sequencer can take no requests at all, or "" if it can."""

    def rejection(self) -> str:
        """Return why writes are rejected now, or "" if they are accepted."""

    def supports_range_reads(self) -> bool:
        """Return whether a proposal may list range reads instead of whole tables."""

    def propose(self, make: ProposalBuilder, done: ProposalCallback) -> None:
        """Propose the result of `make`, and later call `done` with the outcome.

        Raises ConsensusFailure, or SomaError if it can never be proposed.
        """

    def read(self, ready: ReadCallback) -> None:
        """Call `ready` once everything acknowledged before now is applied on this node."""

    def changes_since(self, revision: int) -> list[RevisionChange] | None:
        """Return the changes applied after a revision, or None if they are not all known."""

    def overdue(self, table: Table) -> list[Key]:
        """Return the expired keys that this node should delete in one transaction."""

    def send_keepalives(self) -> None:
        """Tell the peers that this node is alive. Call it while the event loop is blocked."""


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
