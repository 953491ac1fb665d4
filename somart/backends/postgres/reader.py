"""The `Reader` of a node on PostgreSQL. It passes reads of the node's own tables on."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Awaitable, Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from copy import copy
from functools import partial
from itertools import count, islice
from random import randrange
from typing import Any, TypeVar, cast

from trio.lowlevel import checkpoint

from ...base import limits
from ...errors import UNAVAILABLE, SomaError
from ...model.query import EQUAL, Columns, best_declared_index, index_columns_for, is_state
from ...storage.index_keys import comparable, sortable
from ...storage.interface import ALL, KeyRange, NotFetched, Query, QueryResult, RunPlan
from ...storage.rows import Item, Key, TableEntry
from ...storage.table_writes import TableWrites
from ...txn.transaction import CURRENT, ReadOnlyTransaction
from ..tables.reader import TableReader
from ..tables.table import Table
from .cache import Cache, RowId, observe, version_of
from .fetcher import Fetch, Fetcher
from .ranges import CountRead, IndexRead, KeyRead, RangeRead, ShapeRead, VictimRead
from .table import NEW_RECORDS, PostgresTable

T = TypeVar("T")
R = TypeVar("R", bound=RangeRead)
NodeTable = PostgresTable | Table
"""A table in the database, or one of the node's own."""
Ranges = dict[Hashable, RangeRead]

_MISSING: Any = object()
_REPEATED_READS = 100
_NEXT_PAGES = 8
"""The factor by which a page grows when it has too few acceptable rows."""


