"""Batches the reads and validations of concurrent handlers into round trips (`lanes.py`)."""

from bisect import bisect_left
from collections.abc import Awaitable, Callable, Hashable, Iterable, Sequence
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from typing import Any

import trio

from ....core.backends.tables.row_cache import size_of
from ....core.base import limits
from ....core.errors import SomaError
from ....core.storage.rows import HeaderKey, RowHeader, TableEntry, distinct_rows
from ..batches.batch import Reads
from ..batches.member import Member, Outcome
from ..cached.cache import Cache, observe, version_of
from ..cached.cached_read import CachedRead
from ..cached.range_cache import Applied, CachedIndex, Page, between
from ..cached.ranges import PageRead, RangeRead
from ..cached.write_log import WriteLog
from ..connections.connection import GUARD, DatabaseError, Rows, Statement, byteas, ints, texts
from ..connections.connection_limit import ConnectionLimit, Use, share_of
from ..connections.lanes import ELAPSED, Lanes, Timings, is_timeout
from ..layout.table import RowId

Run = Callable[..., Awaitable[list[Rows]]]
"""`Pool.run` or `Connection.run`."""

_READ = (  # the rows after the first $4 come without values of more than $5 bytes
    "select item, key, version, kind, "
    "case when item <= $4::int or octet_length(value) <= $5::int then value end, written, expires "
    f"from soma.read($1, $2, $3) where {GUARD}"
)
_TIMED_READ = (  # its last row has the microseconds in place of a version
    f"{_READ} union all select 0, null, (1e6 * {ELAPSED})::bigint, null, null, null, null"
)
_VALIDATE = f"select soma.outdated($1, $2, $3, $4, $5), {ELAPSED} where {GUARD}"
_ABSENT = 0, None, 0, "", b"", 0, 0


class Fetch:
    """A request for rows and ranges, which are read from one snapshot before `done` is called.

    The entry of a `HeaderKey` may be a `RowHeader`.
    """

    __slots__ = ("done", "entries", "failure", "ranges", "rows")

    def __init__(
        self, rows: Sequence[RowId], ranges: Sequence[RangeRead], done: Callable[[], None]
    ) -> None:
        self.rows = rows
        self.ranges = ranges
        self.done = done
        self.entries: dict[RowId, TableEntry | None] = {}
        self.failure: SomaError | None = None


