"""Batches the reads and validations of concurrent handlers into single round trips."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from typing import Any, Generic, TypeVar

import trio

from ...core.backends.tables.row_cache import size_of
from ...core.base import limits
from ...core.errors import SomaError
from ...core.storage.rows import HeaderKey, RowHeader, TableEntry, distinct_rows
from .batch import Reads
from .cache import Cache, observe, version_of
from .connection import GUARD, DatabaseError, Rows, Statement, byteas, ints, texts
from .member import Member, Outcome
from .range_cache import Applied, CachedIndex, Page, between
from .ranges import PageRead, RangeRead
from .table import RowId
from .write_log import WriteLog

T = TypeVar("T")
Run = Callable[..., Awaitable[list[Rows]]]
"""`Pool.run` or `Connection.run`."""

_READ = (  # the rows after the first $4 come without values of more than $5 bytes
    "select item, key, version, kind, "
    "case when item <= $4::int or octet_length(value) <= $5::int then value end, written, expires "
    f"from soma.read($1, $2, $3) where {GUARD}"
)
_VALIDATE = f"select soma.outdated($1, $2, $3, $4, $5) where {GUARD}"
_LONGEST_WAIT_SECONDS = 0.05
_ABSENT = 0, None, 0, "", b"", 0, 0


class Batcher(Generic[T]):
    """Passes everything that has been added since the last call to `process`, in `run`.

    A batch waits while more than twice as many items are under way, for at most `patience` seconds
    for each of those. Otherwise a few fast clients would have a round trip for each of their calls.
    """

    def __init__(
        self, process: Callable[[list[T]], Awaitable[None]], patience: float = 0.0
    ) -> None:
        self._process, self._patience = process, patience
        self._waiting: list[T] = []
        self._under_way = 0
        self._workers = trio.lowlevel.ParkingLot()
        self._idlers = trio.lowlevel.ParkingLot()

    def add(self, item: T) -> None:
        self._waiting.append(item)
        if len(self._waiting) in (1, (self._under_way + 1) // 2):
            self._workers.unpark()

    async def wait_idle(self) -> None:
        """Wait until a worker has nothing to do."""
        if not self._workers:
            await self._idlers.park()

    async def run(self) -> None:
        """Work until cancelled. Several tasks may do so."""
        while True:
            while not self._waiting:
                self._idlers.unpark_all()
                await self._workers.park()
            if self._patience and self._is_small():
                await self._wait_for_more()
            if not self._waiting:  # another worker has taken them
                continue
            taken, self._waiting = self._waiting, []
            self._under_way += len(taken)
            try:
                await self._process(taken)
            finally:
                self._under_way -= len(taken)
            # Let the handlers that this has woken add their next reads to those that are waiting.
            await trio.lowlevel.checkpoint()
            await trio.lowlevel.checkpoint()

    def _is_small(self) -> bool:
        return 0 < 2 * len(self._waiting) < self._under_way

    async def _wait_for_more(self) -> None:
        with trio.move_on_after(min(self._patience * self._under_way, _LONGEST_WAIT_SECONDS)):
            while self._is_small():
                await self._workers.park()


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

    Ranges may take long, so with a `cache` they have workers of their own. Without one, this reads
    a snapshot on a single connection.
    """

    def __init__(self, run: Run, cache: Cache | None) -> None:
        self._run = run
        self._cache = cache
        self._points = Batcher(self._read)
        self._ranges = self._points if cache is None else Batcher(self._read)
        self._point_checks, self._range_checks = Batcher(self._validate), Batcher(self._validate)

    def start(self, nursery: trio.Nursery) -> None:
        nursery.start_soon(self._points.run)
        if self._cache is not None:
            for batcher in (self._ranges, self._ranges, self._point_checks, self._range_checks):
                nursery.start_soon(batcher.run)

    def submit(self, request: Fetch) -> None:
        """Add a request to the next batch."""
        (self._ranges if request.ranges else self._points).add(request)

    async def fetch(self, rows: Sequence[RowId], ranges: Sequence[RangeRead] = ()) -> Fetch:
        """Read rows, and fill in ranges. Raises SomaError."""
        done = trio.Event()
        self.submit(request := Fetch(rows, ranges, done.set))
        await done.wait()
        if request.failure is not None:
            raise SomaError(request.failure.message, request.failure.kind)
        return request

    async def wait_idle(self) -> None:
        """Wait until no handler is waiting for a single row."""
        await self._points.wait_idle()

    async def _call(self, sql: str, params: Sequence[Any], has_ranges: bool) -> Rows:
        seconds = limits.POSTGRES_SCAN_SECONDS if has_ranges else limits.POSTGRES_SECONDS
        began = trio.current_time()
        try:
            return (await self._run(Statement(sql, params), seconds=seconds))[0]
        except DatabaseError as error:
            is_quick = trio.current_time() - began < limits.POSTGRES_SECONDS / 2
            if error.rejected or self._cache is None or not is_quick:
                raise
        return (await self._run(Statement(sql, params), seconds=seconds))[0]  # on a new connection

    async def _read(self, requests: list[Fetch]) -> None:
        rows = distinct_rows(row for request in requests for row in request.rows)
        rows.sort(key=_is_header_key)
        queries = list({read.query: None for request in requests for read in request.ranges})
        keys = [table.encode_key(key) for table, key in rows]
        whole = bisect_left(rows, True, key=_is_header_key)
        params = ints([table.id for table, _ in rows]), byteas(keys), texts(queries)
        tick = 0 if self._cache is None else self._cache.tick()
        recording: AbstractContextManager[Applied] = (
            self._cache.ranges.recording() if self._cache else nullcontext([])
        )
        try:
            with recording as missed:
                response = await self._call(
                    _READ, (*params, whole, limits.POSTGRES_SMALL_VALUE_BYTES), bool(queries)
                )
        except SomaError as error:
            for request in requests:
                request.failure = error
                request.done()
            return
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
        (self._range_checks if member.ranges else self._point_checks).add(member)
        return member.outcome

    async def _validate(self, members: list[Member]) -> None:
        assert self._cache is not None
        reads, no_writes = Reads(), WriteLog(self._cache)
        for member in members:
            reads.add(member, no_writes)
        try:
            ((items,),) = await self._call(_VALIDATE, reads.arguments(), bool(reads.ranges))
        except SomaError as error:
            for member in members:
                member.outcome.decide(SomaError(error.message, error.kind))
            return
        outdated = reads.outdated(items, self._cache)
        for member in members:
            member.outcome.decide(outdated.conflict_of(member) if items else None)


def _is_header_key(row: RowId) -> bool:
    return type(row) is HeaderKey


def _fills(read: PageRead, found: Rows) -> bool:
    return read.fills and len(found) <= limits.POSTGRES_CACHED_PAGE_ROWS
