"""The `Store` of a stateless node: replicated memory is in PostgreSQL (design/postgres.md).

Tables that are not replicated stay in an embedded engine on the node. This module declares the
tables, opens the database and starts the background tasks; `transactions.py` has the rest.
"""

from abc import abstractmethod
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any

import trio

from ...core.backends.placement import database_tables_of
from ...core.base import limits
from ...core.errors import SomaError
from ...core.model.slot_properties import SlotRules
from ...core.node.database_url import DatabaseUrl
from ...core.storage.entities import Entities, MachineLayout
from ...core.storage.indexes import Index
from ...core.storage.interface import (
    DURABLE,
    Commit,
    RunPlan,
    StoreOf,
    TableHandle,
    TransactionReaderOf,
)
from ...core.storage.rows import Key
from ...core.txn.event_hub import Event, EventHub
from ...core.txn.program import ProgramSpec
from ...core.txn.transaction import CURRENT
from .administration.catalog import STORED_ROWS, install_schema, is_sharded
from .batches.event_order import EventOrder
from .batches.member import Member, Outcome
from .batches.node_state import NodeState
from .batches.size_limit import SAMPLED_ROWS
from .commits.committer import Committer
from .connections.connection import Pool, connect
from .database import Database
from .entities import PostgresEntities
from .layout.ids import IdCounter
from .layout.table import NEW_RECORDS, PostgresTable, RemoteTable
from .reads.reader import NodeTable, PostgresReader
from .transactions import Transactions, commit_with_events
lazy from ...core.backends.staged_rows import BulkLoader
lazy from .administration.bulk_loader import PostgresLoader

_COUNTER = ".#next_id"