class PostgresReader:
    """Reads through `fetcher`, and records each row in `reads` and each range in `ranges`.

    With a `cache`, it uses the rows that were cached after the tick `since`, and older ones as
    long as the chances that they are outdated add up to less than `risk`. If it `speculates`, it
    reads the writes that this node is still committing. `has_missed`: a `get` has had to wait.

    `sources` has what its reads have come from: a fetch, the `cache`, `PENDING` or an `EARLIER`
    run. `plan` is None for hints. `local_commits` is `LocalWrites.applied` at its start. After
    an `outage` the transaction fails, even if the program has caught the error.
    Each fetch includes the rows `guards`. `root` is the reader that the transaction knows.
    """

    PENDING, EARLIER = "pending", "earlier"

    def __init__(
        self, fetcher: Fetcher, local_commits: int = 0, guards: Sequence[RowId] = ()
    ) -> None:
        self.fetcher = fetcher
        self.guards = guards
        self.root: object = None
        self.local: TableReader
        self.cache: Cache | None = None
        self.since = 0
        self.risk = 0.0
        self.speculates = self.has_missed = False
        self.plan: RunPlan | None = None
        self.local_commits = local_commits
        self.outage: SomaError | None = None
        self.reads: dict[RowId, TableEntry | None] = {}
        self.ranges: Ranges = {}
        self.fetched_ranges: Ranges = {}
        self.sources: set[object] = set()
        self.uses: list[RowId] = []
        self.ids: dict[PostgresTable, list[int]] = {}
        self._fetched: dict[RowId, TableEntry | None] = {}
        self._listed: dict[PostgresTable, tuple[Sequence[Key], int]] = {}
        """Each table's last listed keys, and how many of their rows the next miss fetches."""
        self._now = 0

    @property
    def has_reads(self) -> bool:
        return bool(self.reads or self.ranges) or self.local.has_reads

    async def _wait(self, response: Awaitable[T]) -> T:
        try:
            return await response
        except SomaError as error:
            if error.kind == UNAVAILABLE:
                self.outage = SomaError(error.message, UNAVAILABLE)
            raise

    def id_after(self, table: PostgresTable, last: int) -> int:
        """See `Store.id_after`."""
        ids = table.ids
        assert ids is not None
        found = ids.after(self.ids.setdefault(table, []), last)
        if found is None:
            raise NotFetched(lambda: self._wait(ids.reserve()))
        return found

    async def fetch(self, rows: Sequence[RowId], ranges: Ranges | None = None) -> None:
        """Get rows and ranges for later reads. Raises SomaError."""
        ranges = ranges or {}
        if is_checked := self._is_unvalidated_handler():
            rows = [*rows, *self.reads]
            ranges = {name: copy(read) for name, read in self.ranges.items()} | ranges
        found = await self._wait(self.fetcher.fetch([*rows, *self.guards], [*ranges.values()]))
        self.receive(found)
        self.fetched_ranges.update(ranges)
        if is_checked and not self._is_unchanged():
            self.reads, self.ranges = {}, {}
            self._fetched, self.fetched_ranges = found.entries, {}
            raise NotFetched(checkpoint)  # from a wait, this restarts the handler

    def receive(self, found: Fetch) -> None:
        """Take the rows of a finished fetch."""
        self.sources.add(found)
        self._fetched.update(found.entries)

    def guard_entries(self) -> list[TableEntry]:
        """Return the guards as the last fetch has found them."""
        return [entry for row in self.guards if (entry := self._fetched.get(row)) is not None]

    def _is_unvalidated_handler(self) -> bool:
        """Return whether this serves an `[outside]` handler that can still be restarted.

        Nothing validates its reads later, so each fetch repeats them in the same snapshot.
        """
        if self.plan is not None or len(self.reads) + len(self.ranges) > _REPEATED_READS:
            return False
        running = CURRENT.get(None)
        if type(running) is not ReadOnlyTransaction or running.final:
            return False
        return getattr(running.base, "raw", running.base) is (self.root or self)

    def _is_unchanged(self) -> bool:
        rows, ranges = self._fetched, self.fetched_ranges
        return all(
            version_of(rows[row]) == version_of(old) for row, old in self.reads.items()
        ) and all(ranges[name].found == old.found for name, old in self.ranges.items())

    async def prefetch(self, earlier: PostgresReader) -> None:
        """Fetch again what an earlier run has read, unless that is too much. Raises SomaError."""
        ranges = {
            name: copy(read)
            for name, read in earlier.fetched_ranges.items()
            if read.tables[0].rules.ttl is None  # its SQL contains the time
        }
        size = len(earlier.reads) + sum(len(read.found) for read in ranges.values())
        if (earlier.reads or ranges) and size <= limits.POSTGRES_SNAPSHOT_ROWS:
            await self.fetch(list(earlier.reads), ranges)

    def inherit(self, earlier: PostgresReader) -> None:
        """Reuse the ranges that an earlier run has fetched."""
        self.fetched_ranges, self._now = earlier.fetched_ranges, earlier._now
        self.sources.add(self.EARLIER)

    # --- single rows ------------------------------------------------------------------------------

    def get(self, table: NodeTable, key: Key) -> TableEntry | None:
        if not isinstance(table, PostgresTable):
            return self.local.get(table, key)
        row = table, key
        entry: TableEntry | None = self.reads.get(row, _MISSING)
        if entry is _MISSING:
            if table.ids is not None:
                return None
            entry = self.reads[row] = self._find(row)
        if entry is not None and entry.expires and entry.expires <= self.local.clock():
            return None
        return entry

    def _find(self, row: RowId) -> TableEntry | None:
        table, cache = row[0], self.cache
        if self.speculates and (write := table.pending.get(row[1])) is not None:
            self.sources.add(self.PENDING)
            return write.entry
        fetched: TableEntry | None = self._fetched.get(row, _MISSING)
        if cache is not None and (known := cache.rows.get(row)) is not None:
            if known.entry is fetched:
                return fetched
            if known.tick > self.since or table.staleness < self.risk:
                self.sources.add(cache)
                cache.rows.move_to_end(row)
                if known.tick < self.since:
                    self.risk -= table.staleness
                    observe(table, False)  # the validation corrects this if it is wrong
                return known.entry
        if fetched is _MISSING:
            self.has_missed = True
            raise NotFetched(partial(self.fetch, self._with_next_listed(row)))
        return fetched

    def _with_next_listed(self, row: RowId) -> list[RowId]:
        """Return a row, and if its key has been listed the next ones: more with each miss."""
        table, key = row
        keys, size = self._listed.get(table, ((), 0))
        start = bisect_left(keys, key)
        if self.plan is None or key not in keys[start : start + 1]:  # hints are not validated
            return [row]
        self._listed[table] = keys, min(size * _NEXT_PAGES, limits.POSTGRES_READ_AHEAD_ROWS)
        return [(table, one) for one in keys[start : start + size]]

    # --- ranges -----------------------------------------------------------------------------------

    def _time(self) -> int:
        """Return the one time by which all ranges hide expired rows, so that they agree."""
        self._now = self._now or self.local.clock()
        return self._now

    def _range(
        self, name: Hashable, make: Callable[[], R], shapes: PostgresTable | None = None
    ) -> R:
        """Return a fetched range. `shapes` is a table whose shapes are to be fetched with it."""
        found = self.fetched_ranges.get(name)
        if found is None:
            wanted: Ranges = {name: make()}
            if shapes is not None:
                wanted["shapes", name] = ShapeRead(shapes)
            raise NotFetched(partial(self.fetch, (), wanted))
        return cast("R", found)

    def _recorded(self, name: Hashable, make: Callable[[], R]) -> R:
        found = self.ranges[name] = self._range(name, make)
        return found

    def _keys(self, table: PostgresTable, wanted: KeyRange, values: bool) -> KeyRead:
        make = partial(KeyRead, table, wanted, values, self._time())
        return self._recorded((table, wanted, values), make)

    def keys(self, table: NodeTable, wanted: KeyRange = ALL) -> list[Key]:
        if not isinstance(table, PostgresTable):
            return self.local.keys(table, wanted)
        keys = self._keys(table, wanted, values=False).keys
        self._listed[table] = keys, self._listed.get(table, ((), 1))[1]
        return list(keys)

    def scan(self, table: NodeTable, wanted: KeyRange = ALL) -> list[Item]:
        if not isinstance(table, PostgresTable):
            return self.local.scan(table, wanted)
        return list(self._keys(table, wanted, values=True).rows)

    def stream(self, table: NodeTable) -> Iterable[Item]:
        return self.scan(table) if isinstance(table, PostgresTable) else self.local.stream(table)

    def count(self, table: NodeTable, local: bool = False) -> int:
        if not isinstance(table, PostgresTable):
            return self.local.count(table)
        return self._recorded((table, "count"), partial(CountRead, table, self._time())).count

    def has(self, table: NodeTable, key: Key, local: bool = False) -> bool:
        if not isinstance(table, PostgresTable):
            return self.local.has(table, key)
        if table.log and key >= NEW_RECORDS:
            return False
        self.get(table, key)
        entry = self.reads[table, key]
        return entry is not None and not 0 < entry.expires <= self._time()

    def key_version(self, table: NodeTable, local: bool = False) -> Hashable:
        return None if isinstance(table, PostgresTable) else self.local.key_version(table)

    def estimate(self, table: NodeTable) -> int:
        return table.estimate if isinstance(table, PostgresTable) else self.local.estimate(table)

    def tally(self, table: NodeTable, column: str) -> list[tuple[str, int]] | None:
        return None if isinstance(table, PostgresTable) else self.local.tally(table, column)

    # --- queries ----------------------------------------------------------------------------------

    def query(self, table: NodeTable, query: Query) -> QueryResult | None:
        has_states = any(is_state(condition.column) for condition in query.conditions)
        if has_states and (query.machine is None or query.machine.remote != table.remote):
            return None
        if not isinstance(table, PostgresTable):
            return self.local.query(table, query)
        try:
            columns = _index_for(table, query)
        except SomaError as error:
            self.outage = error
            raise
        if columns is None:
            return None
        limit = query.limit
        if limit is not None:  # bounds are inclusive, so the first row often fails a comparison
            limit += any(op != EQUAL for _, op, _ in query.conditions)
        while True:
            name = table, repr(query.conditions), query.order, query.descending, limit
            make = partial(IndexRead, table, query, columns, limit, self._time())
            read = self._range(name, make, shapes=table)
            shapes = cast("ShapeRead", self.fetched_ranges["shapes", name])
            if (sorts := _order_flags(shapes, query)) is None:
                return None
            rows = list(islice(self._accepted(read, query), query.limit))
            if read.is_exhausted or len(rows) == query.limit:
                self.ranges[name] = read
                self.ranges.setdefault(("shapes", tuple(shapes.found)), shapes)
                return QueryResult(rows, sorts)
            limit = _NEXT_PAGES * len(read.rows)

    def _accepted(self, read: IndexRead, query: Query) -> Iterator[Item]:
        if len(read.tables) > 1:  # the caller is going to test the states again, one by one
            states = [(read.tables[1], key) for key, _ in read.rows]
            if missing := [row for row in states if row not in self._fetched]:
                raise NotFetched(partial(self.fetch, missing))
        return (row for row in read.rows if query.accept is None or query.accept(*row))

    # --- eviction ---------------------------------------------------------------------------------

    def touch(self, table: NodeTable, key: Key) -> None:
        if not isinstance(table, PostgresTable):
            self.local.touch(table, key)
        elif table.rules.evict in ("lru", "lfu"):
            self.uses.append((table, key))

    def victims(self, table: NodeTable) -> Iterator[Key]:
        if not isinstance(table, PostgresTable):
            return self.local.victims(table)
        return self._random_victims(table) if table.rules.evict == "random" else self._ranked(table)

    def _page(self, table: PostgresTable, skip: int, size: int) -> list[tuple[Key, int]]:
        """Return keys in the stored eviction order, with their numbers of uses."""
        read = self._range((table, "victims", skip, size), partial(VictimRead, table, skip, size))
        return [(table.decode_key(key), uses) for key, uses in read.found]

    def _random_victims(self, table: PostgresTable) -> Iterator[Key]:
        name = table, "random victim"
        read = self._range(name, lambda: VictimRead(table, randrange(self.count(table) or 1), 1))
        yield from (table.decode_key(key) for key, _ in read.found)
        yield from self._ranked(table)

    def _ranked(self, table: PostgresTable) -> Iterator[Key]:
        """Yield keys in the eviction order, as changed by this transaction's uses so far."""
        taken: set[Key] = set()
        for size in (_NEXT_PAGES**n for n in count(1)):
            page = self._page(table, 0, size)
            while left := [(n, *row) for n, row in enumerate(page) if row[0] not in taken]:
                used = [key for of, key in self.uses if of is table]
                if table.rules.evict == "lfu":
                    rank, key = min(((uses + used.count(key), n), key) for n, key, uses in left)
                else:
                    moved = {key: size + n for n, key in enumerate(used)}
                    rank, key = min(((0, moved.get(key, n)), key) for n, key, _ in left)
                if len(page) == size and rank > (page[-1][1], size - 1):
                    break  # a row of the next page may come first
                taken.add(key)
                yield key
            if len(page) < size:
                return

    # --- the end of a transaction -----------------------------------------------------------------

    def tolerate(self, writes: Mapping[NodeTable, TableWrites]) -> Callable[[], None]:
        """See `Reader.tolerate`. The commit has given each entry its version when this is done."""
        refresh = self.local.tolerate(
            {t: one for t, one in writes.items() if not isinstance(t, PostgresTable)}
        )
        rows = [
            (t, key)
            for t, one in writes.items()
            if isinstance(t, PostgresTable)
            for key in one.data
        ]

        def refresh_all() -> None:
            refresh()
            for table, key in rows:
                if (table, key) in self.reads and key in table.pending:
                    self.reads[table, key] = table.pending[key].entry

        return refresh_all

    def abort(self) -> None:
        self.uses = []
        self.put_back_ids()
        self.local.abort()

    def put_back_ids(self) -> None:
        """Return the ids that it has drawn, which no commit uses."""
        for table, drawn in self.ids.items():
            assert table.ids is not None
            table.ids.put_back(drawn)


