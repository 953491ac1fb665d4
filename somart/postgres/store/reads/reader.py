"""The `Reader` of a node on PostgreSQL. It passes reads of the node's own tables on."""

from collections import deque
from collections.abc import Awaitable, Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from copy import copy
from functools import partial
from itertools import count
from random import randrange
from typing import Any, cast

from trio.lowlevel import checkpoint

from ....core.backends.tables.reader import TableReader
from ....core.backends.tables.table import Table
from ....core.base import limits
from ....core.errors import UNAVAILABLE, SomaError
from ....core.storage.fetching import Missing
from ....core.storage.index_questions import IndexResult, Question
from ....core.storage.index_ranges import IndexRange, IndexUnusable, is_sortable
from ....core.storage.indexes import Index
from ....core.storage.interface import ALL, KeyRange, Mode, NotFetched, RunPlan
from ....core.storage.rows import HeaderKey, Item, Key, RowHeader, TableEntry
from ....core.storage.table_writes import TableWrites
from ....core.txn.transaction import CURRENT, ReadOnlyTransaction
from ..batches.locks import scope_of
from ..batches.row_holds import Holder
from ..cached.cache import Cache, is_enough, observe, version_of
from ..cached.cached_read import CachedRead
from ..cached.range_cache import CachedIndex
from ..cached.ranges import (
    INDEX_READS,
    CountRead,
    IndexRead,
    KeyRead,
    PageRead,
    RangeRead,
    Request,
    VictimRead,
    key_request,
)
from ..cached.write_log import WriteLog
from ..layout.ids import Draw, IdCounter
from ..layout.table import NEW_RECORDS, PostgresTable, RowId
from .fetcher import Fetch, Fetcher
from .index_reader import DatabaseIndexReader

NodeTable = PostgresTable | Table
"""A table in the database, or one of the node's own."""
Ranges = dict[Hashable, RangeRead]

_MISSING: Any = sentinel("_MISSING")
_NEVER = -1
"""A version that no validation accepts."""
_REPEATED_READS = 100
_CONFIRMED_READS = 4
_HOT_RISK_FACTOR = 10
_SHORT_PAGE = 100
_WIDER_PAGES = 32, 256
"""The rows by which a page is extended when pending writes have used up the cached ones."""
_NEIGHBORS, _FETCHES_WITH_NEIGHBORS = 128, 4
"""A writer's first misses also get the next positions, since it loses hot rows by waiting.

A lone miss of a whole range does not, because no other call is about to need them. Nor does one of
a run that has no hot rows to lose. A lookup by value then gets only positions with that value.
"""
_PREVIEWED_ROWS = 100
"""The number of cached rows among which a rehearsal expects a run to share its risk."""
_NEXT_PAGES = 8
"""The factor by which a page grows when it has too few acceptable rows."""


def _weight(read: RangeRead) -> int:
    """Return a range's share of a batch, which bounds the rows of one round trip."""
    if not isinstance(read, PageRead) or read.request.form == "count":
        return 1
    is_short = read.request.limit is not None and read.request.limit <= _SHORT_PAGE
    return 1 if is_short else limits.RANGE_READ_WEIGHT


def _new_read(request: Request, wanted: IndexRange | None) -> PageRead:
    if wanted is None:
        return CountRead(request) if request.form == "count" else KeyRead(request)
    return INDEX_READS.get(request.form, IndexRead)(request, wanted)


def _neighborhood(request: Request) -> Request:
    """Return the request for the positions that follow those which a request lists."""
    near = request._replace(form="keys", limit=_NEIGHBORS)
    if request.limit is None and request.form != "count":
        return near._replace(low=request.high, high=b"\xff", backwards=False)
    return near if near.backwards else near._replace(high=b"\xff")


def _is_usable(wanted: IndexRange, flags: int) -> bool:
    """Return whether a query can use an index with some type flags, whatever it sorts by."""
    unfixed = wanted.index.columns[wanted.fixed :] if flags else ()
    return not flags & wanted.forbidden and all(is_sortable(one, flags) for one in unfixed)


