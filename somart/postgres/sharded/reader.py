"""The `Reader` of a sharded store. It passes each read on to the databases that can answer it."""

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import partial, reduce
from itertools import chain
from operator import or_
from typing import Any

import trio

from ...core.base import limits
from ...core.errors import UNAVAILABLE, SomaError
from ...core.storage.fetching import Missing, fetch_all, gather
from ...core.storage.index_questions import FoldOf, IndexResult, Listing, Question
from ...core.storage.index_ranges import IndexRange, IndexUnusable
from ...core.storage.interface import ALL, KeyRange, NotFetched, RunPlan, TableHandle
from ...core.storage.overlay import first_of_range
from ...core.storage.rows import Item, Key, TableEntry
from ...core.storage.table_writes import Changed, TableWrites
from ...core.txn.transaction import CURRENT, ReadOnlyTransaction
from ..store.cached.cached_read import CachedRead
from ..store.cached.ranges import PageRead
from ..store.layout.table import PostgresTable, RowId, in_table
from ..store.reads.index_reader import DatabaseIndexReader
from ..store.reads.reader import NodeTable, PostgresPreview, PostgresReader
from .layout import Names, in_order, key_of_entries, key_of_range
from .table import ShardedTable
lazy from .databases import Databases

ShardedNodeTable = ShardedTable | NodeTable
Lookup = Callable[[PostgresReader, PostgresTable, Key], TableEntry | None]


