"""A `Store` that holds no data: every read and commit is a round trip that may be slow or fail.

It shows that transactions and background work need nothing but the interface, and is the model for
a backend on a database server. Several stores on one `RemoteDatabase` are stateless nodes.
"""

from collections import Counter
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from random import Random
from typing import Any

import trio

from somart.core.base import limits
from somart.core.errors import UNAVAILABLE, UNKNOWN, SomaError
from somart.core.model.slot_properties import SlotRules
from somart.core.storage.entities import HistoryRecord, MachineLayout, OverdueEntities, StateSummary
from somart.core.storage.index_questions import IndexResult, Question
from somart.core.storage.indexes import Index
from somart.core.storage.interface import (
    ALL,
    DURABLE,
    AdmissionControl,
    Busy,
    Commit,
    KeyRange,
    NotFetched,
    Reader,
    RunPlan,
    StoreOf,
    TableHandle,
)
from somart.core.storage.overlay import Overlay
from somart.core.storage.rows import Item, Key, Move, TableEntry, TransitionEntry
from somart.core.storage.table_writes import TableWrites
from tests.system.simulation.remote_database import (
    Rank,
    Read,
    RemoteDatabase,
    RemoteTable,
    Snapshot,
    SnapshotIndex,
)

_PROVISIONAL = 1 << 62
"""Record keys from here on are replaced at commit."""


class Network:
    """The link to the database. Each way takes up to `latency` seconds, and fails at `failures`."""

    def __init__(self, rng: Random, latency: float = 0.002, failures: float = 0.0) -> None:
        self.rng = rng
        self.latency = latency
        self.failures = failures
        self.round_trips = 0

    async def call(self, request: Callable[[], None], changes: bool = False) -> None:
        """Run `request` on the server. A lost response to one that `changes` is indefinite."""
        self.round_trips += 1
        await self._travel(SomaError("the database cannot be reached", UNAVAILABLE))
        request()
        await self._travel(
            SomaError("the database has not responded", UNKNOWN if changes else UNAVAILABLE)
        )

    async def _travel(self, error: SomaError) -> None:
        await trio.sleep(self.rng.uniform(0, self.latency))
        if self.rng.random() < self.failures:
            raise error


