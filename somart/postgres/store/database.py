"""One database as a node uses it: its tables, its connections and the tasks that use them."""

import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import trio

from ...core.base import limits
from ...core.base.worker_threads import Work, in_thread
from ...core.errors import SomaError
from ...core.model.slot_properties import SlotRules
from ...core.node.database_url import FIRST, DatabaseUrl
from .administration.catalog import (
    ADD_COMMITTER,
    LAYOUTS,
    RECEIPTS,
    guard_of,
    has_key,
    is_read_only,
    load_cipher,
    register_process,
    register_tables,
    update_layouts,
)
from .administration.index_maintenance import IndexMaintenance
from .administration.maintenance import Maintenance
from .admission import Admission
from .batches.node_state import DatabaseClock, NodeState
from .commits.committer import Committer
from .commits.feed import SERVER_START, Feed
from .connections.connection import GUARD, Blocking, Pool, Statement, connect
from .connections.connection_limit import Use
from .layout.table import PostgresTable, RowId
from .reads.fetcher import Fetcher
from .reads.snapshots import Snapshots
from .sql_views.views import publish_program
from .statements.handlers import HandlerStatements
lazy from ...core.txn.event_hub import EventHub
lazy from ...core.txn.program import ProgramSpec

_RECEIPT_RULES = SlotRules(persistent=True, ttl=1, transient=True)
"""Any `ttl` has the table swept. Each row has its own expiry."""
_KEYLESS_NODES = """select from soma.nodes
where expires > soma.now() and report !~ '"decrypts_events": true' limit 1"""


