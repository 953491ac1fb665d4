"""The backend that orders strong transactions through etcd instead of the embedded Raft log.

As with Raft, a transaction gets a negative ticket, and its response waits for etcd's decision.
Every node holds the rows in memory, updated by a watch, and stores none on its own disk. Cells that
are not strong are still replicated by the nodes.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from urllib.parse import quote

import trio

from ..cluster.raft.proposal import Key, TransactionId
from ..cluster.raft.service import ProposalCallback, ReadCallback
from ..cluster.strong.order_interface import ProposalBuilder, ScheduleFence
from ..cluster.strong.ordered_ids import Reserved
from ..cluster.strong.tables import StrongTables
from ..core.backends.placement import ordered_counters_of
from ..core.backends.sqlite.engine import StandaloneEngine, wall_clock
from ..core.backends.tables.table import Table
from ..core.errors import NO_QUORUM, SomaError, type_error
from ..core.model.slot_properties import SlotRules
from ..core.node.etcd_options import EtcdOptions
from ..core.storage.value_codec import check_key
from ..core.txn.program import ProgramSpec
from .client import EtcdClient, EtcdError
from .id_blocks import IdBlocks
from .leases import EtcdSession
from .mirror import EtcdMirror, size_limit_violation
from .transaction_order import EtcdSequencer, EtcdTimeouts

SWEPT = 50
"""The expired entries that one transaction deletes. With their compares, they fit etcd's limit."""


