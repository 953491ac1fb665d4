"""The storage engine of a cluster node, composed of three layers.

  strong ──▶ Raft log                   strong memory: visible only after consensus
     │
  shared ──▶ replication core           eventual and causal memory: each write is versioned
     │
  local  ──▶ commits ──▶ disk           this node's tables, and everything that it stores

A commit enters at the top, and each layer passes down what it does not handle. This module only
delegates the methods of `Store` to the layers.
"""

from collections.abc import Callable, Coroutine, Sequence
from pathlib import Path
from typing import Any, Protocol

from ..core.backends.history.entity_history import EntityRecords
from ..core.backends.maintenance import maintain
from ..core.backends.placement import COMMITS, ordered_counters_of, strong_tables_of
from ..core.backends.sqlite.disk_writer import Disk
from ..core.backends.sqlite.engine import StandaloneEngine
from ..core.backends.tables.reader import TableReader
from ..core.backends.tables.table import Table
from ..core.base import limits
from ..core.model.slot_properties import SlotRules
from ..core.protocols.wire.clocks import Clock, SystemClock
from ..core.protocols.wire.cluster_config import ClusterConfig
from ..core.storage.entities import MachineLayout
from ..core.storage.indexes import Index
from ..core.storage.interface import DURABLE, Commit, RunPlan, StoreOf
from ..core.storage.rows import Key
from ..core.txn.program import ProgramSpec
from .eventual.remote_reads import RemoteFetcher, Waiter, trio_waiter
from .eventual.replicated_memory import ReplicatedStore
from .strong.local_half import INTENT
from .strong.log_bypass import LogBypass
from .strong.log_ids import LogIds
from .strong.order_interface import EngineHost
from .strong.ordered_ids import OrderedIds
from .strong.raft_driver import RaftSequencer
from .strong.reader import NodeReader
from .strong.transactions import AnyReader, StrongCommitter

NodeCommit = Commit[Table, AnyReader]
Wait = Callable[[int], Coroutine[Any, Any, None]]
"""Returns when a ticket is durable."""


class CommitObserver(Protocol):
    """A wrapper around each commit, which the simulator uses to record a history."""

    def commit(self, commit: Callable[[NodeCommit], int], transaction: NodeCommit) -> int:
        """Call `commit` and return its ticket."""

    async def wait_durable(self, wait: Wait, ticket: int) -> None:
        """Await `wait`."""