class PostgresReader:
    """Reads through `fetcher`, and records each row in `reads` and each range in `ranges`.

    With a `cache`, it uses what was cached after the tick `since`, and older data as long as the
    chances that it is outdated add up to less than `risk`. With `pending`, it reads the writes that
    this node is still committing, and `depends` on their versions. With a `holder`, it queues for
    the rows that other runs are updating.

    `sources` has what its reads have come from: a fetch, the `cache`, or something `UNCONFIRMED`.
    `plan` is None for hints. `local_commits` is `LocalWrites.applied` at its start. After
    an `outage` the transaction fails, even if the program has caught the error.
    Each fetch includes the rows `guards`. `root` is the reader that the transaction knows.
    """

    UNCONFIRMED = "a pending write, an assumption, a cached range or an earlier run"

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
        self.pending: Callable[[], WriteLog] | None = None
        self.depends: set[int] = set()
        self.holder: Holder | None = None
        self.assumes = False
        self.assumed_rows: list[RowId] = []
        self._likely_absent: set[RowId] = set()
        self.plan: RunPlan | None = None
        self.local_commits = local_commits
        self.outage: SomaError | None = None
        self.reads: dict[RowId, TableEntry | None] = {}
        self.ranges: Ranges = {}
        self.fetched_ranges: Ranges = {}
        self.sources: set[object] = set()
        self.uses: list[RowId] = []
        self.draws: dict[IdCounter, Draw] = {}
        self._fetched: dict[RowId, TableEntry | None] = {}
        self._now = self._buffered = self._listed = 0
        self._pages: deque[RangeRead] = deque()
        self._neighborhoods = _FETCHES_WITH_NEIGHBORS
        self._paged: set[Hashable] = set()

    @property
    def has_reads(self) -> bool:
        return bool(self.reads or self.ranges) or self.local.has_reads

    @property
    def is_queued(self) -> bool:
        """Whether it is validated in the commit queue even without writes."""
        is_reader = self.plan is not None and self.plan.read_only
        return bool(self.depends) or (is_reader and self.pending is not None)

    async def _wait[T](self, response: Awaitable[T]) -> T:
        if self.holder is not None:
            self.holder.hold_updated_rows()
        try:
            return await response
        except SomaError as error:
            if error.kind == UNAVAILABLE:
                self.outage = SomaError(error.message, UNAVAILABLE)
            raise

    def id_after(self, table: PostgresTable, last: int) -> int:
        """See `Store.id_after`."""
        counter, plan = table.ids, self.plan
        assert counter is not None
        if (draw := self.draws.get(counter)) is None:
            draw = self.draws[counter] = Draw()
        # A long run would lose its guess, and a rerun must not lose again.
        may_lose = plan is not None and plan.mode is not Mode.SLICED and not plan.conflicts
        may_guess = self.assumes and may_lose
        if self.holder is not None and self.holder.expects_to_wait:
            may_guess = False
        number = counter.after(draw, last, may_guess)
        if number is None:
            drawn = len(draw.ids)
            raise NotFetched(lambda: self._wait(counter.reserve(draw, drawn)))
        return number

    async def fetch(self, rows: Sequence[RowId], ranges: Sequence[RangeRead] = ()) -> None:
        """Get rows and ranges for later reads. Raises SomaError."""
        repeated = {}
        if is_checked := self._is_unvalidated_handler():
            rows = [*rows, *self._read_rows()]
            repeated = {read.summary(): read.digest() for read in self.ranges.values()}
        cached = self._read_rows() if self._has_few_cached_reads() else []
        fetch = await self._wait(
            self.fetcher.fetch([*rows, *cached, *self.guards], [*ranges, *repeated])
        )
        for read in ranges:
            self.fetched_ranges[read.name] = read
            self._fetched.update(read.entries)
        self.receive(fetch)
        self._restart_without_guesses()
        if cached and self._is_unchanged({}):
            self.sources.discard(self.cache)
        if is_checked and not self._is_unchanged(repeated):
            self.reads, self.ranges, self._pages, self._buffered = {}, {}, deque(), 0
            self._fetched, self.fetched_ranges = fetch.entries, {}
            raise NotFetched(checkpoint)  # from a wait, this restarts the handler

    def _read_rows(self) -> list[RowId]:
        """Return what to fetch in order to repeat its reads of single rows."""
        reads = self.reads.items()
        return [HeaderKey(row) if type(entry) is RowHeader else row for row, entry in reads]

    async def _fetch_items(self, items: list[RowId | RangeRead]) -> None:
        ranges = {item.name: item for item in items if isinstance(item, RangeRead)}
        await self.fetch([row for row in items if isinstance(row, tuple)], [*ranges.values()])

    def receive(self, fetch: Fetch) -> None:
        """Take the rows of a finished fetch."""
        self.sources.add(fetch)
        for row, entry in fetch.entries.items():
            # A header must not replace the value that it belongs to.
            if type(entry) is not RowHeader or version_of(self._fetched.get(row)) != entry.revision:
                self._fetched[row] = entry

    def guard_entries(self) -> list[TableEntry]:
        """Return the guards as the last fetch has found them."""
        return [entry for row in self.guards if (entry := self._fetched.get(row)) is not None]

    def _has_few_cached_reads(self) -> bool:
        """Return whether its first fetch should repeat what it has read, such as a fence.

        If that is unchanged and nothing else follows, it has read one snapshot and needs no
        validation.
        """
        is_first = self.plan is not None and self.plan.read_only and self.sources == {self.cache}
        return is_first and len(self.reads) <= _CONFIRMED_READS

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

    def _is_unchanged(self, repeated: Mapping[RangeRead, bytes]) -> bool:
        return all(
            version_of(self._fetched[row]) == version_of(old) for row, old in self.reads.items()
        ) and all(read.digest() == before for read, before in repeated.items())

    async def prefetch(self, earlier: PostgresReader) -> None:
        """Fetch again what an earlier run has read, unless that is too much. Raises SomaError."""
        # The query of a table with `ttl` contains the time.
        fetched = earlier.fetched_ranges.values()
        ranges = [copy(read) for read in fetched if read.tables[0].rules.ttl is None]
        size = len(earlier.reads) + sum(read.size for read in ranges)
        if (earlier.reads or ranges) and size <= limits.POSTGRES_SNAPSHOT_ROWS:
            await self.fetch(earlier._read_rows(), ranges)
        elif earlier.assumed_rows:
            await self.fetch(earlier.assumed_rows)

    def inherit(self, earlier: PostgresReader) -> None:
        """Reuse the ranges that an earlier run has fetched."""
        self.fetched_ranges, self._now = earlier.fetched_ranges, earlier._now
        for read in self.fetched_ranges.values():
            self._fetched.update(read.entries)
        self.sources.add(self.UNCONFIRMED)

    # --- assumptions ------------------------------------------------------------------------------

    def assume_absent(self, table: NodeTable, where: Key | IndexRange) -> None:
        """See `Transaction.assume_absent`."""
        if self.assumes and isinstance(table, PostgresTable):
            self._likely_absent.add((table, where.low if isinstance(where, IndexRange) else where))

    def _may_assume(self, subject: RowId) -> bool:
        if subject not in self._likely_absent or not self.cache or subject in self.cache.refuted:
            return False
        # After a wrong assumption, a run looks first, unless that costs more than a rerun would.
        if subject[0].doubts and not self.depends and len(self._likely_absent) <= 2:
            subject[0].doubts -= 1
            return False
        self.sources.add(self.UNCONFIRMED)
        return True

    def drop_assumptions(self) -> bool:
        """Stop assuming, and return whether the run has to start over for that."""
        ranges = [n for n, r in self.ranges.items() if isinstance(r, CachedRead) and r.is_assumed]
        rows, self.assumed_rows, self.assumes = self.assumed_rows, [], False
        self._likely_absent.clear()
        for name in ranges:
            del self.ranges[name]
        for row in rows:
            self.reads.pop(row, None)
        has_guessed = self._drop_guesses()
        return bool(rows or ranges or has_guessed)

    def _drop_guesses(self) -> bool:
        """Return the ids that it has guessed, and report whether there were any."""
        guessed = [counter for counter, draw in self.draws.items() if draw.bound is not None]
        for counter in guessed:
            counter.put_back(self.draws.pop(counter))
        return bool(guessed)

    # --- single rows ------------------------------------------------------------------------------

    def get(self, table: NodeTable, key: Key) -> TableEntry | None:
        if not isinstance(table, PostgresTable):
            return self.local.get(table, key)
        return self._lookup((table, key))

    def header(self, table: NodeTable, key: Key) -> TableEntry | None:
        """See `header_of`."""
        if not isinstance(table, PostgresTable):
            return self.local.header(table, key)
        return self._lookup(HeaderKey((table, key)))

    def _lookup(self, row: RowId) -> TableEntry | None:
        entry: TableEntry | None = self.reads.get(row, _MISSING)
        if entry is _MISSING:
            if row[0].ids is not None or (row[0].log and row[1] >= NEW_RECORDS):
                return None
            if self.holder is not None and self.holder.must_wait(row) and not self._has_seen(row):
                held = Missing(self._queue_for, [(row[0], row[1])])
                held.round_trips = 0
                raise held
            entry = self.reads[row[0], row[1]] = self._find(row)
        elif type(entry) is RowHeader and type(row) is not HeaderKey:
            entry = self._with_value(row, entry)
        if entry is not None and entry.expires and entry.expires <= self.local.clock():
            return None
        return entry

    def _has_seen(self, row: RowId) -> bool:
        """Return whether a range has listed a row. Waiting for its holder would outdate that."""
        return any(row[0] in read.tables and row[1] in read.seen for read in self.ranges.values())

    async def _queue_for(self, rows: list[RowId]) -> None:
        """Wait for rows that other runs hold."""
        assert self.holder is not None
        self._restart_without_guesses()
        await self.holder.wait_for_rows(rows)

    def _restart_without_guesses(self) -> None:
        """Restart a run that has guessed ids, if its handler's runs now queue and reserve theirs.

        Its commit would fail, and with it those that follow it in the queue.
        """
        if self.holder is not None and self.holder.expects_to_wait and self._drop_guesses():
            raise NotFetched(checkpoint)

    def _with_value(self, row: RowId, header: RowHeader) -> TableEntry | None:
        """Return a row whose header was read. If it is another version, the run cannot commit."""
        entry = self._find(row)
        is_same = version_of(entry) == header.revision
        self.reads[row] = entry if is_same else RowHeader(header.written, header.expires, _NEVER)
        return entry

    def _find(self, row: RowId) -> TableEntry | None:
        table, cache = row[0], self.cache
        if self.pending is not None and (write := table.pending.get(row[1])) is not None:
            self.sources.add(self.UNCONFIRMED)
            self.depends.add(write.version)
            return write.entry
        fetched: TableEntry | None = self._fetched.get(row, _MISSING)
        if not is_enough(fetched, row):
            fetched = _MISSING
        if cache is not None and (known := cache.rows.get(row)) is not None:
            if known.entry is fetched:
                return fetched
            if is_enough(known.entry, row) and self._trusts(table, known.tick):
                self.sources.add(cache)
                cache.rows.move_to_end(row)
                return known.entry
        elif fetched is _MISSING and self._may_assume(row):
            self.assumed_rows.append(row)
            return None
        if fetched is _MISSING:
            raise Missing(self._fetch_items, [row])
        return fetched

    def _trusts(self, source: PostgresTable | CachedIndex, tick: int) -> bool:
        """Decide whether to use what was cached at a tick.

        A run that has read a pending write takes a greater risk, because waiting is one too.
        """
        if tick > self.since:
            return True
        cost = source.staleness / (_HOT_RISK_FACTOR if self.depends else 1)
        if cost >= self.risk:
            return False
        self.risk -= cost
        observe(source, False)  # the validation corrects this if it is wrong
        return True

    def lacking(self, rows: Iterable[RowId]) -> list[NotFetched]:
        """Return the fetch of those rows for which `get` would wait, without recording a read."""
        if self.plan is None:  # nothing would notice that they are outdated when they are used
            return []
        rows = [row for row in rows if not self._holds(row)]
        if self.cache is not None:
            rows = self.cache.untrusted(rows, self.risk)
        weight = len(rows) * limits.READ_BATCH_ITEMS // limits.READ_AHEAD_ROWS
        return [Missing(self._fetch_items, rows, weight)] if rows else []

    def _holds(self, row: RowId) -> bool:
        if row in self.reads and is_enough(self.reads[row], row):
            return True
        return row in self._fetched and is_enough(self._fetched[row], row)

    def preview(self) -> PostgresReader | None:
        """Return a reader for rehearsals, whose fetches are kept here and whose reads are not."""
        return None if self.plan is None else PostgresPreview(self)  # as in `lacking`

    # --- ranges -----------------------------------------------------------------------------------

    def _time(self) -> int:
        """Return the one time by which all ranges hide expired rows, so that they agree."""
        self._now = self._now or self.local.clock()
        return self._now

    def _range[R: RangeRead](self, name: Hashable, make: Callable[[], R]) -> R:
        found = self.fetched_ranges.get(name)
        if found is None:
            (found := make()).name = name
            raise Missing(self._fetch_items, [found], _weight(found))
        return cast("R", found)

    def _read(self, request: Request, wanted: IndexRange | None = None) -> PageRead | CachedRead:
        """Return a read of a range of keys or of an index, which is not recorded yet."""
        read: PageRead | CachedRead | None = None
        index, fetched = self._cached_index(request, wanted), self._fetched_page(request)
        # Without pending writes a fetched range is as good, and may need no validation.
        if index is not None and index.is_usable and (fetched is None or self.pending is not None):
            read = self._cached(index, request, wanted)
        if (read := read or fetched) is None:
            raise self._missing(request, wanted, index is not None and self._has_room)
        read.scope = scope_of(read.covered, wanted, read.has_pending)
        return read

    @property
    def _has_room(self) -> bool:
        """Whether it has read so little that its ranges are worth caching."""
        return self._listed < limits.POSTGRES_BUFFERED_ROWS

    def _fetched_page(self, request: Request) -> PageRead | None:
        fetched = self.fetched_ranges
        return cast("PageRead | None", fetched.get(request._replace(now=0))) if fetched else None

    def _cached_index(self, request: Request, wanted: IndexRange | None) -> CachedIndex | None:
        """Return where a range is cached, unless writes alone do not determine its result."""
        table, rules = request.table, request.table.rules
        if request.form == "count":
            is_cached = rules.ttl is None and rules.evict is None
        else:
            is_cached = request.form in ("rows", "keys") and request.limit != 0 and not table.log
        if self.cache is None or not is_cached or request.is_narrowed:
            return None
        return self.cache.ranges.of(table, None if wanted is None else wanted.index)

    def _cached(
        self, index: CachedIndex, request: Request, wanted: IndexRange | None
    ) -> CachedRead | None:
        """Return a range from the cache, or None. Raises NotFetched if a wider page would help."""
        assert self.cache is not None
        pending = WriteLog(self.cache) if self.pending is None else self.pending()
        read, is_fetched = CachedRead(index, request), self._fetched_page(request) is not None
        is_new = (index.table, request.low) in self._likely_absent
        if not (self._has_room or is_new):
            return None
        is_found = not index.is_empty and read.evaluate(pending) and self._trusts(index, read.tick)
        if not (is_found or is_fetched) and self._may_assume((index.table, request.low)):
            is_found = (read := CachedRead(index, request, is_assumed=True)).evaluate(pending)
        if wanted is not None and not _is_usable(wanted, read.flags):
            return None  # the marker may be gone by now
        if is_found and self._find_rows(read):
            return read
        if (
            request.limit
            and request.limit <= _SHORT_PAGE
            and any(pending.changes(index).within(request))
        ):
            for extra in _WIDER_PAGES:
                wider = request._replace(limit=request.limit + extra)
                if self._fetched_page(wider) is None:
                    raise self._missing(wider, wanted, fills=True)
        return None

    def _find_rows(self, read: CachedRead) -> bool:
        """Give a read its rows, and return whether all are at hand."""
        read.seen = set(map(read.index.key_of, read.positions))
        if read.request.form != "rows":
            read.size = len(read.seen)
            return True
        try:
            for row in [(table, key) for table in read.tables for key in read.seen]:
                entry = self.reads[row] if row in self.reads else self._find(row)
                read.entries[row] = (
                    self._with_value(row, entry) if type(entry) is RowHeader else entry
                )
        except NotFetched:
            return False
        return all(read.entries[read.tables[0], key] is not None for key in read.seen)

    def _missing(self, request: Request, wanted: IndexRange | None, fills: bool) -> Missing:
        """Return the fetch of a range."""
        requests, reads = [request], list[PageRead]()
        is_whole_count = request.form == "count" and not (wanted and wanted.fixed)
        index = self._cached_index(request, wanted) if fills and self.pending is not None else None
        is_short = request.limit is not None and request.limit < _NEIGHBORS
        is_lookup = wanted is not None and wanted.fixed > 0
        is_contended = bool(self.depends or (self.plan and self.plan.conflicts))
        is_shared = index is not None and index.note_miss(request.low) and is_contended
        expects_more = is_shared or (index is not None and is_short)
        if expects_more and self._neighborhoods and not is_whole_count:
            self._neighborhoods -= 1
            near = _neighborhood(request)
            requests.append(
                near if is_shared or not is_lookup else near._replace(high=request.high)
            )
        for one in requests:
            reads.append(read := _new_read(one, wanted))
            read.name, read.fills = one._replace(now=0), fills
        return Missing(self._fetch_items, reads, _weight(reads[0]))

    def _record_cached(self, read: CachedRead) -> None:
        self.ranges[read.covered, read.count, read.markers, *read.positions] = read
        for row, entry in read.entries.items():
            self.reads.setdefault(row, entry)
        self.sources.add(self.UNCONFIRMED)
        if self.pending is not None:
            self.depends.update(read.dependencies(self.pending()))

    def record[R: RangeRead](self, read: R) -> R:
        """Have a read validated. Of a long scan, only the last pages stay in memory.

        A page that had to be fetched again stays too, so that a repeated operation can finish.
        """
        self._listed += 1 + len(read.seen)
        if isinstance(read, CachedRead):
            self._record_cached(read)
            return read
        is_page = isinstance(read, PageRead) and read.request.limit is not None
        if is_page and read.name not in self._paged:
            self._paged.add(read.name)
            self._pages.append(read)
            self._buffered += read.size
        earlier = self.ranges.setdefault(read.query, read)
        if earlier is not read and earlier.digest() != read.digest():
            self.ranges[read.query, read.digest()] = read
        while self._buffered > limits.POSTGRES_BUFFERED_ROWS and len(self._pages) > 1:
            old = self._pages.popleft()
            self._buffered -= old.size
            self.ranges[old.query] = self.ranges[old.query].summary()
            self.fetched_ranges.pop(old.name, None)
            for row in old.entries.keys() - self.reads.keys():
                self._fetched.pop(row, None)
        return read

    def key_read(
        self, table: PostgresTable, wanted: KeyRange, values: bool
    ) -> tuple[PageRead | CachedRead, list[Any]]:
        """Return a read that is not recorded yet, and its keys or rows in ascending order."""
        read = self._read(key_request(table, wanted, values, self._time()))
        if isinstance(read, KeyRead):
            return read, list(read.rows if values else read.keys)
        keys = sorted(read.seen)
        return read, [(key, read.entries[table, key]) for key in keys] if values else keys

    def _recorded[T](self, read: RangeRead, result: T) -> T:
        self.record(read)
        return result

    def keys(self, table: NodeTable, wanted: KeyRange = ALL) -> list[Key]:
        if not isinstance(table, PostgresTable):
            return self.local.keys(table, wanted)
        return self._recorded(*self.key_read(table, wanted, values=False))

    def scan(self, table: NodeTable, wanted: KeyRange = ALL) -> list[Item]:
        if not isinstance(table, PostgresTable):
            return self.local.scan(table, wanted)
        return self._recorded(*self.key_read(table, wanted, values=True))

    def stream(self, table: NodeTable) -> Iterable[Item]:
        return self.scan(table) if isinstance(table, PostgresTable) else self.local.stream(table)

    def count(self, table: NodeTable, local: bool = False) -> int:
        if not isinstance(table, PostgresTable):
            return self.local.count(table)
        read = self._read(Request("count", table, self._time()))
        assert isinstance(read, CountRead | CachedRead)
        return self.record(read).count

    def has(self, table: NodeTable, key: Key, local: bool = False) -> bool:
        if not isinstance(table, PostgresTable):
            return self.local.has(table, key)
        if table.log and key >= NEW_RECORDS:
            return False
        self.header(table, key)
        entry = self.reads[table, key]
        return entry is not None and not 0 < entry.expires <= self._time()

    def key_version(self, table: NodeTable, local: bool = False) -> Hashable:
        return None if isinstance(table, PostgresTable) else self.local.key_version(table)

    def estimate(self, table: NodeTable) -> int:
        return table.estimate if isinstance(table, PostgresTable) else self.local.estimate(table)

    def index_reader(self, table: PostgresTable, index: Index) -> DatabaseIndexReader:
        """Return a reader of an index whose reads are not recorded yet. Raises IndexUnusable."""
        if not table.has_complete(index):
            if table.awaits(index):
                message = f"an index of '{table.name}' is being built: retry later"
                self.outage = SomaError(message, UNAVAILABLE)
                raise self.outage
            raise IndexUnusable
        return DatabaseIndexReader(table, self._time(), self._read)

    def read_index[R](self, table: NodeTable, question: Question[R]) -> IndexResult[R]:
        if not isinstance(table, PostgresTable):
            return self.local.read_index(table, question)
        index = self.index_reader(table, question.range.index)
        result = index.read(question)
        for read in index.reads:
            self.record(read)
        return result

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
        for counter, draw in self.draws.items():
            counter.put_back(draw)


class PostgresPreview(PostgresReader):
    """Shares what has been fetched with the reader `real`, and changes nothing else of it."""

    def __init__(self, real: PostgresReader) -> None:
        super().__init__(real.fetcher)
        self.local = TableReader(real.local.clock)
        self.plan, self.pending, self.assumes = real.plan, real.pending, real.assumes
        self.cache, self.since, self.risk = real.cache, real.since, real.risk
        self._fetched, self.fetched_ranges = real._fetched, real.fetched_ranges
        self._now, self._listed = real._time(), real._listed
        # Fetches are merged by their source, so this must be the very method.
        self._fetch_items = real._fetch_items  # type: ignore[method-assign]

    def _trusts(self, source: PostgresTable | CachedIndex, tick: int) -> bool:
        """Fetch what `real` may run out of risk for, since that costs no round trip of its own."""
        return tick > self.since or source.staleness * _PREVIEWED_ROWS < self.risk

    def _may_assume(self, subject: RowId) -> bool:
        return not subject[0].doubts and super()._may_assume(subject)

    def record[R: RangeRead](self, read: R) -> R:
        self._listed += 1 + len(read.seen)
        return read
