"""The `Store` of a stateless node: replicated memory is in PostgreSQL (decision 060).

Tables that are not replicated stay in an embedded engine on the node. This module declares the
tables, opens the database and starts the background tasks; `transactions.py` has the rest.
"""

from __future__ import annotations

import time
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from itertools import count
from pathlib import Path
from typing import Any

import trio

from ...base import limits
from ...errors import SomaError
from ...model.query import Columns, field_columns
from ...model.slot_properties import SlotRules
from ...storage.entities import Entities, MachineLayout
from ...storage.interface import TableHandle
from ...storage.rows import Key
from ...txn.event_hub import Event, EventHub
from ...txn.program import ProgramSpec
from ...txn.transaction import CURRENT
from ..placement import database_tables_of
from ..sqlite.engine import StandaloneEngine
from .admission import Admission
from .cache import Cache
from .catalog import LAYOUTS, install_schema, load_cipher, register_tables, update_layouts
from .committer import Committer
from .connection import Blocking, Pool, Statement, connect
from .entities import PostgresEntities
from .feed import DatabaseClock, Feed, encode_event
from .fetcher import Fetcher
from .ids import IdBlocks
from .local_writes import LocalWrites
from .maintenance import Maintenance
from .member import NEW_RECORDS, Member, Outcome
from .snapshots import Snapshots
from .table import PostgresTable
from .transactions import Transactions
from .url import DatabaseUrl
from .views import publish_program

_COUNTER = ".#next_id"


