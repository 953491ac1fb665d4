"""The backend that orders strong transactions through etcd instead of the embedded Raft log.

As with Raft, a transaction gets a negative ticket, and its response waits for etcd's decision.
Every node holds the rows in memory, updated by a watch, and stores none on its own disk. Cells that
are not strong are still replicated by the nodes.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from urllib.parse import quote

from ...errors import type_error
from ...model.slot_properties import SlotRules
from ...protocols.raft.proposal import Key, TransactionId
from ...protocols.raft.service import Done, Ready
from ...storage.value_codec import check_key
from ...txn.program import ProgramSpec
from ..sqlite.engine import StandaloneEngine, wall_clock
from ..strong.order_interface import Make, ScheduleFence
from ..strong.tables import StrongTables
from ..tables.table import Table
from .client import EtcdClient
from .id_blocks import IdBlocks
from .leases import EtcdSession
from .mirror import EtcdMirror, size_limit_violation
from .settings import EtcdOptions
from .transaction_order import EtcdSequencer, EtcdTimeouts

SWEPT = 50
"""Expired entries that one transaction deletes: with their compares within etcd's limit."""


class EtcdBackend:
    """A `Sequencer` and `IdSource` for a node's engine. `run` must be running alongside it.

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
        self.blocks = IdBlocks()
        prefix = options.prefix or f"/soma/{quote(spec.manifest.name or spec.name, safe='')}/"
        self.mirror = EtcdMirror(prefix, self.tables, note)
        client = EtcdClient(options)
        self.session = EtcdSession(client, self.mirror, node_id, self.blocks, note)
        self.order = EtcdSequencer(client, self.mirror, self.session, note, times or EtcdTimeouts())

    async def run(self) -> None:
        """Keeps the connection with etcd until it is cancelled."""
        await self.order.run()

    @property
    def revision(self) -> int:
        """That of etcd, as far as it is mirrored."""
        return self.mirror.applied

    def fence(self) -> ScheduleFence:
        """For the timers of strong cells: the term is the revision at which the leader began."""
        return ScheduleFence(self.mirror.ticks, self.session.leads, self.session.term)

    def unready(self) -> str:
        """Why strong cells had better not be asked now; empty if they may."""
        ready = self.order.loaded.is_set() and self.session.begun.is_set() and self.blocks.ready
        return "" if ready else "etcd has not answered yet"

    @property
    def leader(self) -> tuple[str | None, int]:
        """Who runs the schedules of strong cells, and in which term, as far as is known here."""
        return self.session.leader or None, self.session.term

    def view(self) -> tuple[int, str] | None:
        """How many nodes live, and who leads; None until etcd has said."""
        found = self.session.nodes
        return (len(found), self.session.leader) if found else None

    def status(self) -> dict[str, object]:
        """What `/__soma/cluster` shows of etcd: who is alive, by their leases, and how far the
        mirror has come."""
        return {
            "endpoint": str(self.order.endpoint),
            "prefix": self.mirror.prefix,
            "loaded": self.order.loaded.is_set(),
            "revision": self.mirror.applied,
            "nodes": {name: self.session.nodes[name] for name in sorted(self.session.nodes)},
        }

    # --- the order -------------------------------------------------------------------------------

    def table(self, local: StandaloneEngine, name: str, rules: SlotRules, log: bool) -> Table:
        """Strong tables are in etcd, whatever their slot says.

        Raises SomaError for an encrypted one: who can read etcd would read it.
        """
        if rules.encrypted:
            raise type_error(f"'{name}' is [encrypted]: with etcd it would be kept as plain text")
        table = local.table(name, replace(rules, persistent=False), log)
        table.rows_only = True
        self.tables.add(table)
        return table

    def open(self) -> None:
        """Nothing of it lies in the data directory."""

    def absent(self) -> str:
        """Never: who asks waits until etcd answers."""
        return ""

    def refusal(self) -> str:
        """Likewise."""
        return ""

    def supports_range_reads(self) -> bool:
        """Never: etcd compares revisions, and cannot look into rows."""
        return False

    def propose(self, make: Make, done: Done) -> None:
        """Raises SomaError for a key that is no text, and for more than etcd takes at once."""
        proposal = make(TransactionId("", 0, 0), 0)
        for table, key, _ in proposal.writes:
            if not self.tables.tables[table].log:
                check_key(str(key))
        if why := size_limit_violation(self.mirror.plan(proposal, "")):
            raise type_error(why)
        self.order.propose(lambda given, oldest: proposal, done)

    def read(self, ready: Ready) -> None:
        """See `Sequencer.read`."""
        self.order.read(ready)

    def changes_since(self, revision: int) -> None:
        """Return None: the mirror keeps no changes."""

    def overdue(self, table: Table) -> list[Key]:
        """The node that leads deletes what has expired."""
        return self.mirror.overdue(table.name, self._clock())[:SWEPT] if self.session.leads else []

    def send_keepalives(self) -> None:
        """Nobody is elected by signs of life here."""

    # --- ids, which come in blocks ---------------------------------------------------------------

    def watch(self, counter: str, used: int) -> None:
        """See `IdSource.watch`."""
        self.blocks.watch(counter, used)

    def after(self, counter: str, last: int) -> int:
        """See `IdSource.after`."""
        return self.blocks.after(counter, last)

    def used(self, counter: str, value: int) -> None:
        """The next block is fetched when this one runs low."""
        if self.blocks.used(counter, value):
            self.session.wake_up()
