"""A node's bounded cache of index ranges and counts (design/postgres.md). No I/O.

It holds *positions*: the entries of an index or, for a table's own order, its encoded keys. Their
rows are in the row cache. Whatever is read from here is validated before it takes effect.
"""

from bisect import bisect_left, bisect_right, insort
from collections import OrderedDict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from operator import attrgetter
from time import monotonic
from typing import NamedTuple

from ....core.base import limits
from ....core.storage.indexes import Index, key_of
from ....core.storage.rows import Key, TableEntry
from ..layout.table import PostgresTable
from .ranges import Request

_BUSY_SECONDS = 0.02
"""Misses that are further apart do not repay the fetch of a range's neighbours."""

_PAGE_BYTES, _POSITION_BYTES = 600, 220
_COUNTS_PER_PREFIX = 8
"""A count with a bound such as the current time is never read again, so only the latest stay."""
_LOW, _HIGH = attrgetter("low"), attrgetter("high")


class Change(NamedTuple):
    """The positions of a row before and after some writes, of which the last has `version`."""

    old: Sequence[bytes]
    new: Sequence[bytes]
    version: int = 0
    old_row: TableEntry | None = None
    new_row: TableEntry | None = None


@dataclass(eq=False, slots=True)
class Page:
    """All `positions` from `low` up to `high`, or only their `count`. It was fetched at `tick`."""

    low: bytes
    high: bytes
    tick: int
    positions: list[bytes] = field(default_factory=list)
    count: int | None = None


def between(positions: list[bytes], low: bytes, high: bytes) -> list[bytes]:
    """Return the part of a sorted list from `low` up to but excluding `high`."""
    return positions[bisect_left(positions, low) : bisect_left(positions, high)]