class EtcdBackend:
    """The `Coordinator` of a node's engine. `run` must be running alongside it.

    Raises OSError if the TLS files cannot be used.
    """

    carries_events = groups_commits = False

    def __init__(
        self,
        spec: ProgramSpec,
        node_id: str,
        options: EtcdOptions,
        note: Callable[[str], None],
        times: EtcdTimeouts | None = None,
        clock: Callable[[], int] = wall_clock,
    ) -> None:
        self._clock = clock
        self.tables = StrongTables()
        self.blocks = IdBlocks(ordered_counters_of(spec))
        prefix = options.prefix or f"/soma/{quote(spec.manifest.name or spec.name, safe='')}/"
        self.mirror = EtcdMirror(prefix, self.tables, note)
        client = EtcdClient(options)
        self.session = EtcdSession(client, self.mirror, node_id, self.blocks, note)
        self._times = times or EtcdTimeouts()
        self.order = EtcdSequencer(client, self.mirror, self.session, note, self._times)
        self._nursery: trio.Nursery | None = None

    def announce(self, bus: str, http: str, on_change: Callable[[], None]) -> None:
        """See `Coordinator.announce`."""
        self.session.about = {"bus": bus, "http": http}
        self.session.on_change = on_change

    async def run(self) -> None:
        """Maintain the connection to etcd until cancelled."""
        try:
            async with trio.open_nursery() as self._nursery:
                await self.order.run()
        finally:
            self._nursery = None

    @property
    def revision(self) -> int:
        """The etcd revision that the mirror has reached."""
        return self.mirror.applied

    def fence(self) -> ScheduleFence:
        """Return the fence for timers. Its term is the revision at which the leader was elected."""
        session = self.session
        return ScheduleFence(self.mirror.ticks, session.leads, session.term, session.leader)

    def unready(self) -> str:
        """Return why strong cells cannot serve requests yet, or ""."""
        ready = self.order.loaded.is_set() and self.session.begun.is_set() and self.blocks.ready
        return "" if ready else "etcd has not responded yet"

    @property
    def leader(self) -> tuple[str | None, int]:
        """The node that runs the schedules of strong cells and its term, as far as known here."""
        return self.session.leader or None, self.session.term

    def view(self) -> tuple[int, str] | None:
        """Return the number of live nodes and the leader, or None until etcd has listed them."""
        found = self.session.nodes
        return (len(found), self.session.leader) if found else None

    def status(self) -> dict[str, object]:
        """Return the etcd part of `/__soma/cluster`: the live nodes and the mirror's progress."""
        return {
            "endpoint": str(self.order.endpoint),
            "prefix": self.mirror.prefix,
            "loaded": self.order.loaded.is_set(),
            "revision": self.mirror.applied,
            "nodes": {name: self.session.nodes[name] for name in sorted(self.session.nodes)},
        }

    # --- Sequencer interface ----------------------------------------------------------------------

    def table(self, local: StandaloneEngine, name: str, rules: SlotRules, log: bool) -> Table:
        """Declare a strong table, which is stored in etcd regardless of its slot's properties.

        Raises SomaError for an encrypted slot, since anyone with access to etcd could read it.
        """
        if rules.encrypted:
            raise type_error(f"'{name}' is [encrypted], but etcd would store it as plain text")
        table = local.table(name, replace(rules, persistent=False), log)
        table.rows_only = True
        self.tables.add(table)
        return table

    def stored_rows(self, name: str) -> int:
        """See `Coordinator.stored_rows`."""
        return self.mirror.size(name)

    def open(self) -> None:
        """Do nothing: no rows are stored in the data directory."""

    def unavailable_reason(self) -> str:
        """Return "": callers wait until etcd responds."""
        return ""

    def rejection(self) -> str:
        """Return "": callers wait until etcd responds."""
        return ""

    def supports_range_reads(self) -> bool:
        """Return False: etcd can compare revisions but not the contents of rows."""
        return False

    def propose(self, make: ProposalBuilder, done: ProposalCallback) -> None:
        """Submit a transaction. Raises SomaError for an invalid key or if it exceeds etcd's
        limits."""
        proposal = make(TransactionId("", 0, 0), 0)
        for table, key, _ in proposal.writes:
            if not self.tables.tables[table].log:
                check_key(str(key))
        if why := size_limit_violation(self.mirror.plan(proposal, "")):
            raise type_error(why)
        self.order.propose(lambda given, oldest: proposal, done)

    def read(self, ready: ReadCallback) -> None:
        """See `Sequencer.read`."""
        self.order.read(ready)

    def changes_since(self, revision: int) -> None:
        """Return None: the mirror keeps no changes."""

    def overdue(self, table: Table) -> list[Key]:
        """Return the expired keys to delete; none unless this node is the leader."""
        return self.mirror.overdue(table.name, self._clock())[:SWEPT] if self.session.leads else []

    def send_keepalives(self) -> None:
        """Do nothing: leadership depends on the lease."""

    # --- IdSource interface -----------------------------------------------------------------------

    def watch(self, counter: str, used: int) -> None:
        """See `IdSource.watch`."""
        self.blocks.watch(counter, used)

    def after(self, counter: str, last: int) -> int:
        """See `IdSource.after`."""
        return self.blocks.after(counter, last)

    def used(self, counter: str, value: int) -> None:
        """See `IdSource.used`. Requests the next block when the current one runs low."""
        if self.blocks.used(counter, value):
            self.session.wake_up()

    # --- IdSequence interface ---------------------------------------------------------------------

    def orders_ids(self, counter: str) -> bool:
        """Return True: older nodes take their blocks from the same keys, so none is in the way."""
        return True

    def reserve_ids(self, counter: str, count: int, done: Reserved) -> None:
        """See `IdSequence.reserve_ids`."""
        if self._nursery is None:
            done(SomaError("no quorum: this node is not connected to etcd", NO_QUORUM))
        else:
            self._nursery.start_soon(self._reserve_ids, counter, count, done)

    async def _reserve_ids(self, counter: str, count: int, done: Reserved) -> None:
        floor, seconds = self.blocks.floor(counter), self._times.give_up
        try:
            last = await self.session.counters.reserve(counter, floor, count, seconds)
        except EtcdError as error:
            done(SomaError(f"no quorum: etcd has reserved no id: {error}", NO_QUORUM))
        else:
            done(last)