class RemoteReader:
    """Reads one snapshot, which its first request takes, and keeps each request with its result."""

    def __init__(self, database: RemoteDatabase, network: Network) -> None:
        self._database = database
        self._network = network
        self._snapshot: Snapshot | None = None
        self._results: dict[Hashable, Any] = {}
        self._reads: dict[Hashable, tuple[RemoteTable, Read]] = {}
        self.uses: list[tuple[RemoteTable, Key]] = []
        self._ranks: dict[RemoteTable, dict[Key, Rank]] = {}
        self.outage: SomaError | None = None
        """A failed read. It fails the call even if a `try` has caught it."""

    def _read(self, table: RemoteTable, request: tuple[Any, ...], read: Read) -> Any:
        name = (table.name, *request)
        if name not in self._results:
            raise NotFetched(partial(self._fetch, name, read))
        self._reads[name] = table, read
        return self._results[name]

    async def _fetch(self, name: Hashable, read: Read) -> None:
        found = []

        def request() -> None:
            self._snapshot = self._snapshot or self._database.snapshot()
            found.append(read(self._snapshot))

        try:
            await self._network.call(request)
        except SomaError as error:
            self.outage = error
            raise
        self._results[name] = found[0]

    def validate(self) -> None:
        """Raise Conflict unless each read would give the same result now. Runs on the server."""
        for name, (table, read) in self._reads.items():
            assert self._snapshot is not None
            if read(self._snapshot._replace(tables=self._database.tables)) != self._results[name]:
                raise Busy(table.name, name)

    @property
    def has_reads(self) -> bool:
        return bool(self._reads)

    def get(self, table: RemoteTable, key: Key) -> TableEntry | None:
        found: TableEntry | None = self._read(table, ("get", key), lambda s: s.get(table.name, key))
        return found

    def keys(self, table: RemoteTable, wanted: KeyRange = ALL) -> list[Key]:
        return list(self._read(table, ("keys", wanted), lambda s: s.keys(table.name, wanted)))

    def scan(self, table: RemoteTable, wanted: KeyRange = ALL) -> list[Item]:
        return list(self._read(table, ("scan", wanted), lambda s: s.scan(table.name, wanted)))

    def stream(self, table: RemoteTable) -> list[Item]:
        return self.scan(table)

    def read_index(self, table: RemoteTable, question: Question[Any]) -> IndexResult[Any]:
        request = "index", replace(question, range=question.range._replace(conditions=()))
        return self._read(table, request, lambda s: SnapshotIndex(s, table.name).read(question))

    def count(self, table: RemoteTable, local: bool = False) -> int:
        return len(self.keys(table))

    def has(self, table: RemoteTable, key: Key, local: bool = False) -> bool:
        return key in self.keys(table)

    def key_version(self, table: RemoteTable, local: bool = False) -> Hashable:
        return None

    def estimate(self, table: RemoteTable) -> int:
        return self._database.snapshot().count(table.name)

    def touch(self, table: RemoteTable, key: Key) -> None:
        self.uses.append((table, key))
        self._database.use(table, self._ranks_of(table), key)

    def _ranks_of(self, table: RemoteTable) -> dict[Key, Rank]:
        if table not in self._ranks:
            self._ranks[table] = dict(self._database.ranks.get(table.name, {}))
        return self._ranks[table]

    def victims(self, table: RemoteTable) -> Iterator[Key]:
        left, ranks = self.keys(table), self._ranks_of(table)

        def in_order() -> Iterator[Key]:
            while left:  # `touch` may change the order in between
                left.remove(key := min(left, key=lambda key: ranks.get(key, (0, 0))))
                yield key

        return in_order()

    def tolerate(self, writes: Mapping[RemoteTable, TableWrites]) -> Callable[[], None]:
        return lambda: None

    def abort(self) -> None:
        self.uses, self._ranks = [], {}

    def history(self, table: RemoteTable, entity: str) -> list[HistoryRecord]:
        """Return all transitions of an entity."""
        self.get(table, entity)
        return list(self._database.histories.get((table.name, entity), ()))


class RemoteEntities:
    """The `Entities` of one state machine. Its statistics look straight into the database."""

    def __init__(self, database: RemoteDatabase, table: RemoteTable, layout: MachineLayout) -> None:
        self._database = database
        self._table = table
        self._layout = layout
        self.loading = False

    def entry(self, transaction: Overlay[TableHandle], move: Move) -> TableEntry:
        pending = transaction.writes.get(self._table)
        own = None if pending is None else pending.data.get(move[0])
        earlier = own.transitions if isinstance(own, TransitionEntry) else ()
        return TransitionEntry(move[1], move[2], (*earlier, move))

    def forget(self, transaction: Overlay[TableHandle], entity: str) -> None:
        """Do nothing: the database deletes a history together with its state."""

    def history(self, reader: Reader, entity: str) -> list[HistoryRecord]:
        while isinstance(reader, Overlay):
            reader = reader.base
        assert isinstance(reader, RemoteReader)
        keep = int(self._layout.history.get("keep", limits.HISTORY_KEEP))
        return reader.history(self._table, entity)[-keep:]

    def is_new(self, entity: str) -> bool:
        now, home = self._database.snapshot(), self._layout.home
        exists = home is not None and now.get(home.name, entity) is not None
        return exists and now.get(self._table.name, entity) is None

    def summaries(self) -> dict[str, StateSummary]:
        counts = Counter(entry.value for _, entry in self._rows())
        return {
            state: StateSummary(counts[state], False, next(iter(self._in(state)), None), None)
            for state in self._layout.states
        }

    def overdue(self, state: str, before: int) -> OverdueEntities:
        late = [one for one in self._in(state) if one[1] < before]
        return OverdueEntities(len(late), late[: limits.LATE_SHOWN])

    def _rows(self) -> list[Item]:
        return self._database.snapshot().scan(self._table.name, ALL)

    def _in(self, state: str) -> list[tuple[Key, int]]:
        found = [(key, entry.written) for key, entry in self._rows() if entry.value == state]
        return [] if state in self._layout.final else sorted(found, key=lambda one: one[1])