class Database:
    """A database with the `tables` that the caller declares before `open`.

    `guards` are rows that reads which are never validated fetch as well.
    """

    def __init__(self, url: DatabaseUrl, node: NodeState, name: str = FIRST) -> None:
        self.url = url
        self.name = name
        self.tables = {RECEIPTS: PostgresTable(RECEIPTS, _RECEIPT_RULES, False)}
        node.hints.databases[name] = self.tables
        self.guards: list[RowId] = []
        self.pool = Pool(url, node.connections)
        self.snapshot_pool = Pool(url, node.connections, self.pool.group, Use.SNAPSHOT)
        statement_pool = Pool(url, node.connections, self.pool.group, is_for_statements=True)
        self.pools = [self.pool, self.snapshot_pool, statement_pool]
        self._reloading = trio.Lock()
        self.fetcher = Fetcher(self.pool.run, node.cache)
        self.committer = Committer(name, self.pool, node, self.fetcher.is_slow)
        self.snapshots = Snapshots([self.snapshot_pool])
        self.node = node
        self._clock = node.clock if name == FIRST else DatabaseClock()
        self.feed = Feed(self.pool, self.tables, self._clock, self.committer, node.events)
        self.statements = HandlerStatements(statement_pool, self.tables, node, self.fetcher)
        self.admission = Admission(self)
        self.maintenance = Maintenance(self.pool, self.tables, node.clock, self.committer.id)
        self._instance = ""
        self._is_registered = False

    def open(self, connection: Blocking) -> None:
        """Register the tables in a database whose schema is installed. Raises SomaError."""
        register_tables(connection, self._stored())
        sent = time.monotonic()
        start = f"select soma.now(), pg_current_snapshot()::text, {SERVER_START}, soma.instance()"
        ((now, self.feed.position, self.feed.server, self._instance),) = connection.execute(start)
        self._clock.observe(sent, now)
        self._is_registered = register_process(connection, *self._registration)
        self._set_guard()

    @property
    def _registration(self) -> tuple[int, bool]:
        # With intents, the next process needs the committer, and may come much later.
        return self.committer.id, self.node.local_writes.has_intents

    def _set_guard(self) -> None:
        guard = guard_of(self._instance, self.committer.id if self._is_registered else 0)
        for pool in self.pools:
            pool.url, pool.guard = self.url, guard
        for connection in self.pool.group.members:
            connection.guard = guard

    def open_for(
        self,
        connection: Blocking,
        spec: ProgramSpec,
        key_file: Path | None,
        notify: Callable[[str], None],
    ) -> None:
        """Like `open`, and load the key of encrypted tables and publish the program."""
        self.open(connection)
        names = [name for name, table in self._stored().items() if table.rules.encrypted]
        encrypted = min(names, key=lambda name: "#" in name, default="")  # a slot, if there is one
        # A table that is no longer [encrypted] may still have encrypted rows.
        if encrypted or (key_file is not None and has_key(connection)):
            self.node.events.cipher = cipher = load_cipher(connection, key_file, encrypted)
            for table in self._stored().values():
                table.cipher = cipher
            if self.name == FIRST:
                self.node.events.has_keyless_nodes = connection.execute(_KEYLESS_NODES).rowcount > 0
        if not is_read_only(connection):
            publish_program(connection, spec, self._stored(), notify, self.node.replaces_views)

    async def publish(self, spec: ProgramSpec, notify: Callable[[str], None]) -> None:
        """Make the SQL views show a program. A failure is only a warning."""
        lines: list[str] = []

        def replace_views() -> None:
            with connect(self.url) as connection:
                publish_program(connection, spec, self._stored(), lines.append)

        try:
            async with self.pool.connection(Use.LOCKS) as placeholder:
                placeholder.close()  # the blocking connection takes its place within the limit
                await in_thread(Work.DATABASE, replace_views, abandon_on_cancel=True)
        except SomaError as error:
            lines.append(f"warning: the SQL views were not updated: {error}")
        for line in lines:
            notify(line)

    def _stored(self) -> dict[str, PostgresTable]:
        return {name: table for name, table in self.tables.items() if table.ids is None}

    async def build_indexes(self, report: Callable[[str], None]) -> None:
        """Return once all declared indexes are complete. Writers get half of the time."""
        indexes, started = (
            IndexMaintenance(self.pool, self.tables, self.reload),
            trio.current_time(),
        )
        while unbuilt := [
            table
            for table in self.tables.values()
            for index in table.declared
            if not table.has_complete(index)
        ]:
            began, has_more, problem = trio.current_time(), False, ""
            try:
                has_more = await indexes.build()
            except SomaError as error:
                problem = f" ({error})"
            is_long = began - started > limits.POSTGRES_REFRESH_SECONDS
            if is_long:
                names = ", ".join(dict.fromkeys(f"'{table.name}'" for table in unbuilt))
                reason = "the database does not have it yet"
                if any(table.has_foreign_indexes for table in unbuilt):
                    reason = "the stored one is of another version of Unicode, a time zone or Soma"
                progress = f"{indexes.rows:,} rows so far{problem}"
                report(f"an index of {names} is being built: {progress}; {reason}")
            is_stuck = problem or (is_long and not has_more)
            await trio.sleep(
                limits.POSTGRES_REFRESH_SECONDS if is_stuck else trio.current_time() - began
            )

    def fence(self, committer: int, number: int) -> bool:
        """Return whether an earlier process's batch was applied; if not, it never will be."""
        with connect(self.url) as connection, connection.transaction():
            ((applied,),) = connection.execute("select soma.fence(%s, %s)", (committer, number))
        return bool(applied)

    def start(self, nursery: trio.Nursery, events: EventHub, notify: Callable[[str], None]) -> None:
        """Start the tasks that read, commit and follow the other nodes."""
        self.snapshots.nursery = self.committer.turns.nursery = nursery
        self.fetcher.start(nursery, self.pool.group.limit)
        self.statements.start(nursery, notify)
        nursery.start_soon(self.committer.run)
        nursery.start_soon(self.feed.run, events, notify, self.name == FIRST)
        nursery.start_soon(self._refresh)
        if self.name == FIRST and self.node.events.cipher is not None:
            nursery.start_soon(self._watch_keyless_nodes)
        nursery.start_soon(self.pool.group.adapt)

    async def reload(self) -> None:
        """Read the tables' sizes and indexes again. Raises SomaError."""
        async with self._reloading:  # so that no result replaces a later one
            (rows,) = await self.pool.run(Statement(f"{LAYOUTS} where {GUARD}"))
            update_layouts(self.tables, rows)

    async def _refresh(self) -> None:
        while True:
            writes, due = (
                self.committer.writes,
                trio.current_time() + limits.POSTGRES_IDLE_REFRESH_SECONDS,
            )
            while True:
                await trio.sleep(limits.POSTGRES_REFRESH_SECONDS)
                if self.committer.writes != writes or trio.current_time() >= due:
                    break
            with suppress(SomaError):  # the feed reports it
                await self.reload()
                if not self._is_registered:
                    await self._register()

    async def _watch_keyless_nodes(self) -> None:
        while True:
            await trio.sleep(limits.POSTGRES_REFRESH_SECONDS)
            with suppress(SomaError):  # the feed reports it
                self.node.events.has_keyless_nodes = bool(await self.pool.execute(_KEYLESS_NODES))

    async def _register(self) -> None:
        """Add the committer of a process that has started while the database took no writes."""
        await self.pool.execute(ADD_COMMITTER, *self._registration)
        self._is_registered = True
        self._set_guard()

    async def maintain(self) -> None:
        """Delete expired rows and build indexes, until cancelled."""
        indexes = IndexMaintenance(self.pool, self.tables, self.reload)
        await self.maintenance.run(indexes)

    def close(self) -> None:
        for pool in self.pools:
            pool.close()
