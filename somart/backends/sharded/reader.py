"""The `Reader` of a sharded store. It passes each read on to the databases that can answer it."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from functools import partial, reduce
from itertools import chain
from operator import itemgetter, or_
from typing import TYPE_CHECKING, TypeVar

import trio

from ...base import limits
from ...errors import UNAVAILABLE, SomaError
from ...model.query import is_state
from ...storage.fetching import fetch_all
from ...storage.index_keys import sortable
from ...storage.interface import ALL, KeyRange, NotFetched, Query, QueryResult, RunPlan, TableHandle
from ...storage.overlay import first_of_query, first_of_range
from ...storage.rows import Item, Key, TableEntry
from ...storage.table_writes import TableWrites
from ...txn.transaction import CURRENT, ReadOnlyTransaction
from ..postgres.reader import NodeTable, PostgresReader, Ranges
from ..postgres.table import PostgresTable
from .layout import Names, in_order, key_of_range
from .table import ShardedTable

if TYPE_CHECKING:
    from .databases import Databases

T = TypeVar("T")
ShardedNodeTable = ShardedTable | NodeTable
Last = tuple[Key, TableEntry | None]
Changes = list[tuple[Key, TableEntry | None]]


class ShardedReader:
    """Has one of `parts` for each database that it has used, under one `placement`.

    * `own` serves the node's own tables and `next_id`.
    * `anchors` are the databases that it has needed. Reference tables are read in `home`, which is
      a guess if they come first.
    * `first_key` is the first key that it has used in a sharded table.
    """

    def __init__(
        self, databases: Databases, own: PostgresReader, plan: RunPlan | None, home: str = ""
    ) -> None:
        self.own = own
        self.local = own.local
        self.id_after = own.id_after
        self.plan = plan
        self.placement = databases.placement
        self.parts: dict[str, PostgresReader] = {}
        self.anchors: dict[str, None] = {}
        self.home = home
        self.first_key: str | None = None
        self._databases = databases

    @property
    def has_reads(self) -> bool:
        return self.own.has_reads or any(part.has_reads for part in self.parts.values())

    @property
    def outage(self) -> SomaError | None:
        return next((one.outage for one in (self.own, *self.parts.values()) if one.outage), None)

    # --- routing ----------------------------------------------------------------------------------

    def part(self, name: str) -> PostgresReader:
        """Return the reader of a database. Raises SomaError if that is unavailable."""
        if (found := self.parts.get(name)) is not None:
            return found
        try:
            shard = self._databases.get(name)
        except SomaError as error:
            self.own.outage = SomaError(error.message, error.kind)
            raise
        if (plan := self.plan) is None:
            found = PostgresReader(shard.fetcher, guards=shard.guards)
        else:
            found = shard.admission.reader_for(plan)
            if plan.admission is not None:  # for the next run, and for the predictions
                shard.admission.grant(plan).reader = found
        found.local, found.root = self.local, self
        self.parts[name] = found
        return found

    def _sources(self, table: ShardedTable, key: Key | None, lazily: bool = False) -> Names:
        """Return the databases to ask for a key, or with None for all keys.

        They all become anchors, unless the caller asks them `lazily` and adds those that it needs.
        """
        placement = self.placement
        if placement.is_reference(table.name):
            if not (self.home in self.parts and self.home in placement.current.databases):
                self.home = self._reference_source()
            return (self.home,)
        self._note_key(table, key)
        names = placement.sources(table.name, key)
        for name in names[:1] if lazily else names:
            self.anchors[name] = None
        return names

    def _note_key(self, table: ShardedTable, key: Key | None) -> None:
        if self.first_key is None and key is not None and self.placement.is_sharded(table.name):
            self.first_key = key

    def expect(self, table: ShardedNodeTable, where: Key | KeyRange) -> None:
        """Note the rows that will be used next, so that reference tables are read beside them."""
        placement = self.placement
        if isinstance(table, ShardedTable) and not (
            self.home in self.parts or placement.is_reference(table.name)
        ):
            key = key_of_range(where) if isinstance(where, KeyRange) else where
            self.home = placement.sources(table.name, key)[0]

    def _reference_source(self) -> str:
        holders = self.placement.current.databases
        likely = [name for name in (*self.anchors, self.home, *holders) if name in holders]
        return (self._databases.available(likely) or likely)[0]

    def route(self, table: ShardedTable, pending: TableWrites) -> dict[str, Changes]:
        """Return the changes that each database makes for the writes to a table."""
        placement, found = self.placement, dict[str, Changes]()
        for key, entry in pending.data.items():
            self._note_key(table, key)
            names = placement.destinations(table.name, key)
            for name in names:
                found.setdefault(name, []).append((key, entry))
            if placement.target is not None and not self._has_arrived(table, key, names[0]):
                for name in set(placement.sources(table.name, key)).difference(names):
                    found.setdefault(name, []).append((key, None))
        self.anchors.update(dict.fromkeys(found))
        return found

    def _has_arrived(self, table: ShardedTable, key: Key, name: str) -> bool:
        part = self.parts.get(name)
        return part is not None and part.reads.get((table.parts[name], key)) is not None

    def _each(
        self, table: ShardedTable, names: Names, read: Callable[[PostgresReader, PostgresTable], T]
    ) -> list[T]:
        """Return a result from each database. What they lack is fetched from all at once."""
        results, missing = [], []
        for name in names:
            try:
                results.append(read(self.part(name), table.parts[name]))
            except NotFetched as absent:
                missing.append(absent.with_traceback(None))
        if missing:
            raise NotFetched(partial(self._fetch, names, missing))
        return results

    async def _fetch(self, names: Names, missing: list[NotFetched]) -> None:
        if self.plan is not None:
            await fetch_all(missing)
            return
        parts = {name: self.part(name) for name in names}
        is_handler = type(CURRENT.get(None)) is ReadOnlyTransaction
        try:
            if is_handler and len(names) > 1 and self.placement.target is not None:
                await self._fetch_together(parts, missing)
            else:
                await fetch_all(missing)
        finally:
            for part in parts.values():
                await self._follow_placement(part)

    async def _follow_placement(self, part: PostgresReader) -> None:
        """Start over if a database has a newer placement. No commit would notice that for hints."""
        for stored in part.guard_entries():
            if stored.revision > self.placement.number:
                self.parts = {}
                await self._databases.adopt(stored)
                self.placement = self._databases.placement

    async def _fetch_together(
        self, parts: Mapping[str, PostgresReader], missing: list[NotFetched]
    ) -> None:
        """Fetch from one snapshot, in which no moving row is missing or appears twice."""
        databases = self._databases
        deadline = trio.current_time() + limits.POSTGRES_SECONDS
        while (snapshot := await databases.snapshots(in_order((*parts,))).share()) is None:
            if trio.current_time() > deadline:
                raise SomaError("rows are moving between databases: retry later", UNAVAILABLE)
            await trio.sleep(limits.POSTGRES_RETRY_SECONDS)
        fetchers = {part: part.fetcher for part in parts.values()}
        try:
            for name, part in parts.items():
                part.fetcher = snapshot.fetchers[databases.get(name).snapshot_pool]
            await fetch_all(missing)
        finally:
            snapshot.release()
            for part, fetcher in fetchers.items():
                part.fetcher = fetcher

    # --- single rows ------------------------------------------------------------------------------

    def get(self, table: ShardedNodeTable, key: Key) -> TableEntry | None:
        if not isinstance(table, ShardedTable):
            return self.own.get(table, key)
        names = self._sources(table, key, lazily=True)
        if self.plan is None:
            found = self._each(table, names, lambda part, own: part.get(own, key))
            return next((entry for entry in found if entry is not None), None)
        for name in names:
            if len(names) > 1:
                self.anchors[name] = None
            if (entry := self.part(name).get(table.parts[name], key)) is not None:
                return entry
        return None

    def has(self, table: ShardedNodeTable, key: Key, local: bool = False) -> bool:
        if not isinstance(table, ShardedTable):
            return self.own.has(table, key)
        return any(self._each(table, self._sources(table, key), lambda p, own: p.has(own, key)))

    # --- ranges -----------------------------------------------------------------------------------

    def _each_range(
        self, table: ShardedTable, names: Names, read: Callable[[PostgresReader, PostgresTable], T]
    ) -> tuple[list[T], Callable[[Last | None], None]]:
        """Like `_each`, but its ranges are recorded only by the returned function.

        That takes the last row within a limit. Changes beyond it, in any database, are no conflict.
        """
        staged: dict[PostgresReader, Ranges] = {}

        def stage(part: PostgresReader, own: PostgresTable) -> T:
            recorded, part.ranges = part.ranges, {}
            try:
                return read(part, own)
            finally:
                staged[part], part.ranges = part.ranges, recorded

        def record(last: Last | None) -> None:
            for part, ranges in staged.items():
                for name, one in ranges.items():
                    cut = one if last is None or len(names) == 1 else one.until(*last)
                    part.ranges[name if cut is one else cut.sql] = cut

        return self._each(table, names, stage), record

    def keys(self, table: ShardedNodeTable, wanted: KeyRange = ALL) -> list[Key]:
        if not isinstance(table, ShardedTable):
            return self.own.keys(table, wanted)
        names = self._sources(table, key_of_range(wanted))
        found, record = self._each_range(table, names, lambda part, own: part.keys(own, wanted))
        keys = first_of_range(sorted(chain(*found)), wanted)
        record(
            (keys[0 if wanted.last else -1], None) if keys and len(keys) == wanted.limit else None
        )
        return keys

    def scan(self, table: ShardedNodeTable, wanted: KeyRange = ALL) -> list[Item]:
        if not isinstance(table, ShardedTable):
            return self.own.scan(table, wanted)
        names = self._sources(table, key_of_range(wanted))
        found, record = self._each_range(table, names, lambda part, own: part.scan(own, wanted))
        rows = first_of_range(sorted(chain(*found), key=itemgetter(0)), wanted)
        record(rows[0 if wanted.last else -1] if rows and len(rows) == wanted.limit else None)
        return rows

    def stream(self, table: ShardedNodeTable) -> Iterable[Item]:
        return self.scan(table) if isinstance(table, ShardedTable) else self.own.stream(table)

    def count(self, table: ShardedNodeTable, local: bool = False) -> int:
        if not isinstance(table, ShardedTable):
            return self.own.count(table)
        return sum(self._each(table, self._sources(table, None), PostgresReader.count))

    def key_version(self, table: ShardedNodeTable, local: bool = False) -> Hashable:
        return None if isinstance(table, ShardedTable) else self.own.key_version(table)

    def estimate(self, table: ShardedNodeTable) -> int:
        if not isinstance(table, ShardedTable):
            return self.own.estimate(table)
        sizes = [table.part(name).estimate for name in self.placement.members]
        return max(sizes) if self.placement.is_reference(table.name) else sum(sizes)

    def tally(self, table: ShardedNodeTable, column: str) -> list[tuple[str, int]] | None:
        return None if isinstance(table, ShardedTable) else self.own.tally(table, column)

    def query(self, table: ShardedNodeTable, query: Query) -> QueryResult | None:
        if not isinstance(table, ShardedTable):
            return self.own.query(table, query)
        machine = query.machine if any(is_state(one.column) for one in query.conditions) else None
        if machine is not None and not self._is_beside(machine, table):
            return None

        def send_request(part: PostgresReader, own: PostgresTable) -> QueryResult | None:
            name = next(name for name, one in table.parts.items() if one is own)
            states = machine.parts[name] if isinstance(machine, ShardedTable) else None
            return part.query(own, query._replace(machine=states))

        results, record = self._each_range(table, self._sources(table, None), send_request)
        found = [one for one in results if one is not None]
        sorts = reduce(or_, (one.sorts for one in found), 0)
        if len(found) < len(results) or not sortable(sorts):
            return None
        rows = first_of_query([row for one in found for row in one.rows], query)
        record(rows[-1] if rows and len(rows) == query.limit else None)
        return QueryResult(rows, sorts)

    def _is_beside(self, machine: TableHandle, table: ShardedTable) -> bool:
        """Return whether each row is in the same database as the state of its key."""
        placement = self.placement
        if not isinstance(machine, ShardedTable) or placement.target is not None:
            return False
        kind = placement.current.kind
        return kind(machine.name) == kind(table.name) or len(placement.members) == 1

    # --- eviction ---------------------------------------------------------------------------------

    def touch(self, table: ShardedNodeTable, key: Key) -> None:
        if not isinstance(table, ShardedTable):
            self.own.touch(table, key)
        elif table.rules.evict is not None:
            self._each(table, self._sources(table, key), lambda part, own: part.touch(own, key))

    def victims(self, table: ShardedNodeTable) -> Iterator[Key]:
        if not isinstance(table, ShardedTable):
            return self.own.victims(table)
        return chain(*self._each(table, self._sources(table, None), PostgresReader.victims))

    # --- the end of a transaction -----------------------------------------------------------------

    def tolerate(self, writes: Mapping[ShardedNodeTable, TableWrites]) -> Callable[[], None]:
        stored = {table: one for table, one in writes.items() if isinstance(table, ShardedTable)}
        own = {table: one for table, one in writes.items() if not isinstance(table, ShardedTable)}
        refreshes = [self.own.tolerate(own)] + [
            part.tolerate({table.part(name): one for table, one in stored.items()})
            for name, part in self.parts.items()
        ]

        def refresh_all() -> None:
            for refresh in refreshes:
                refresh()

        return refresh_all

    def abort(self) -> None:
        self.own.abort()
        for part in self.parts.values():
            part.uses = []