class Fetcher:
    """Reads through `run`, and fills `cache` if there is one.

    Without a cache, this reads a snapshot on a single connection, and so has a single lane.
    """

    def __init__(self, run: Run, cache: Cache | None) -> None:
        self._run = run
        self._cache = cache
        self._timings = Timings()
        self._reads = Lanes(self._read, _fail_fetch, _identity)
        self._validations = Lanes(self._validate, _fail_validation)

    def start(self, nursery: trio.Nursery, limit: ConnectionLimit | None = None) -> None:
        """Start the tasks of a node that has a `limit` on its connections, or of a snapshot."""
        if limit is None:
            self._reads.start(nursery, {Use.BRIEF: 1})
            return
        workers = {Use.BRIEF: 1, Use.GROWING: 2, Use.SLOW: share_of(Use.SLOW, limit.most)}
        self._reads.start(nursery, workers, limit)
        self._validations.start(nursery, workers, limit)

    def submit(self, request: Fetch) -> None:
        """Add a request to the next round trip of its lane."""
        subjects = () if self._cache is None else _growing(len(request.rows), request.ranges)
        self._reads.add(request, *self._timings.forecast(subjects))

    def is_slow(self, ranges: Iterable[RangeRead]) -> bool:
        """Return whether some ranges are expected to take the server long."""
        return self._timings.use_for(_growing(0, ranges)) is Use.SLOW

    async def fetch(self, rows: Sequence[RowId], ranges: Sequence[RangeRead] = ()) -> Fetch:
        """Read rows, and fill in ranges. Raises SomaError."""
        done = trio.Event()
        self.submit(request := Fetch(rows, ranges, done.set))
        await done.wait()
        if request.failure is not None:
            raise SomaError(request.failure.message, request.failure.kind)
        return request

    async def _call(
        self, statement: Statement, has_ranges: bool, use: Use, subjects: set[Hashable]
    ) -> Rows:
        seconds = limits.POSTGRES_SCAN_SECONDS if has_ranges else limits.POSTGRES_SECONDS
        if self._cache is None:
            return (await self._run(statement, seconds=seconds))[0]
        began = trio.current_time()
        try:
            return (await self._run(statement, seconds=seconds, use=use))[0]
        except DatabaseError as error:
            elapsed = trio.current_time() - began
            if is_timeout(error):
                self._record(subjects, elapsed)
            if error.rejected or is_timeout(error) or elapsed > limits.POSTGRES_SECONDS / 2:
                raise
        return (await self._run(statement, seconds=seconds, use=use))[0]  # on a new connection

    def _record(self, subjects: set[Hashable], seconds: float) -> None:
        """Note the time of one statement. If it was slow, its reads next run one by one."""
        for subject in subjects:
            self._timings.record(subject, seconds)

    async def _read(self, requests: list[Fetch], use: Use) -> None:
        rows = distinct_rows(*request.rows for request in requests)
        rows.sort(key=_is_header_key)
        queries = list({read.query: None for request in requests for read in request.ranges})
        keys = [table.encode_key(key) for table, key in rows]
        whole = bisect_left(rows, True, key=_is_header_key)
        params = ints([table.id for table, _ in rows]), byteas(keys), texts(queries)
        tick = 0 if self._cache is None else self._cache.tick()
        recording: AbstractContextManager[Applied] = (
            self._cache.ranges.recording() if self._cache else nullcontext([])
        )
        subjects: set[Hashable] = set()
        if use is not Use.BRIEF:
            subjects.update(*(_growing(len(fetch.rows), fetch.ranges) for fetch in requests))
        sql = _TIMED_READ if subjects else _READ
        statement = Statement(sql, (*params, whole, limits.POSTGRES_SMALL_VALUE_BYTES))
        with recording as missed:
            response = await self._call(statement, bool(queries), use, subjects)
        if subjects:
            self._record(subjects, response.pop()[2] / 1e6)
        stored: dict[RowId, tuple[Any, ...]] = {}
        results: dict[str, Rows] = {query: [] for query in queries}
        for result in response:
            if result[0] > 0:
                stored[rows[result[0] - 1]] = result
            else:
                results[queries[-result[0] - 1]].append(result)
        self._deliver(requests, stored, results, tick, missed)

    def _deliver(
        self,
        requests: list[Fetch],
        stored: dict[RowId, tuple[Any, ...]],
        results: dict[str, Rows],
        tick: int,
        missed: Applied,
    ) -> None:
        """Finish requests. Their results may have `missed` changes of the cache."""
        pages: dict[str, PageRead] = {}
        for request in requests:
            try:
                for row in request.rows:
                    request.entries[row] = self._entry(row, stored.get(row), tick)
                for read in request.ranges:
                    found = results[read.query]
                    if self._cache and isinstance(read, PageRead) and _fills(read, found):
                        read.receive(found, partial(self._entry, tick=tick))
                        pages[read.query] = read
                    else:
                        read.receive(found, lambda row, one: row[0].decode(row[1], *one[2:]))
                        self._forget_older(read, tick)
            except SomaError as error:
                request.failure = error
        if self._cache and pages:
            self._cache.ranges.replay(missed, {self._fill(one, tick) for one in pages.values()})
            self._cache.shrink()
        for request in requests:
            request.done()

    def _fill(self, read: PageRead, tick: int) -> CachedIndex:
        """Add a fetched page to the cache."""
        assert self._cache is not None
        index, covered = self._cache.ranges.of(read.tables[0], read.index), read.covered
        for row in [row for row, entry in read.entries.items() if entry is None]:
            self._entry(row, None, tick)
        index.is_usable = (contents := read.contents()) is not None
        if contents is None:
            return index
        (matches, index.markers), page = contents, Page(covered.low, covered.high, tick)
        if covered.form == "count":
            page.count = matches[0][1]
            if old := index.count(covered):
                observe(index, old.count != page.count)
        else:
            page.positions = sorted(position for position, _ in matches)
            if old := next(index.pages(covered), None):
                shared = between(old.positions, page.low, page.high)
                observe(index, shared != between(page.positions, old.low, old.high))
        index.put(page)
        return index

    def _forget_older(self, read: RangeRead, tick: int) -> None:
        """Remove the cached rows that a range has found to be outdated.

        The commit of a run that uses the range's rows would take the cached ones for newer.
        """
        if (cache := self._cache) is None:
            return
        for row, entry in read.entries.items():
            known = cache.rows.get(row)
            if known and known.tick < tick and version_of(known.entry) != version_of(entry):
                cache.forget(row)
                observe(row[0], True)

    def _entry(self, row: RowId, stored: tuple[Any, ...] | None, tick: int) -> Any:
        """Decode a row, unless the cache has this version of it."""
        cache = self._cache
        known = None if cache is None else cache.rows.get(row)
        _, _, version, kind, content, *times = stored or _ABSENT
        same = known if known is not None and version_of(known.entry) == version else None
        if known is not None and known.tick < tick:
            observe(row[0], same is None)
        if cache and same and (content is None or type(same.entry) is not RowHeader):
            cache.confirm(row, tick)
            return same.entry
        entry: TableEntry | None = None
        if content is None:
            entry = RowHeader(times[0], times[1], version)
        elif stored is not None:
            entry = row[0].decode(row[1], version, kind, content, *times)
        if cache is not None:
            cache.put(row, entry, tick, size_of(kind, content or b""))
        return entry

    def validate(self, member: Member) -> Outcome:
        """Check that the reads of a transaction without effects are all still current."""
        subjects = _growing(len(member.reads), member.ranges)
        self._validations.add(member, *self._timings.forecast(subjects))
        return member.outcome

    async def _validate(self, members: list[Member], use: Use) -> None:
        assert self._cache is not None
        reads, no_writes = Reads(), WriteLog(self._cache)
        subjects: set[Hashable] = set()
        for member in members:
            reads.add(member, no_writes)
            subjects |= _growing(len(member.reads), member.ranges)
        statement = Statement(_VALIDATE, reads.arguments())
        ((items, seconds),) = await self._call(statement, bool(reads.ranges), use, subjects)
        self._record(subjects, seconds)
        outdated = reads.outdated(items, self._cache)
        for member in members:
            member.outcome.decide(outdated.conflict_of(member) if items else None)


