"""The `Store` of a node whose program has `shard`, on one or more databases.

See design/postgres.md.
"""

from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

import trio

from ...core.backends.placement import IN_FIRST, REFERENCE, SHARDED, distribution_of
from ...core.base import limits
from ...core.errors import SomaError
from ...core.model.slot_properties import SlotRules
from ...core.node.database_url import DatabaseUrl
from ...core.storage.interface import Commit, RunPlan
from ...core.txn.event_hub import EventHub
from ...core.txn.outbox.job_outbox import OUTBOX
from ...core.txn.program import ProgramSpec
from ..store.commits.committer import Committer
from ..store.connections.connection import Blocking, Pool
from ..store.database import Database
from ..store.layout.table import PostgresTable
from ..store.store import DatabaseStore
from ..store.transactions import commit_with_events
from .admission import ShardedAdmission
from .databases import Databases
from .identity import create_placement
from .participants import Shard
from .reader import ShardedNodeTable, ShardedReader
from .table import ShardedOutbox, ShardedTable
from .table_kinds import declare_kinds
from .transactions import ShardedTransactions


class ShardedStore(DatabaseStore[ShardedTable, ShardedReader]):
    """One node's view of the databases in `url.all`."""

    def __init__(
        self,
        spec: ProgramSpec,
        url: DatabaseUrl,
        data: Path | None = None,
        key_file: Path | None = None,
        cache: int = limits.CACHE_BYTES,
        connections: int | None = None,
    ) -> None:
        super().__init__(spec, url, data, key_file, cache, connections)
        self._kinds = distribution_of(spec)
        self._stored: dict[str, ShardedTable] = {}
        self.databases = Databases(url, self.node, self._set_up, lambda line: self.notify(line))
        self.first = self.databases.first
        self.admission: ShardedAdmission = ShardedAdmission(self.databases)
        self._runs = ShardedTransactions(self.databases)

    def hints(self) -> ShardedReader:
        return self.admission.hints()

    def begin(self, plan: RunPlan) -> ShardedReader:
        return self.admission.begin(plan)

    def commit(self, transaction: Commit[ShardedNodeTable, ShardedReader], /) -> int:
        return commit_with_events(self._runs.commit, self.first, transaction)

    def confirm(self, reader: ShardedReader) -> int:
        return self._runs.confirm(reader)

    def _new_table(self, name: str, rules: SlotRules, log: bool) -> ShardedTable:
        is_placed = name.endswith(OUTBOX) and name in self._kinds
        table = (ShardedOutbox if is_placed else ShardedTable)(name, rules, log)
        return self._stored.setdefault(name, table)

    def parts(self, table: ShardedTable) -> Sequence[tuple[Pool, PostgresTable]]:
        names = self.databases.placement.sources(table.name, None)
        return [(self.databases.get(name).pool, table.parts[name]) for name in names]

    def _pools_of(self, name: str) -> list[Pool]:
        placement = self.databases.placement
        if placement.final.kind(name) == REFERENCE:
            return [self.pool]
        return [self.databases.get(member).pool for member in placement.members]

    # --- lifetime ---------------------------------------------------------------------------------

    def open(self) -> None:
        """See `Store.open`."""
        self.node.local_writes.declare()
        create_placement(self.url, self._program, self._kinds, self.notify)
        self.databases.open()
        self.node.open(self._fence)

    def _set_up(self, shard: Shard, connection: Blocking) -> None:
        shard.tables.update((name, table.part(shard.name)) for name, table in self._stored.items())
        shard.open_for(connection, self._spec, self._key_file, self.notify)

    def _fence(self, name: str, committer: int, number: int) -> bool:
        if name not in self.databases.shards:
            raise SomaError(
                f"the last commit to this node's [local] slots was decided in shard {name}, which "
                "has been drained since: start the node with an empty --data directory"
            )
        return self.databases.shards[name].fence(committer, number)

    @asynccontextmanager
    async def running(self, events: EventHub) -> AsyncIterator[None]:
        """Run the tasks that talk to the databases, and exchange `events` with the other nodes."""
        self._share_events(events, self._any_committer)
        async with trio.open_nursery() as nursery:
            await self.databases.start(nursery, events)
            names = set(self._stored).difference(_dropped_tables(self._spec))
            kinds = {name: self._kinds.get(name, IN_FIRST) for name in sorted(names)}
            await declare_kinds(self.databases, kinds, self.notify)
            yield
            with trio.move_on_after(limits.POSTGRES_SECONDS):
                await self.databases.drain()
            nursery.cancel_scope.cancel()

    def _any_committer(self) -> Committer:
        names = self.databases.available(self.databases.placement.members)
        return (self.databases.shards[names[0]] if names else self.first).committer

    async def maintain(self) -> None:
        """See `Store.maintain`. The databases are maintained as long as the store is running."""
        await self.local.maintain()

    def _available(self) -> Sequence[Database]:
        names = self.databases.available(self.databases.placement.members)
        return [self.databases.shards[name] for name in names]

    def close(self) -> None:
        """See `Store.close`."""
        self.databases.close()
        self.local.close()

    # --- status -----------------------------------------------------------------------------------

    def health_problem(self) -> str:
        """Return why the node cannot serve any request, or "". One database is enough for some."""
        is_cut_off = not self.databases.available(self.databases.placement.members)
        if is_cut_off:
            return self.databases.first.problem
        return self.local.health_problem()

    def reached_shards(self) -> list[str]:
        return self.databases.reached()

    def has_failed_shard(self) -> bool:
        members = self.databases.placement.members
        return len(self.databases.available(members)) < len(members)

    def needs_restart(self) -> bool:
        databases = self.databases
        return any(databases.shards[name].feed.is_replaced for name in databases.placement.members)

    def status(self) -> dict[str, object]:
        """Return the shards, with their shares of the segments and their sharded rows."""
        placement = self.databases.placement
        current, final = placement.current.ring.shares(), placement.final.ring.shares()
        slots = [t for t in self._stored.values() if "#" not in t.name]
        slots = [t for t in slots if self._kinds.get(t.name) == SHARDED]
        shards = [
            {
                "name": name,
                "database": str(self.databases.shards[name].url),
                "share": current.get(name, 0.0),
                "target_share": final.get(name, 0.0),
                "rows": sum(table.part(name).estimate for table in slots),
                "problem": self.databases.shards[name].problem,
            }
            for name in placement.members
        ]
        return {
            "shards": shards,
            "placement": placement.number,
            "resharding": placement.target is not None,
            "commits": self._runs.commits,
            "cross_shard_commits": self._runs.cross_shard_commits,
        }


def _dropped_tables(spec: ProgramSpec) -> Iterator[str]:
    """Yield the tables that migrations empty. Their rows stay where they are until then."""
    for cell in spec.all_cells:
        for migration in cell.soma_migrations or ():
            for drop in migration.drops:
                yield from drop.tables(cell.soma_path)