class PostgresStore:
    """One node's view of a database. Transactions can run only within `running`.

    `data` is the directory of persistent local tables, `key_file` has the key of encrypted ones in
    the database, and `cache` bounds the memory for rows. `tell` receives log lines.
    """

    fences = False
    has_remote_tables = True

    def __init__(
        self,
        spec: ProgramSpec,
        url: DatabaseUrl,
        data: Path | None = None,
        key_file: Path | None = None,
        cache: int = limits.CACHE_BYTES,
    ) -> None:
        self.url = url
        self.tell: Callable[[str], None] = lambda _line: None
        self.tables: dict[str, PostgresTable] = {}
        self.clock = DatabaseClock()
        local_cache = 0 if data is None else cache // 2
        self.local = StandaloneEngine(data, clock=self.clock, cache=local_cache or cache)
        self.pool = Pool(url, limits.POSTGRES_CONNECTIONS)
        self._spec = spec
        self._key_file = key_file
        self._names = database_tables_of(spec)
        self._records = count(NEW_RECORDS)
        self._assemble(Cache(cache - local_cache))

    def _assemble(self, cache: Cache) -> None:
        self._local_writes = LocalWrites(self.local)
        self._fetcher = Fetcher(self.pool.run, cache)
        committer = Committer(self.pool, self._fetcher, cache, self._local_writes, self._reload)
        self._committer = committer
        self._snapshots = Snapshots(Pool(self.url, limits.POSTGRES_SNAPSHOTS))
        self._feed = Feed(self.pool, self.tables, self.clock, committer.id)
        admission = Admission(
            self.tables, cache, self._fetcher, committer, self._snapshots, self._local_writes
        )
        self.admits, self.admit, self.leave = admission.admits, admission.admit, admission.leave
        self.prefetch = admission.prefetch
        runs = Transactions(
            self.local, self._local_writes, cache, self._fetcher, committer, admission
        )
        self.hints, self.begin = runs.hints, runs.begin
        self.commit, self.confirm, self.flush = runs.commit, runs.confirm, runs.flush
        self.wait_durable, self.when_decided = runs.wait_durable, runs.when_decided

    # --- tables -----------------------------------------------------------------------------------

    def table(self, name: str, rules: SlotRules, log: bool = False) -> TableHandle:
        """See `Store.table`. Without a data directory, ids stay unique through the database."""
        is_counter = name.endswith(_COUNTER)
        is_homeless = is_counter and rules.persistent and self.local.data_dir is None
        if name not in self._names and not is_homeless:
            return self.local.table(name, rules, log)
        if name not in self.tables:
            ids = IdBlocks(name, self.pool) if is_counter else None
            self.tables[name] = PostgresTable(name, rules, log, ids)
        return self.tables[name]

    def index(
        self, table: Any, indexes: Sequence[Columns], machine: Any = None, initial: str = ""
    ) -> None:
        """See `Store.index`. An index would reveal the values of an encrypted table."""
        if not table.remote:
            if machine is not None and machine.remote:
                indexes, machine = list(filter(None, map(field_columns, indexes))), None
            self.local.index(table, indexes, machine, initial)
        elif not table.rules.encrypted:
            table.declared = list(dict.fromkeys([*table.declared, *map(tuple, indexes)]))

    def entities(self, table: Any, layout: MachineLayout) -> Entities:
        """See `Store.entities`."""
        if table.remote:
            return PostgresEntities(self, table, layout)
        return self.local.entities(table, layout)

    def watch(self, table: Any, listener: Callable[[Any, Key | None], None]) -> None:
        """See `Store.watch`."""
        if table.remote:
            table.listeners.append(listener)
        else:
            self.local.watch(table, listener)

    def id_after(self, table: Any, last: int) -> int:
        """See `Store.id_after`."""
        if not table.remote:
            return self.local.id_after(table, last)
        reader: Any = CURRENT.get().base
        return int(reader.id_after(table, last))

    def record_key(self, table: Any) -> Key:
        """See `Store.record_key`."""
        return next(self._records) if table.remote else self.local.record_key(table)

    # --- lifetime ---------------------------------------------------------------------------------

    def open(self) -> None:
        """See `Store.open`."""
        stored = {name: table for name, table in self.tables.items() if table.ids is None}
        with connect(self.url) as connection:
            install_schema(connection, self._spec.manifest.name or self._spec.name)
            register_tables(connection, stored)
            if encrypted := [table for table in stored.values() if table.rules.encrypted]:
                cipher = load_cipher(connection, self._key_file, encrypted[0].name)
                for table in encrypted:
                    table.cipher = cipher
            publish_program(connection, self._spec, stored, self.tell)
            sent = time.monotonic()
            start = "select soma.now(), pg_current_snapshot()::text"
            ((now, self._feed.position),) = connection.execute(start)
            self.clock.observe(sent, now)
            self._open_local(connection)

    def _open_local(self, connection: Blocking) -> None:
        def fence(committer: int, number: int) -> bool:
            with connection.transaction():
                ((applied,),) = connection.execute("select soma.fence(%s, %s)", (committer, number))
            return bool(applied)

        self._local_writes.declare()
        self.local.open()
        try:
            self._local_writes.recover(fence)
            if self._local_writes.has_intents:  # the next process may come much later
                pin = "insert into soma.committers values (%s, 0, 0, now(), true)"
                connection.execute(pin, (self._committer.id,))
        except BaseException:
            self.local.close()
            raise

    @asynccontextmanager
    async def running(self, events: EventHub) -> AsyncIterator[None]:
        """Run the tasks that talk to the database, and exchange `events` with the other nodes."""
        events.attach(_EventCarrier(self._committer), carries=True)
        async with trio.open_nursery() as nursery:
            self._snapshots.nursery = nursery
            self._fetcher.start(nursery)
            nursery.start_soon(self._committer.run)
            nursery.start_soon(self._feed.run, events, lambda line: self.tell(line))
            nursery.start_soon(self._refresh)
            yield
            with trio.move_on_after(limits.POSTGRES_SECONDS):
                await self._committer.drain()
            nursery.cancel_scope.cancel()

    async def _reload(self) -> None:
        update_layouts(self.tables, (await self.pool.run(Statement(LAYOUTS)))[0])

    async def _refresh(self) -> None:
        while True:
            await trio.sleep(limits.POSTGRES_REFRESH_SECONDS)
            with suppress(SomaError):  # the feed reports it
                await self._reload()

    async def maintain(self) -> None:
        """See `Store.maintain`."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.local.maintain)
            nursery.start_soon(Maintenance(self.pool, self.tables, self.clock).run)

    def health_problem(self) -> str:
        """Return why the node cannot serve requests, or ""."""
        return self._feed.problem or self.local.health_problem()

    def close(self) -> None:
        """See `Store.close`."""
        self.pool.close()
        self._snapshots.pool.close()
        self.local.close()


class _EventCarrier:
    """Passes on the events of transactions that have written nothing to the database."""

    def __init__(self, committer: Committer) -> None:
        self._committer = committer

    def offer(self, event: Event) -> bool:
        self._committer.add(Member({}, (), Outcome(), events=[encode_event(event)]))
        return True

    def close(self) -> None:
        """Do nothing: the store sends what is queued before it stops."""