class ClusterEngine(StoreOf[Table, AnyReader]):
    """The `Store` of one cluster node."""

    fences = True

    def __init__(
        self,
        spec: ProgramSpec,
        node_id: str,
        data_dir: str | Path | None = None,
        *,
        host: EngineHost,
        clock: Clock | None = None,
        disk: Disk | None = None,
        config: ClusterConfig | None = None,
        observer: CommitObserver | None = None,
        waiter: Callable[[], Waiter] = trio_waiter,
        cache: int = limits.CACHE_BYTES,
    ) -> None:
        clocks = clock or SystemClock()
        config = config or ClusterConfig()
        self._strong_names = strong_tables_of(spec)
        self.local = StandaloneEngine(
            data_dir, clock=clocks.wall, cache=cache, disk=disk, alone=False
        )
        self.remote_fetcher = RemoteFetcher(waiter)
        self.shared = ReplicatedStore(
            spec, node_id, self.local, clocks, config, self.remote_fetcher
        )
        self.log = RaftSequencer(self.local, self.shared, clocks, host)
        counters = ordered_counters_of(spec)
        self.log_ids = LogIds(counters, self.log, self.shared.ids, host)
        self.ordered_ids = OrderedIds(counters, self.log_ids, waiter)
        self.bypass = LogBypass(self.log, self.shared, self.local, self.halt, host.wake)
        self.strong = StrongCommitter(
            self.log,
            self.shared,
            self.local,
            host,
            clocks,
            waiter,
            self.bypass,
            self.ordered_ids,
        )
        self.log.before_poll = self._poll
        self.log.on_turn = self.strong.on_turn
        self.has_remote_tables = self.shared.has_sharded_tables
        self.admission = self.strong.admission
        self.clock = self.local.clock
        self._observer = observer

    def _poll(self) -> None:
        self.strong.poll()
        self.ordered_ids.advance(self.log_ids.poll())

    def known(self, name: str) -> Table | None:
        """See `Catalog.known`."""
        return self.local.known(name)

    def table(self, name: str, rules: SlotRules, log: bool = False) -> Table:
        """See `Store.table`. Raises SomaError for a strong table that cannot be kept."""
        table = self.local.known(name)
        if table is None:
            if name in self._strong_names:
                table = self.log.table(name, rules, log)
            else:
                table = self.local.table(name, rules, log)
            self.shared.add(table)
        return table

    def index(self, table: Table, indexes: Sequence[Index]) -> None:
        self.local.index(table, indexes)

    def entities(self, table: Table, layout: MachineLayout) -> EntityRecords:
        """See `Store.entities`."""
        return EntityRecords(self, table, layout)

    async def stored_rows(self, name: str) -> int:
        """See `Store.stored_rows`. Of a sharded table, it counts this node's share."""
        return await self.local.stored_rows(name)

    def open(self) -> None:
        """See `Store.open`."""
        intent_tables = None
        # With strong memory, these tables make commits atomic that also write other memory.
        if COMMITS in self._strong_names:
            encrypted = any(table.rules.encrypted for table in self.local.tables)
            intents = self.table(INTENT, SlotRules(persistent=True, encrypted=encrypted))
            intent_tables = intents, self.table(COMMITS, SlotRules(persistent=True))
        self.local.open()
        self.shared.open()
        self.log.open()
        self.local.encrypt_old_rows()
        if intent_tables is not None:
            self.strong.halves.open(*intent_tables)

    def close(self) -> None:
        self.local.close()

    def id_after(self, table: Table, last: int) -> int:
        if self.ordered_ids.is_ordered(table.name):
            return self.strong.ordered_id_after(table, last)
        return self.shared.id_after(table, last)

    def skip_ids(self, table: Table, floor: int) -> None:
        self.shared.skip_ids(table, floor)

    def record_key(self, table: Table) -> Key:
        return self.shared.record_key(table)

    def watch(self, table: Table, listener: Callable[[Table, Key | None], None]) -> None:
        self.local.watch(table, listener)

    def is_disk_full(self) -> bool:
        return self.local.is_disk_full()

    def hints(self) -> TableReader:
        """See `Store.hints`."""
        return self.shared.reader()

    def begin(self, plan: RunPlan) -> AnyReader:
        return self.strong.begin(plan)

    def commit(self, transaction: NodeCommit, /) -> int:
        if self._observer is None:
            return self.strong.commit(transaction)
        return self._observer.commit(self.strong.commit, transaction)

    def confirm(self, reader: AnyReader) -> int:
        """See `Store.confirm`. Hints are not confirmed by other nodes."""
        if isinstance(reader, NodeReader):
            return self.strong.confirm(reader)
        return self.local.confirm(reader)

    async def wait_durable(self, ticket: int, /) -> None:
        if self._observer is None:
            await self.strong.wait_durable(ticket)
        else:
            await self._observer.wait_durable(self.strong.wait_durable, ticket)

    def when_decided(self, ticket: int, notify: Callable[[], None]) -> bool:
        return self.strong.tickets.when_decided(ticket, notify)

    def flush(self, ticket: int = DURABLE, if_fast: bool = False) -> bool:
        """See `Store.flush`.

        With `if_fast` it declines unless this node is alone, because blocking on the disk would
        delay its responses to other nodes.
        """
        is_local = self.bypass.is_open and ticket >= DURABLE
        return (is_local or not if_fast) and self.local.flush(ticket, if_fast)

    def halt(self, reason: str) -> None:
        """Reject every transaction and stop applying the log, until the node restarts."""
        self.strong.halted = f"this node has stopped serving: {reason}"
        self.log.halt(self.strong.halted)
        self.strong.queue.release()
        self.strong.admission.turns.give_up()

    @property
    def halted(self) -> str:
        """Why the node has stopped serving; empty if it has not."""
        return self.strong.halted

    async def maintain(self) -> None:
        """See `Store.maintain`."""
        await maintain(self)

    @property
    def has_long_write(self) -> bool:
        return self.local.has_long_write

    def index_some(self) -> bool:
        return self.local.index_some()

    def sweep(self) -> int:
        """Delete the expired rows that are not strong, and some time later their versions."""
        if self.halted:
            return DURABLE
        ticket = self.local.sweep()
        self.shared.replica.expire()
        return ticket

    def sweep_on(self) -> int:
        """See `Maintained.sweep_on`."""
        if self.halted:
            return DURABLE
        ticket = self.strong.sweep()
        return self.local.sweep_on() if ticket == DURABLE else ticket