class DatabaseStore[S: RemoteTable, R: TransactionReaderOf[Any]](StoreOf[S | NodeTable, R]):
    """What the stores on one and on several databases share: declarations and local tables.

    `data` is the directory of persistent local tables, `key_file` has the key of encrypted ones in
    the database, and `cache` bounds the memory for rows. `notify` receives log lines. Transactions
    can run only within `running`.
    """

    fences = False
    has_remote_tables = True
    first: Database

    def __init__(
        self,
        spec: ProgramSpec,
        url: DatabaseUrl,
        data: Path | None,
        key_file: Path | None,
        cache: int,
        connections: int | None,
    ) -> None:
        self.url = url
        self.notify: Callable[[str], None] = lambda _line: None
        self.tables: dict[str, S | PostgresTable] = {}
        self.node = node = NodeState(data, cache, connections)
        self.clock: Callable[[], int] = node.clock
        self.local = node.local
        self._spec = spec
        self._program = spec.manifest.name or spec.name
        self._key_file = key_file
        self._names = database_tables_of(spec)
        self._records = count(NEW_RECORDS)

    @property
    def pool(self) -> Pool:
        """The connections to the first database."""
        return self.first.pool

    @abstractmethod
    def _new_table(self, name: str, rules: SlotRules, log: bool) -> S:
        """Return the handle of a table whose rows are in the databases."""

    @abstractmethod
    def parts(self, table: S) -> Sequence[tuple[Pool, PostgresTable]]:
        """Return where a table's rows are. Raises SomaError if a database is unavailable."""

    def known(self, name: str) -> S | NodeTable | None:
        """See `Catalog.known`."""
        return self.tables.get(name) or self.local.known(name)

    def table(self, name: str, rules: SlotRules, log: bool = False) -> S | NodeTable:
        """See `Store.table`. Without a data directory, ids stay unique through the database."""
        is_counter = name.endswith(_COUNTER)
        is_homeless = is_counter and rules.persistent and self.local.data_dir is None
        if name not in self._names and not is_homeless:
            return self.local.table(name, rules, log)
        if name not in self.tables and is_counter:
            counter = PostgresTable(name, rules, log, IdCounter(name, self.pool))
            self.tables[name] = self.first.tables[name] = counter
        elif name not in self.tables:
            self.tables[name] = table = self._new_table(name, rules, log)
            table.many = SAMPLED_ROWS
            table.on_many = partial(self.node.size_limit.check_running, table)
        return self.tables[name]

    def index(self, table: S | NodeTable, indexes: Sequence[Index]) -> None:
        """See `Store.index`. An index would reveal the values of an encrypted table."""
        if not isinstance(table, RemoteTable):
            self.local.index(table, indexes)
        elif not table.rules.encrypted:
            table.declared[:] = dict.fromkeys([*table.declared, *indexes])

    def entities(self, table: S | NodeTable, layout: MachineLayout) -> Entities:
        """See `Store.entities`."""
        if isinstance(table, RemoteTable):
            return PostgresEntities(self, table, layout)
        return self.local.entities(table, layout)

    async def stored_rows(self, name: str) -> int:
        """See `Store.stored_rows`."""
        return await self.database_rows(name) + await self.local.stored_rows(name)

    async def database_rows(self, name: str) -> int:
        """Return how many rows the databases have of any table. Raises SomaError."""
        counts = [await pool.execute(STORED_ROWS, name) for pool in self._pools_of(name)]
        return sum(int(rows[0][0]) for rows in counts)

    def _pools_of(self, name: str) -> list[Pool]:
        """Return the databases that together have each row of any table once."""
        return [self.pool]

    def watch(
        self, table: S | NodeTable, listener: Callable[[TableHandle, Key | None], None]
    ) -> None:
        """See `Store.watch`."""
        if isinstance(table, RemoteTable):
            table.listeners.append(lambda _part, key: listener(table, key))
        else:
            self.local.watch(table, listener)

    def is_disk_full(self) -> bool:
        """A node has no disk. A full database shows as loops that keep failing."""
        return False

    def id_after(self, table: S | NodeTable, last: int) -> int:
        """See `Store.id_after`."""
        if not isinstance(table, RemoteTable):
            return self.local.id_after(table, last)
        reader: Any = CURRENT.get().base
        return int(reader.id_after(table, last))

    def skip_ids(self, table: S | NodeTable, floor: int) -> None:
        """See `Store.skip_ids`."""
        if not isinstance(table, RemoteTable):
            self.local.skip_ids(table, floor)
        elif table.ids is not None:
            table.ids.floor = floor

    def record_key(self, table: S | NodeTable) -> Key:
        """See `Store.record_key`."""
        return (
            next(self._records) if isinstance(table, RemoteTable) else self.local.record_key(table)
        )

    async def wait_durable(self, ticket: int, /) -> None:
        await self.node.wait_durable(ticket)

    def when_decided(self, ticket: int, notify: Callable[[], None]) -> bool:
        return self.node.when_decided(ticket, notify)

    def flush(self, ticket: int = DURABLE, if_fast: bool = False) -> bool:
        """See `Store.flush`. Only an event loop can wait for the database."""
        if ticket < DURABLE and not if_fast:
            raise SomaError("a commit on PostgreSQL needs an event loop: call `invoke`, not `call`")
        return not if_fast and self.local.flush(ticket)

    def _available(self) -> Sequence[Database]:
        return [self.first]

    async def build_indexes(self, report: Callable[[str], None]) -> None:
        """See `DeployLink.build_indexes`. A shard that is down gets its indexes when it returns."""
        async with trio.open_nursery() as nursery:
            for database in self._available():
                nursery.start_soon(database.build_indexes, report)

    async def publish(self) -> None:
        """See `DeployLink.publish`."""
        for database in self._available():
            database.maintenance.encrypt_old_rows()  # the previous version may have had no key
            await database.publish(self._spec, self.notify)

    async def table_names(self) -> list[str]:
        """See `purge.Databases`."""
        return [name for (name,) in await self.pool.execute("select name from soma.tables")]

    async def purge(self, orphans: Sequence[str]) -> None:
        """See `purge.Databases`."""
        for database in self._available():
            await database.maintenance.purge(orphans)

    def reached_shards(self) -> list[str]:
        """Return the identities of the shards, present or joining, that this node can use."""
        return []

    def has_failed_shard(self) -> bool:
        return False

    def needs_restart(self) -> bool:
        """Return whether a database has been replaced, so that only a new process can use it."""
        return self.first.feed.is_replaced

    def _share_events(self, hub: EventHub, committer: Callable[[], Committer]) -> None:
        """Send all events through the feed, so that every node delivers them in one order."""
        hub.attach(EventCarrier(hub, self.node.events, committer), carries=True)
        hub.use_shared_log(self._catch_up)

    async def _catch_up(self) -> None:
        current = trio.Event()
        cancel = self.node.events.when_current(current.set)
        try:
            with trio.move_on_after(limits.EVENT_CATCH_UP_SECONDS):
                await current.wait()
        finally:
            cancel()


