"""Ranges that are read from the cache with pending writes on top, and their validation. No I/O.

A batch undoes its earlier writes in such a result, and the database compares what remains with the
stored range. Neither step trusts the cache. The rows of a range are validated as single reads.
"""

from collections.abc import Callable, Iterable, Iterator
from copy import copy
from functools import lru_cache, reduce
from heapq import merge
from itertools import islice
from operator import or_

from ....core.base import limits
from ....core.storage.index_questions import IndexRow
from ..layout.table import RowId
from .range_cache import CachedIndex, Page, between
from .ranges import RangeRead, Request, digest_of
from .write_log import IndexChanges, WriteLog

_LISTED_COUNT = 100


class CachedRead(RangeRead):
    """The `positions` of a range in its direction, or their `count`.

    `covered` is the request without what follows a full page. `tick` is that of the oldest page
    that was used. If it `is_assumed`, the stored range was not read, but taken to be empty.
    """

    is_usable = True

    def __init__(self, index: CachedIndex, request: Request, is_assumed: bool = False) -> None:
        super().__init__((index.table, index.machine) if index.machine else (index.table,), "")
        self.index = index
        self.request = self.covered = request
        self.is_assumed = is_assumed
        self.positions: list[bytes] = []
        self.count = self.tick = 0
        self.markers = index.markers

    @property
    def flags(self) -> int:
        return reduce(or_, [int.from_bytes(marker[1:]) for marker in self.markers], 0)

    @property
    def rows(self) -> list[IndexRow]:
        """The positions with their rows, once its reader has filled in `entries`."""
        table, key_of, rows = self.index.table, self.index.key_of, self.entries
        return [(position, rows.get((table, key_of(position)))) for position in self.positions]

    def evaluate(self, pending: WriteLog) -> bool:
        """Fill in the result, and return whether the cache has all of it."""
        request, changes = self.request, pending.changes(self.index)
        self.markers |= changes.markers
        if request.form != "count":
            return self._list(request, pending, changes, limits.POSTGRES_CACHED_PAGE_ROWS)
        # A list takes narrower locks than a count, and does not depend on what writes replace.
        as_list = request._replace(form="keys")
        if request.index_id and self._list(as_list, pending, changes, _LISTED_COUNT):
            self.count = len(self.positions)
            return True
        self.covered, self.positions = request, []
        if page := self.index.count(request):
            old, new = changes.within(request)
            self.tick, self.count = page.tick, (page.count or 0) + len(new) - len(old)
        return page is not None

    def _list(self, request: Request, pending: WriteLog, changes: IndexChanges, most: int) -> bool:
        """Find the positions, and return whether they are all cached and at `most` so many."""
        self.covered, new = request, changes.within(request)[1]
        if self.is_assumed or request.low >= request.high:
            self._take(new[::-1] if request.backwards else new, len(new))
            return True
        pages: list[Page] = []
        stored = self._stored(pending, changes, pages.append)
        found = merge(stored, new[::-1] if request.backwards else new, reverse=request.backwards)
        self._take(found, most + 1)
        if not pages or len(self.positions) > most:
            return False
        self.tick = min(page.tick for page in pages)
        if request.backwards:
            return pages[-1].low <= self.covered.low
        return pages[-1].high >= self.covered.high

    def _take(self, found: Iterable[bytes], most: int) -> None:
        self.positions = list(islice(found, min(self.covered.limit or most, most)))
        if len(self.positions) == self.covered.limit:
            self.covered = self.covered.through(self.positions[-1])

    def _stored(
        self, pending: WriteLog, changes: IndexChanges, use: Callable[[Page], None]
    ) -> Iterator[bytes]:
        """Yield the cached positions that the pending writes leave in place."""
        request, index, rows = self.request, self.index, pending.cache.rows
        for page in index.pages(request):
            use(page)
            positions = between(page.positions, request.low, request.high)
            in_order = positions[::-1] if request.backwards else positions
            for position in in_order:
                key = index.key_of(position)
                known = None if index.table.rules.ttl is None else rows.get((index.table, key))
                if known is not None and request.hides(known.entry):
                    index.move(key, ())
                elif key not in changes.by_key:
                    yield position

    def through(self, last: bytes) -> CachedRead:
        """See `PageRead.through`."""
        cut = copy(self)
        cut.covered = self.covered.through(last)
        cut.positions = list(filter(cut.covered.has, self.positions))
        cut.seen = set(map(self.index.key_of, cut.positions))
        cut.entries = {row: one for row, one in self.entries.items() if row[1] in cut.seen}
        return cut

    def dependencies(self, pending: WriteLog) -> list[int]:
        """Return the versions of the pending writes that the result reflects."""
        changes = pending.changes(self.index)
        old, new = changes.within(self.covered)
        return [changes.by_key[self.index.key_of(one)].version for one in old + new]

    def is_current(self, pending: WriteLog) -> bool:
        """Return whether the result still holds, as far as the node knows."""
        if self.index.is_empty:
            return self.agrees_with(pending)
        again = CachedRead(self.index, self.covered._replace(limit=None))
        if not again.evaluate(pending):
            return self.agrees_with(pending)
        if self.covered.form == "count":
            return again.count == self.count
        return again.positions == self.positions

    def agrees_with(self, earlier: WriteLog) -> bool:
        """Return whether the result has the rows that a log moves exactly where it puts them."""
        changes = earlier.changes(self.index)
        if not changes.markers <= self.markers:
            return False
        if self.covered.form == "count" or not changes.by_key:
            return True
        expected = changes.unmoved(self.positions) + changes.within(self.covered)[1]
        return sorted(expected) == sorted(self.positions)

    def checks(self, earlier: WriteLog) -> Iterator[tuple[str, bytes]]:
        """Yield the queries and digests that prove the result, if it `agrees_with` the log."""
        request, changes = self.covered, earlier.changes(self.index)
        old, new = changes.within(request)
        if request.index_id:
            yield _marker_check(request.index_id, self.markers)
        if request.form == "count":
            request = request._replace(form="size" if request.index_id else "count")
            yield str(request), digest_of([(b"", self.count - len(new) + len(old))])
        else:
            stored = sorted(changes.unmoved(self.positions) + old)
            form = "entries" if request.index_id else "keys"
            bounds = request.low, request.high, len(stored) + 1, False
            request = Request(form, request.table, request.now, *bounds, request.index_id)
            yield str(request), digest_of([(position, 0) for position in stored])

    def guesses(self, earlier: WriteLog) -> Iterable[tuple[RowId, int]]:
        """Return the versions of the rows on which `agrees_with` and `checks` rely."""
        changes = earlier.changes(self.index)
        old = changes.old_guesses if self.covered.form == "count" else {}
        return [*old.items(), *changes.new_guesses.items()]


@lru_cache
def _marker_check(index_id: bytes, markers: frozenset[bytes]) -> tuple[str, bytes]:
    """Return a `soma.range` with only an index, and the second argument of `soma.has_only`."""
    known = "".join([f"<{marker.hex()}>" for marker in sorted(markers)])
    return rf"(markers,,,,,,,\\x{index_id.hex()},)", known.encode()