def _growing(rows: int, ranges: Iterable[RangeRead]) -> set[Hashable]:
    """Return the subjects (`Timings`) of the reads that are not bounded by a small number."""
    subjects: set[Hashable] = set()
    for read in ranges:
        if not isinstance(read, PageRead | CachedRead):
            subjects.add(read.tables)
            continue
        request = read.request
        if isinstance(read, CachedRead) and read.covered.form != "count":
            # Its size is known, and no fetch may ever time it, like the empty range of a `unique`.
            rows += len(read.positions)
        elif request.is_narrowed:  # even a short page may take the server through all rows
            subjects.add((request.table, request.index_id, bool(request.substrings)))
        elif request.form in ("rows", "keys") and request.limit is not None:
            rows += request.limit
        # The database stores the size of a table, but has to count its expired rows.
        elif request.form != "count" or request.index_id or request.table.rules.ttl is not None:
            subjects.add((request.table, request.index_id, request.form))
    if rows >= limits.ROWS_PER_PAGE:
        subjects.add(("rows", rows.bit_length()))
    return subjects


def _identity(request: Fetch) -> Hashable:
    """Return what fetches have in common if one execution of their ranges serves them all."""
    return frozenset(read.query for read in request.ranges) or id(request)


def _fail_fetch(request: Fetch, error: SomaError) -> None:
    request.failure = error
    request.done()


def _fail_validation(member: Member, error: SomaError) -> None:
    member.outcome.decide(SomaError(error.message, error.kind))


def _is_header_key(row: RowId) -> bool:
    return type(row) is HeaderKey


def _fills(read: PageRead, found: Rows) -> bool:
    return read.fills and len(found) <= limits.POSTGRES_CACHED_PAGE_ROWS