class ShardedReader:
    """Has one of `parts` for each database that it has used, under one `placement`.

    * `own` serves the node's own tables and `next_id`.
    * `anchors` are the databases that it has needed. Reference tables are read in `home`, which is
      a guess if they come first.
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
        self._assumes = plan is not None
        self._databases = databases

    @property
    def has_reads(self) -> bool:
        return self.own.has_reads or any(part.has_reads for part in self.parts.values())

    @property
    def outage(self) -> SomaError | None:
        """The failure of a database that it has needed, unlike one that it only read ahead in."""
        needed = (self.parts.get(name) for name in (*self.anchors, self.home))
        return next((part.outage for part in (self.own, *needed) if part and part.outage), None)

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
            if plan.admission is not None:  # for the next run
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
        names = placement.sources(table.name, key)
        anchored = names[:1] if lazily else names
        for name in anchored:
            self.anchors[name] = None
        return names

    def _key_of_entries(self, table: ShardedTable, wanted: IndexRange) -> str | None:
        if wanted.intersects_links:  # it also depends on the entries of other values
            return None
        return key_of_entries(wanted, self._databases.shard_fields(table.name))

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

    def route(self, table: ShardedTable, pending: TableWrites) -> dict[str, Changed]:
        """Return the changes that each database makes for the writes to a table."""
        placement, found = self.placement, dict[str, Changed]()
        for key, entry in pending.data.items():
            names = placement.destinations(table.name, key)
            for name in names:
                found.setdefault(name, {})[key] = entry
            if placement.target is not None and not self._has_arrived(table, key, names[0]):
                for name in set(placement.sources(table.name, key)).difference(names):
                    found.setdefault(name, {})[key] = None
        self.anchors.update(dict.fromkeys(found))
        return found

    def _has_arrived(self, table: ShardedTable, key: Key, name: str) -> bool:
        part = self.parts.get(name)
        return part is not None and part.reads.get((table.parts[name], key)) is not None

    def _each[T](
        self, table: ShardedTable, names: Names, read: Callable[[PostgresReader, PostgresTable], T]
    ) -> list[T]:
        """Return a result from each database. What they lack is fetched from all at once."""
        try:
            return gather(partial(read, self.part(name), table.parts[name]) for name in names)
        except NotFetched as absent:
            if self.plan is not None:
                raise
            raise Missing(
                self._fetch_hints, [(names, absent.with_traceback(None))], absent.weight
            ) from None

    async def _fetch_hints(self, items: list[tuple[Names, NotFetched]]) -> None:
        names, missing = in_order(*(one[0] for one in items)), [one[1] for one in items]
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
        return self._lookup(table, key, PostgresReader.get)

    def header(self, table: ShardedNodeTable, key: Key) -> TableEntry | None:
        """See `header_of`."""
        if not isinstance(table, ShardedTable):
            return self.own.header(table, key)
        return self._lookup(table, key, PostgresReader.header)

    def _lookup(self, table: ShardedTable, key: Key, read: Lookup) -> TableEntry | None:
        names = self._sources(table, key, lazily=True)
        if self.plan is None:
            entries = self._each(table, names, lambda part, own: read(part, own, key))
            return next((entry for entry in entries if entry is not None), None)
        for name in names:
            if len(names) > 1:
                self.anchors[name] = None
            if (entry := read(self.part(name), table.parts[name], key)) is not None:
                return entry
        return None

    def lacking(self, rows: Iterable[tuple[ShardedTable, Key]]) -> list[NotFetched]:
        """See `PostgresReader.lacking`. It leaves out the databases that are unavailable."""
        placement, wanted = self.placement, dict[str, list[RowId]]()
        if self.plan is not None:
            for row in rows:
                table, key = row
                is_reference = placement.is_reference(table.name)
                sources = (self.home,) if is_reference else placement.sources(table.name, key)
                for name in sources:
                    if name:
                        wanted.setdefault(name, []).append(in_table(table.parts[name], row))
        names = self._databases.available(list(wanted))
        return [*self.part(name).lacking(wanted[name]) for name in names]

    def preview(self) -> ShardedReader | None:
        """See `PostgresReader.preview`."""
        return None if self.plan is None else _Preview(self)

    def assume_absent(self, table: ShardedNodeTable, where: Key | IndexRange) -> None:
        """See `Transaction.assume_absent`."""
        if isinstance(table, ShardedTable) and self._assumes:
            key = self._key_of_entries(table, where) if isinstance(where, IndexRange) else where
            for name in self._sources(table, key, lazily=True):
                self.part(name).assume_absent(table.parts[name], where)

    def drop_assumptions(self) -> bool:
        """See `PostgresReader.drop_assumptions`."""
        self._assumes = False
        return sum(part.drop_assumptions() for part in self.parts.values()) > 0

    def has(self, table: ShardedNodeTable, key: Key, local: bool = False) -> bool:
        if not isinstance(table, ShardedTable):
            return self.own.has(table, key)
        return any(self._each(table, self._sources(table, key), lambda p, own: p.has(own, key)))

    # --- ranges -----------------------------------------------------------------------------------

    def _record(self, name: str, read: PageRead | CachedRead, last: bytes | None) -> None:
        """Record a read. Changes beyond the `last` row of a merged page are no conflict."""
        self.part(name).record(read if last is None else read.through(last))

    def _range(self, table: ShardedTable, wanted: KeyRange, values: bool) -> list[Any]:
        names = self._sources(table, key_of_range(wanted))
        results = self._each(table, names, lambda part, own: part.key_read(own, wanted, values))
        reads, pages = zip(*results, strict=True)
        rows = dict(chain(*pages)) if values else dict.fromkeys(chain(*pages))
        keys, last = first_of_range(sorted(rows), wanted), None
        if len(names) > 1 and keys and len(keys) == wanted.limit:
            last = reads[0].tables[0].encode_key(keys[0 if wanted.last else -1])
        for name, read in zip(names, reads, strict=True):
            self._record(name, read, last)
        return [(key, rows[key]) for key in keys] if values else keys

    def keys(self, table: ShardedNodeTable, wanted: KeyRange = ALL) -> list[Key]:
        if not isinstance(table, ShardedTable):
            return self.own.keys(table, wanted)
        return self._range(table, wanted, values=False)

    def scan(self, table: ShardedNodeTable, wanted: KeyRange = ALL) -> list[Item]:
        if not isinstance(table, ShardedTable):
            return self.own.scan(table, wanted)
        return self._range(table, wanted, values=True)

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

    def read_index[R](self, table: ShardedNodeTable, question: Question[R]) -> IndexResult[R]:
        if not isinstance(table, ShardedTable):
            return self.own.read_index(table, question)
        wanted, machine = question.range, question.range.machine
        names = self._sources(table, self._key_of_entries(table, wanted))
        if machine is not None and not self._is_beside(machine, table):
            raise IndexUnusable
        of_each: Question[Any] = question
        if isinstance(of_each, FoldOf) and len(names) > 1:
            of_each = FoldOf(wanted)  # a group may span shards, so only its total can be ranked

        def ask(part: PostgresReader, own: PostgresTable) -> tuple[DatabaseIndexReader, R]:
            index = part.index_reader(own, wanted.index)
            if machine is None:
                return index, of_each.ask(index)
            name = next(name for name, one in table.parts.items() if one is own)
            with_states = wanted._replace(machine=machine.parts[name])
            return index, replace(of_each, range=with_states).ask(index)

        indexes, values = zip(*self._each(table, names, ask), strict=True)
        value: Any = question.merged(values)
        last = None
        if len(names) > 1 and isinstance(question, Listing) and len(value) == question.limit:
            last = question.entry_of(value[-1])
        for name, index in zip(names, indexes, strict=True):
            for read in index.reads:
                self._record(name, read, last)
        return IndexResult(value, reduce(or_, [index.flags for index in indexes]))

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


class _Preview(ShardedReader):
    """Has a `PostgresPreview` of each part of the reader `real`."""

    def __init__(self, real: ShardedReader) -> None:
        super().__init__(real._databases, PostgresPreview(real.own), real.plan, real.home)
        self._real = real
        self.placement, self.anchors = real.placement, dict(real.anchors)
        self.parts = {name: PostgresPreview(part) for name, part in real.parts.items()}

    def part(self, name: str) -> PostgresReader:
        if name not in self.parts:
            self._databases.get(name)  # if it is unavailable, `real` must not learn that
            self.parts[name] = PostgresPreview(self._real.part(name))
        return self.parts[name]