class RemoteStore(StoreOf[RemoteTable, RemoteReader], AdmissionControl):
    """One node's connection to a `RemoteDatabase`. All its tables are remote and strong."""

    fences = False
    has_remote_tables = True

    def __init__(self, database: RemoteDatabase, network: Network) -> None:
        self.database = database
        self.network = network
        self.clock = database.clock
        self.admission = self
        self._tables: dict[str, RemoteTable] = {}
        self._listeners: dict[str, list[Callable[[Any, Key | None], None]]] = {}
        self._commits: dict[int, Callable[[], None]] = {}
        self._failures: dict[int, SomaError] = {}
        self._in_flight: dict[int, trio.Event] = {}
        self._last_ticket = DURABLE

    def table(self, name: str, rules: SlotRules, log: bool = False) -> RemoteTable:
        return self._tables.setdefault(name, RemoteTable(name, rules, log))

    def known(self, name: str) -> RemoteTable | None:
        return self._tables.get(name)

    def index(self, table: RemoteTable, indexes: Sequence[Index]) -> None:
        """Do nothing: the database answers any query by a scan."""

    def entities(self, table: RemoteTable, layout: MachineLayout) -> RemoteEntities:
        return RemoteEntities(self.database, table, layout)

    async def stored_rows(self, name: str) -> int:
        return self.database.snapshot().count(name)

    def open(self) -> None:
        self.database.listeners.append(self._on_change)

    async def maintain(self) -> None:
        await trio.sleep_forever()

    def close(self) -> None:
        if self._on_change in self.database.listeners:
            self.database.listeners.remove(self._on_change)

    def is_disk_full(self) -> bool:
        return False

    def id_after(self, table: RemoteTable, last: int) -> int:
        return max(last, getattr(table, "id_floor", 0)) + 1

    def skip_ids(self, table: RemoteTable, floor: int) -> None:
        table.id_floor = floor

    def record_key(self, table: RemoteTable) -> Key:
        return _PROVISIONAL + self.database.next_number()

    def watch(self, table: RemoteTable, listener: Callable[[Any, Key | None], None]) -> None:
        self._listeners.setdefault(table.name, []).append(listener)

    def _on_change(self, name: str, key: Key) -> None:
        for listener in self._listeners.get(name, ()):
            listener(self._tables[name], key)

    # --- transactions -----------------------------------------------------------------------------

    def hints(self) -> RemoteReader:
        return RemoteReader(self.database, self.network)

    def admits(self, plan: RunPlan) -> bool:
        return True

    async def admit(self, plan: RunPlan) -> None:
        """Let a rerun wait for the commits under way, one of which may write its row."""
        if plan.runs:
            for committed in list(self._in_flight.values()):
                await committed.wait()

    def begin(self, plan: RunPlan) -> RemoteReader:
        return self.hints()

    def leave(self, plan: RunPlan) -> None:
        """Do nothing: `admit` holds nothing."""

    def commit(self, transaction: Commit[RemoteTable, RemoteReader], /) -> int:
        reader = transaction.base
        if reader.outage is not None:
            raise reader.outage
        writes = {table: one for table, one in transaction.writes.items() if one.data}
        if not (writes or reader.uses):
            return self.confirm(reader)

        def request() -> None:
            if writes:
                reader.validate()
            self.database.apply(writes, reader.uses)

        self._last_ticket -= 1
        self._commits[self._last_ticket] = request
        return self._last_ticket

    def confirm(self, reader: RemoteReader) -> int:
        """Fail only after an outage: a snapshot taken during the call needs no validation."""
        if (outage := reader.outage) is None:
            return DURABLE
        self._last_ticket -= 1
        self._failures[self._last_ticket] = outage
        return self._last_ticket

    async def wait_durable(self, ticket: int, /) -> None:
        if ticket == DURABLE:
            return
        if ticket in self._failures:
            raise self._failures.pop(ticket)
        self._in_flight[ticket] = trio.Event()
        try:
            await self.network.call(self._commits.pop(ticket), changes=True)
        finally:
            self._in_flight.pop(ticket).set()

    def when_decided(self, ticket: int, notify: Callable[[], None]) -> bool:
        return False

    def flush(self, ticket: int = DURABLE, if_fast: bool = False) -> bool:
        if ticket != DURABLE and not if_fast:
            self._commits.pop(ticket)()
        return not if_fast