class PostgresStore(DatabaseStore[PostgresTable, PostgresReader]):
    """One node's view of a single database."""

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
        self.first = Database(url, self.node)
        self.admission = self.first.admission
        self._runs = Transactions(self.first)

    def hints(self) -> PostgresReader:
        """See `Store.hints`."""
        reader = PostgresReader(self.first.fetcher)
        reader.local = self.local.hints()
        return reader

    def begin(self, plan: RunPlan) -> PostgresReader:
        """See `Store.begin`."""
        reader = self.first.admission.reader_for(plan)
        reader.local = self.node.local_reader()
        return reader

    def commit(self, transaction: Commit[NodeTable, PostgresReader], /) -> int:
        return commit_with_events(self._runs.commit, self.first, transaction)

    def confirm(self, reader: PostgresReader) -> int:
        return self._runs.confirm(reader)

    def bulk_loader(self) -> BulkLoader:
        """Return this store's part of a bulk load."""
        return PostgresLoader(self, self.pool)

    def _new_table(self, name: str, rules: SlotRules, log: bool) -> PostgresTable:
        return self.first.tables.setdefault(name, PostgresTable(name, rules, log))

    def parts(self, table: PostgresTable) -> Sequence[tuple[Pool, PostgresTable]]:
        return [(self.pool, table)]

    def open(self) -> None:
        """See `Store.open`."""
        self.node.local_writes.declare()
        with connect(self.url, self.notify, heir=self.pool) as connection:
            install_schema(connection, self._program)
            if is_sharded(connection):
                raise SomaError(
                    f"the database {self.url} is one of several over which the memory is sharded, "
                    "and this program has no `shard`: restore it, or first move all data into "
                    "the first database with `soma reshard --drain`"
                )
            self.first.open_for(connection, self._spec, self._key_file, self.notify)
        self.node.open(lambda _name, committer, number: self.first.fence(committer, number))

    @asynccontextmanager
    async def running(self, events: EventHub) -> AsyncIterator[None]:
        """Run the tasks that talk to the database, and exchange `events` with the other nodes."""
        self._share_events(events, lambda: self.first.committer)
        async with trio.open_nursery() as nursery:
            self.first.start(nursery, events, lambda line: self.notify(line))
            yield
            with trio.move_on_after(limits.POSTGRES_SECONDS):
                await self.first.committer.drain()
            nursery.cancel_scope.cancel()

    async def maintain(self) -> None:
        """See `Store.maintain`."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.local.maintain)
            nursery.start_soon(self.first.maintain)

    def health_problem(self) -> str:
        """Return why the node cannot serve requests, or ""."""
        return self.first.feed.problem or self.local.health_problem()

    def status(self) -> dict[str, object]:
        """Return what the store adds to a node's status."""
        return {}

    def close(self) -> None:
        """See `Store.close`."""
        self.first.close()
        self.local.close()


class EventCarrier:
    """Passes on the events that no commit has added to the feed, as of `[outside]` handlers."""

    def __init__(
        self, hub: EventHub, order: EventOrder, committer: Callable[[], Committer]
    ) -> None:
        self._hub = hub
        self._order = order
        self._committer = committer

    def offer(self, event: Event) -> bool:
        def show_if_lost() -> None:  # this node's clients do not depend on the database for it
            if outcome.failure is not None:
                self._hub.show([event])

        (outcome := Outcome()).when_done(show_if_lost)
        self._committer().add(Member({}, (), outcome, events=[self._order.encode(event)]))
        return True

    def close(self) -> None:
        """Do nothing: the store sends what is queued before it stops."""