def _index_for(table: PostgresTable, query: Query) -> Columns | None:
    """Return the columns of the complete index that serves a query, if there is one.

    Raises SomaError if the index is incomplete and a scan could exhaust the node's memory.
    """
    if is_state(query.order) or not all(comparable(0, *one[1:]) for one in query.conditions):
        return None
    if any(is_state(column) and op != EQUAL for column, op, _ in query.conditions):
        return None
    requested = [(column, op) for column, op, _ in query.conditions]
    if query.order:
        columns = index_columns_for(requested, query.order)
    else:
        columns = best_declared_index(requested, table.declared)
    if table.layout.position(columns) is not None:
        return columns
    if columns in table.layout.indexes and table.estimate > limits.POSTGRES_UNINDEXED_ROWS:
        raise SomaError(f"an index of '{table.name}' is being built: retry later", UNAVAILABLE)
    return None


def _order_flags(read: ShapeRead, query: Query) -> int | None:
    """Return the type flags of a query's order column, or None if an index would be wrong."""
    shapes, layout = read.shapes, read.layout
    if shapes is None:
        return None
    known = layout.complete_columns
    for column, op, value in query.conditions:
        if column in known and not comparable(layout.sorts(shapes, column), op, value):
            return None
    sorts = layout.sorts(shapes, query.order) if query.order else 0
    return sorts if sortable(sorts) else None