class CachedIndex:
    """The cached parts of an index of a table or, if `index` is None, of its keys.

    * `markers`: the index keys of its markers. It may include some that no longer exist.
    * `is_usable`: its markers are known, and it had no pending rows when it was last read.
    * `by_key`: the cached positions of each row.
    * `staleness`: the moving share of its pages that have turned out to be outdated.
    """

    def __init__(self, cache: RangeCache, table: PostgresTable, index: Index | None) -> None:
        self.table, self.index = table, index
        self.machine = None if index is None else table.indexes[index].machine
        self.key_of = table.decode_key if index is None else key_of
        self.markers: frozenset[bytes] = frozenset()
        self.is_usable = index is None or all(column.declared for column in index.all_columns)
        self.by_key: dict[Key, list[bytes]] = {}
        self.staleness = self._busy_until = 0.0
        self._missed = b""
        self._cache = cache
        self._pages: list[Page] = []
        self._counts: dict[bytes, list[Page]] = {}
        """The counts, by the common prefix of their bounds."""
        self._prefix_lengths: set[int] = set()

    @property
    def is_empty(self) -> bool:
        return not (self._pages or self._counts)

    def note_miss(self, low: bytes) -> bool:
        """Record that a writer has to fetch a range. Return whether another one was just missed."""
        now = monotonic()
        is_busy = now < self._busy_until and low != self._missed
        self._busy_until, self._missed = now + _BUSY_SECONDS, low
        return is_busy

    def pages(self, request: Request) -> Iterator[Page]:
        """Yield the pages of a range in its direction, up to the first gap."""
        numbers = self._overlapping(request.low, request.high)
        low, high = request.low, request.high
        in_order = numbers[::-1] if request.backwards else numbers
        for number in in_order:
            page = self._pages[number]
            if page.high < high if request.backwards else page.low > low:
                return
            self._cache.used.move_to_end(page)
            yield page
            low, high = page.high, page.low

    def count(self, request: Request) -> Page | None:
        """Return the cached count of a range."""
        for page in self._counts.get(_prefix(request), ()):
            if (page.low, page.high) == (request.low, request.high):
                self._cache.used.move_to_end(page)
                return page
        return None

    def _overlapping(self, low: bytes, high: bytes) -> range:
        pages = self._pages
        return range(bisect_right(pages, low, key=_HIGH), bisect_left(pages, high, key=_LOW))

    def put(self, page: Page) -> None:
        """Add a page, in place of what is known about its range."""
        if page.count is not None:
            alike = self._counts.setdefault(prefix := _prefix(page), [])
            replaced = [one for one in alike if (one.low, one.high) == (page.low, page.high)]
            alike.append(page)
            self._prefix_lengths.add(len(prefix))
            self._cache.used[page] = self
            for old in replaced or alike[:-_COUNTS_PER_PREFIX]:
                self.remove(old)
        elif page.low < page.high:
            self._split(page.low)
            self._split(page.high)
            for number in self._overlapping(page.low, page.high)[::-1]:
                self.remove(self._pages[number])
            self._insert(page)
            for position in page.positions:
                self._link(self.key_of(position), position)

    def _insert(self, page: Page) -> None:
        insort(self._pages, page, key=_LOW)
        self._cache.used[page] = self

    def _split(self, at: bytes) -> None:
        for number in self._overlapping(at, at):
            page = self._pages[number]
            cut = bisect_left(page.positions, at)
            self._insert(Page(at, page.high, page.tick, page.positions[cut:]))
            page.high, page.positions = at, page.positions[:cut]

    def _link(self, key: Key, position: bytes) -> None:
        self.by_key.setdefault(key, []).append(position)
        self._cache.position_bytes += _POSITION_BYTES + 2 * len(position)

    def _unlink(self, key: Key, position: bytes) -> None:
        self.by_key[key].remove(position)
        if not self.by_key[key]:
            del self.by_key[key]
        self._cache.position_bytes -= _POSITION_BYTES + 2 * len(position)

    def remove(self, page: Page) -> None:
        del self._cache.used[page]
        if page.count is None:
            del self._pages[bisect_left(self._pages, page.low, key=_LOW)]
            for position in page.positions:
                self._unlink(self.key_of(position), position)
        else:
            self._counts[prefix := _prefix(page)].remove(page)
            if not self._counts[prefix]:
                del self._counts[prefix]

    def forget(self, request: Request) -> bool:
        """Remove what a read has used, and return whether any of it was still cached."""
        pages = [self._pages[number] for number in self._overlapping(request.low, request.high)]
        if request.form == "count":
            pages = list(filter(None, [self.count(request)]))
        for page in pages:
            self.remove(page)
        return bool(pages)

    def move(self, key: Key, positions: Sequence[bytes]) -> None:
        """Replace the positions of a row, as far as they are in pages."""
        for position in list(self.by_key.get(key, ())):
            held = self._pages[bisect_right(self._pages, position, key=_HIGH)].positions
            del held[bisect_left(held, position)]
            self._unlink(key, position)
        for position in positions:
            for number in self._overlapping(position, position + b"\0"):
                insort(held := self._pages[number].positions, position)
                self._link(key, position)
                if len(held) > limits.POSTGRES_CACHED_PAGE_ROWS:
                    self._split(held[len(held) // 2])

    def counts_of(self, positions: Sequence[bytes]) -> list[Page]:
        """Return the counts that include a position, once for each."""
        return [
            page
            for length in self._prefix_lengths
            for position in positions
            if length <= len(position)
            for page in self._counts.get(position[:length], ())
            if page.low <= position < page.high
        ]


def _prefix(bounds: Request | Page) -> bytes:
    """Return the bytes with which both bounds begin."""
    for length, (low, high) in enumerate(zip(bounds.low, bounds.high, strict=False)):
        if low != high:
            return bounds.low[:length]
    return bounds.low[: len(bounds.high)]


Applied = list[tuple[CachedIndex, Mapping[Key, Change]]]


class RangeCache:
    """The most recently `used` pages of all indexes, within `bound` bytes."""

    def __init__(self, bound: int) -> None:
        self._bound = bound
        self.indexes: dict[tuple[PostgresTable, Index | None], CachedIndex] = {}
        self.used: OrderedDict[Page, CachedIndex] = OrderedDict()
        self.position_bytes = 0
        self._recordings: dict[int, Applied] = {}

    @property
    def size(self) -> int:
        return self.position_bytes + _PAGE_BYTES * len(self.used)

    def of(self, table: PostgresTable, index: Index | None) -> CachedIndex:
        if (table, index) not in self.indexes:
            self.indexes[table, index] = CachedIndex(self, table, index)
        return self.indexes[table, index]

    def forget(self, table: PostgresTable) -> None:
        """Remove all pages of a table."""
        for page, index in list(self.used.items()):
            if index.table is table:
                index.remove(page)

    @contextmanager
    def recording(self) -> Iterator[Applied]:
        """Collect the changes during a fetch, which its result may lack."""
        applied: Applied = []
        self._recordings[id(applied)] = applied
        try:
            yield applied
        finally:
            del self._recordings[id(applied)]

    def replay(self, applied: Applied, filled: set[CachedIndex]) -> None:
        """Bring the indexes up to date that a fetch has added pages to."""
        for index, changes in applied:
            if index in filled:
                for key, change in changes.items():
                    index.move(key, change.new)
        self._shrink()

    def apply(self, index: CachedIndex, changes: Mapping[Key, Change], is_own: bool) -> None:
        """Follow a commit. A count may already include that of another node, so it is dropped."""
        for applied in self._recordings.values():
            applied.append((index, changes))
        if not index.is_empty:
            for key, change in changes.items():
                index.move(key, change.new)
                for positions, step in ((change.old, -1), (change.new, 1)):
                    for page in index.counts_of(positions):
                        page.count = (page.count or 0) + step
                        if not is_own and page in self.used:
                            index.remove(page)
        self._shrink()

    def _shrink(self) -> None:
        while self.size > self._bound:
            page, index = next(iter(self.used.items()))
            index.remove(page)
