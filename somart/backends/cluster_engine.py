"""The storage engine of a cluster node, composed of three layers.

  agreed ──▶ sequencer (Raft or etcd)   strong memory: visible only after consensus
     │
  shared ──▶ replication core           eventual and causal memory: each write is versioned
     │
  local  ──▶ commits ──▶ disk           this node's tables, and everything that it stores

A commit enters at the top, and each layer passes down what it does not handle. This module only
delegates the methods of `engine.Engine` to the layers.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from functools import partial
from pathlib import Path
from typing import Any, Protocol

from ..base import limits
from ..model.program_spec import ProgramSpec
from ..model.slot_properties import SlotRules
from ..protocols.wire.clocks import Clock, SystemClock
from ..protocols.wire.cluster_config import ClusterConfig
from ..txn.transaction import Transaction
from .eventual.remote_reads import RemoteFetcher, Waiter, trio_waiter
from .eventual.replicated_memory import IdSource, ReplicatedStore
from .placement import strong_tables_of
from .sqlite.disk_writer import Disk
from .sqlite.engine import StandaloneEngine
from .strong.order_interface import EngineHost, Sequencer
from .strong.raft_driver import RaftSequencer
from .strong.transactions import StrongCommitter
from .tables.table import Table

Wait = Callable[[int], Coroutine[Any, Any, None]]
"""Returns when a ticket is durable."""


class Coordinator(Sequencer, IdSource, Protocol):
    """An external service (etcd) that orders transactions and allocates ids."""


class CommitObserver(Protocol):
    """A wrapper around each commit, which the simulator uses to record a history."""

    def commit(self, commit: Callable[[Transaction], int], transaction: Transaction) -> int:
        """Calls `commit`, and gives its ticket."""

    async def wait_durable(self, wait: Wait, ticket: int) -> None:
        """Awaits `wait`."""


class ClusterEngine:
    """The `Engine` of one cluster node. With a `coordinator`, the Raft log is never started."""

    tracks = True
    fences = True

    def __init__(
        self,
        spec: ProgramSpec,
        node_id: str,
        data_dir: str | Path | None = None,
        *,
        shell: EngineHost,
        clock: Clock | None = None,
        disk: Disk | None = None,
        config: ClusterConfig | None = None,
        coordinator: Coordinator | None = None,
        witness: CommitObserver | None = None,
        waiter: Callable[[], Waiter] = trio_waiter,
        cache: int = limits.CACHE_BYTES,
    ) -> None:
        clocks, config = clock or SystemClock(), config or ClusterConfig()
        self._strong_names = strong_tables_of(spec)
        self.local = StandaloneEngine(
            data_dir, clock=clocks.wall, cache=cache, disk=disk, alone=False
        )
        self.elsewhere = RemoteFetcher(clocks.wall, waiter)
        self.shared = ReplicatedStore(
            spec, node_id, self.local, clocks, config, self.elsewhere, coordinator
        )
        self.log = RaftSequencer(self.local, self.shared, clocks, shell)
        self.order: Sequencer = coordinator or self.log
        self.agreed = StrongCommitter(self.order, self.shared, self.local, shell, waiter)
        self._bind_delegates(witness)

    def _bind_delegates(self, witness: CommitObserver | None) -> None:
        """The methods of the parts are the engine's own, so that a call takes no detour."""
        local, shared, agreed, elsewhere = self.local, self.shared, self.agreed, self.elsewhere
        self.commit: Callable[[Transaction], int] = agreed.commit
        self.wait_durable: Wait = agreed.wait_durable
        if witness is not None:
            self.commit = partial(witness.commit, agreed.commit)
            self.wait_durable = partial(witness.wait_durable, agreed.wait_durable)
        self.confirm, self.record_key = agreed.confirm, agreed.record_key
        self.pause_after, self.when_decided = agreed.pause_after, agreed.when_decided
        self.sharded, self.sums, self.id_after = shared.sharded, shared.sums, shared.id_after
        self.fetch, self.fetch_all = elsewhere.fetch, elsewhere.fetch_all
        self.fetch_count = elsewhere.fetch_count
        self.clock, self.flush, self.check = local.clock, local.flush, local.check
        self.index_some, self.sweep_on, self.close = local.index_some, local.sweep_on, local.close

    def table(self, name: str, rules: SlotRules, log: bool = False) -> Table:
        """The table of that name. Raises SomaError for a strong one that cannot be kept."""
        table = self.local.known(name)
        if table is None:
            if name in self._strong_names:
                table = self.order.table(self.local, name, rules, log)
            else:
                table = self.local.table(name, rules, log)
            self.shared.add(table)
        return table

    def open(self) -> None:
        """Opens the data directory. Raises SomaError when it cannot be used."""
        self.local.open()
        self.shared.open()
        self.order.open()

    def halt(self, reason: str) -> None:
        """Reject every transaction and stop applying the log, until the node restarts."""
        self.agreed.halted = f"this node has stopped serving: {reason}"
        self.log.halt(self.agreed.halted)

    @property
    def halted(self) -> str:
        """Why the node has stopped serving; empty if it has not."""
        return self.agreed.halted

    def try_flush_inline(self, ticket: int) -> bool:
        """Never: a node of a cluster has the others to listen to."""
        return False

    def sweep(self) -> None:
        """Forgets expired entries, and some time later their versions."""
        if self.halted:
            return
        self.local.sweep()
        self.shared.replica.expire()
        self.agreed.sweep()
