"""The rows of a table that is too large for the memory: read when they are asked for.

In memory are the rows that were used last, and all that is committed but not stored yet: a read
always sees the last commit.

Transactions that run side by side find out by revisions whether what they have read has changed.
Rows on disk have none. A row that is read gets that of the last write to any key of its bucket:
another one than before if it has changed since, and the same, but for chance, if it has not.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterator, Mapping, Sequence
from operator import attrgetter, itemgetter
from typing import Any, NamedTuple, Protocol
from weakref import WeakSet
from zlib import crc32

from ..base import limits
from ..errors import STORAGE, SomaError
from .cached_row import Kept
from .row_cache import RowCache, Unstored, size_of
from .table import Key, TableEntry, is_reserved_key
from .value_codec import encode

Items = list[tuple[Key, Any]]
"""Keys with their entries, or with None where only keys were asked for."""
Fetch = Callable[[Key | None, int, bool, int], Items]
"""`RowStore.page` or `RowStore.keys`."""

_BUCKETS = 4_096
_UNKNOWN: Any = object()
_FIRST_PAGE = 8
"""Rows that are read before anybody knows how large they are."""

_END: Any = object()
_ALL = 1 << 62


class StoredCounts(NamedTuple):
    """So many visible and reserved rows are stored for certain. Any others have these keys."""

    visible: int
    reserved: int
    others: Sequence[Key]


class RowStore(Protocol):
    """What is stored of one table. `now`: entries whose time is over then are not given. All of it
    raises SomaError when the data are damaged."""

    def more_than(self, number: int) -> bool:
        """Whether there are more rows; does not read all."""

    def count(self, known: StoredCounts | None = None) -> tuple[int, int]:
        """The numbers of visible and of reserved rows. From the first time on they are kept beside
        the rows; that reads all keys, but for those that are `known`."""

    def last(self) -> Key | None:
        """The largest key."""

    def read(self, key: Key) -> Kept | None:
        """One row."""

    def some(self, keys: Sequence[Key]) -> Items:
        """The rows of up to `limits.KEYS_AT_ONCE` keys, in any order."""

    def has(self, key: Key) -> bool:
        """Whether there is a row."""

    def page(self, after: Key | None, most: int, backwards: bool, now: int) -> Items:
        """Rows in the order of their keys."""

    def keys(self, after: Key | None, most: int, backwards: bool, now: int) -> Items:
        """The same with None in place of entries."""

    def over(self, now: int, most: int) -> list[Key]:
        """Keys of entries whose time is over, those first that ended first."""

    def count_expired(self, now: int) -> int:
        """How many there are."""

    def next_expiry(self, now: int) -> int:
        """When the next entry ends after that time, 0 for none."""


class TableSnapshot:
    """The entries of a table as they were when this was made, read while others write."""

    def __init__(self) -> None:
        self.before: dict[Key, TableEntry | None] = {}
        """What has changed since, of what is still to be read."""
        self.passed: Key | None = None

    def note(self, key: Key, entry: TableEntry | None) -> None:
        """An entry is about to change."""
        ahead = self.passed is None or (self.passed is not _END and key > self.passed)
        if ahead:
            self.before.setdefault(key, entry)


class DiskTable:
    """See above. `entries` are those that are in memory already, `size` is what one of them takes;
    all but those of `unflushed_keys` are on disk as they are here. `number` counts visible keys,
    None: as on disk. `revision` is that of the last commit, `name` that of the table."""

    def __init__(
        self,
        rows: RowStore,
        cache: RowCache,
        entries: dict[Key, TableEntry],
        size: int = 0,
        unstored: Unstored | None = None,
        numbers: tuple[int, int] | None = None,
        revision: int = 1,
        name: str = "",
    ) -> None:
        stored = rows.count()
        self._name = name
        self._rows = rows
        self._cache = cache
        self._tickets = dict(unstored or {})
        self._unstored: dict[Key, TableEntry | None] = {
            k: entries.pop(k, None) for k in self._tickets
        }
        self._parts = [OrderedDict[Key, TableEntry]() for _ in range(limits.CACHE_PARTS)]
        """Rows that were used, in each part the last of them at the end."""
        self._clean = [self._parts[bucket % len(self._parts)] for bucket in range(_BUCKETS)]
        """The part for the keys of each bucket."""
        self._former = entries
        """Rows that were here before, and were not used since. They go first: to put all of them in
        order now would take too long."""
        self._leaving = iter(list(entries))
        self._passing: dict[Key, Kept] = {}
        """The last rows that were read together and not kept. A transaction may ask for their
        revisions next."""
        self._passed = 0
        self._size = size
        self._stamps = [revision] * _BUCKETS
        self._missing: Key | None = None
        """The key that was not found last: who looks for it is about to write it."""
        self._moments: WeakSet[TableSnapshot] = WeakSet()
        self.now = 0
        """When the time of entries was looked at last."""
        self._ends = self._earliest_expiry(0)
        """No entry ends before; 0 if none ever does."""
        self.behind = False
        """Whether entries are left whose time is over."""
        self._number, self._reserved = stored if numbers is None else numbers
        """Of visible keys, with those that are left, and of the others."""
        self._closed = False
        self.cached = len(entries) * size
        cache.large[name] = self
        cache.add_size(self.cached)

    def close(self) -> None:
        """Gives its memory back. What is stored may belong to nobody from now on."""
        self._closed = True
        self._cache.subtract_size(self.cached)
        del self._cache.large[self._name]

    # --- single keys -----------------------------------------------------------------------------

    def entry(self, key: Key, held: bool = False) -> TableEntry | None:
        """See `Table.entry`, and `Table.held`."""
        found = self._unstored.get(key, _UNKNOWN) if self._unstored else _UNKNOWN
        if found is _UNKNOWN:
            bucket = _bucket(key)
            clean = self._clean[bucket]
            if (found := clean.get(key)) is not None:
                clean.move_to_end(key)
            elif (found := self._former.pop(key, None)) is not None:
                clean[key] = found
            elif key == self._missing or not (
                found := self._passing.pop(key, None) or self._rows.read(key)
            ):
                self._missing = key
            else:
                found.revision = self._stamps[bucket]
                self._cache_row(clean, key, found)
        if found is not None and 0 < found.expires <= self.now and not held:
            return None
        return found

    def entries(self, keys: Sequence[Key]) -> Items:
        """See `Table.entries`. One statement for many rows takes half as long as one for each."""
        clean, unstored, former = self._clean, self._unstored, self._former
        found: dict[Key, Any] = dict.fromkeys(keys)
        buckets: dict[Key, int] = {}
        for key in keys:
            if key in clean[bucket := _bucket(key)] or key in unstored or key in former:
                found[key] = self.entry(key)
            else:
                buckets[key] = bucket
        lacking = list(buckets)
        for start in range(0, len(lacking), limits.KEYS_AT_ONCE):
            read = self._rows.some(lacking[start : start + limits.KEYS_AT_ONCE])
            if not self._bypasses_cache(read, buckets):
                self._cache_rows(read, buckets)
            found.update(read)
        there = list(filter(itemgetter(1), found.items()))
        return [item for item in there if not _is_expired(item[1], self.now)] if self.now else there

    def has(self, key: Key) -> bool:
        """See `Table.has`."""
        if not self._ends and key in self._clean[_bucket(key)]:
            return True
        if self._ends or key in self._unstored or key in self._former:
            return self.entry(key) is not None
        return key != self._missing and self._rows.has(key)

    def visible(self) -> int:
        """See `Table.visible`."""
        if not self.behind:
            return self._number
        left = self._rows.count_expired(self.now)
        return (
            self._number
            - left
            + sum(
                _is_expired(self._rows.read(key), self.now)
                for key in self._unstored
                if not is_reserved_key(key)
            )
        )

    def total(self) -> int:
        """See `Table.total`."""
        return self._number + self._reserved

    # --- many keys -------------------------------------------------------------------------------

    def keys(self, after: Key | None, most: int | None, backwards: bool) -> list[Key]:
        """See `Table.keys`."""
        return [key for key, _ in self._visible(self._rows.keys, after, most, backwards)]

    def items(self, after: Key | None, most: int | None, backwards: bool) -> Items:
        """See `Table.items`."""
        return self._visible(self._page, after, most, backwards)

    def _page(self, after: Key | None, most: int, backwards: bool, now: int) -> Items:
        """Rows with their revisions, by which a transaction notices that they have changed."""
        page = self._rows.page(after, most, backwards, now)
        for key, kept in page:
            kept.revision = self._stamps[_bucket(key)]
        return page

    def _visible(self, fetch: Fetch, after: Key | None, most: int | None, backwards: bool) -> Items:
        found: Items = []
        if most is not None and most <= 0:
            return found
        size = limits.ROWS_PER_PAGE if most is None else min(most, limits.ROWS_PER_PAGE)
        for page, _ in self._pages(fetch, after, size, backwards):
            if page and _spans_reserved(page[0][0], page[-1][0]):
                page = [item for item in page if not is_reserved_key(item[0])]
            found += page
            if most is not None and len(found) >= most:
                return found[:most]
        return found

    def scan(self) -> Iterator[tuple[Key, TableEntry]]:
        """See `Table.scan`."""
        for page, _ in self._pages(self._rows.page, None, None, False):
            yield from page

    def _pages(
        self, fetch: Fetch, after: Key | None, rows: int | None, backwards: bool
    ) -> Iterator[tuple[Items, Key]]:
        """Rows in order, with what is not stored yet in its place; and up to which key they are
        all, `_END` after the last page. Without a number of `rows` a page has as many as fit."""
        last, size = after, min(_FIRST_PAGE, limits.ROWS_PER_PAGE) if rows is None else rows
        while last is not _END:
            page = fetch(last, size, backwards, self.now)
            end = page[-1][0] if len(page) == size else _END
            if rows is None and page:
                size = _next_page_size(page)
            if self._unstored:
                page = _overlay_page(page, self._unstored, last, end, backwards)
                if self.now:
                    page = [item for item in page if not _is_expired(item[1], self.now)]
            last = end
            yield page, end

    def moment(self) -> Iterator[tuple[Key, TableEntry]]:
        """See `Table.moment`."""
        moment = TableSnapshot()
        self._moments.add(moment)
        return self._snapshot_items(moment)

    def _snapshot_items(self, moment: TableSnapshot) -> Iterator[tuple[Key, TableEntry]]:
        for page, end in self._pages(self._rows.page, None, None, False):
            if self._closed:
                raise SomaError("all rows were replaced while they were read", STORAGE)
            found = _overlay_page(page, moment.before, moment.passed, end, False)
            for key in [key for key in moment.before if end is _END or key <= end]:
                del moment.before[key]
            moment.passed = end
            yield from found

    # --- writing ---------------------------------------------------------------------------------

    def write(self, key: Key, entry: TableEntry | None) -> bool:
        """Puts an entry, or with None takes it away; it is stored later. Gives whether there are
        other keys than before."""
        bucket = _bucket(key)
        clean = self._clean[bucket]
        before = (key in clean and not self._ends) or self.has(key)
        if self._moments:
            for moment in self._moments:
                moment.note(key, self.entry(key) if before else None)
        change, left = (entry is not None) - before, not before and self._has_expired_entry(key)
        if key == self._missing:
            self._missing = None
        if is_reserved_key(key):
            self._reserved += change - left
        else:
            self._number += change - left
        gone = clean.pop(key, None) or self._former.pop(key, None)
        if gone is not None:
            self._shrink(gone)
        self._passing.pop(key, None)
        self._unstored[key] = entry
        self._tickets[key] = 0
        if entry is not None:
            self._stamps[bucket] = entry.revision
            if entry.expires:
                self._ends = min(self._ends or entry.expires, entry.expires)
        return change != 0 or left

    def _has_expired_entry(self, key: Key) -> bool:
        """Of a key that is not seen: whether there is an entry whose time is over."""
        if not self._ends:
            return False
        if key in self._unstored:
            return self._unstored[key] is not None
        return key != self._missing and self._rows.has(key)

    def unflushed_keys(self) -> list[Key]:
        """The keys that are not on disk yet as they are here."""
        return list(self._unstored)

    def queued(self, key: Key, ticket: int) -> None:
        """That commit will write a key."""
        if key in self._tickets:
            self._tickets[key] = ticket

    def stored(self, key: Key, ticket: int, row: tuple[Any, ...] | None) -> None:
        """That commit is on disk now, and with it a row. It may not be the last for the key."""
        if self._tickets.get(key) != ticket:
            return
        del self._tickets[key]
        entry = self._unstored.pop(key)
        if entry is not None and row is not None:
            kept = Kept(entry.value, entry.written, entry.expires, size_of(row[2], row[1]))
            kept.revision = entry.revision
            self._cache_row(self._clean[_bucket(key)], key, kept)

    def take_back(self, revision: int) -> None:
        """All that is not stored is lost; `revision` is one that no commit has had."""
        self._unstored.clear()
        self._tickets.clear()
        self._missing = None
        self._stamps = [revision] * _BUCKETS
        self._number, self._reserved = self._rows.count()
        self._ends = self._earliest_expiry(0)

    # --- the rows in memory ----------------------------------------------------------------------

    def _cache_row(self, clean: OrderedDict[Key, TableEntry], key: Key, entry: Kept) -> None:
        if entry.size <= self._cache.largest:
            clean[key] = entry
            self.cached += entry.size
            self._cache.add_size(entry.size)

    def _bypasses_cache(self, read: Items, buckets: dict[Key, int]) -> bool:
        """Whether rows that come from the disk together are not kept. A full cache takes them only
        now and then: most are not asked for again soon, and would push out those that are."""
        if not self._cache.full:
            return False
        self._passed = (self._passed + 1) % limits.ADMITTED_EVERY
        passing = dict(read)
        if not self._passed or sum(map(attrgetter("size"), passing.values())) > self._cache.largest:
            return False
        for key, kept in read:
            kept.revision = self._stamps[buckets[key]]
        self._passing = passing
        return True

    def _cache_rows(self, read: Items, buckets: dict[Key, int]) -> None:
        """Rows that come from the disk together."""
        clean, stamps, largest, size = self._clean, self._stamps, self._cache.largest, 0
        for key, kept in read:
            bucket = buckets[key]
            kept.revision = stamps[bucket]
            if kept.size <= largest:
                clean[bucket][key] = kept
                size += kept.size
        self.cached += size
        self._cache.add_size(size)

    def evict_cached(self, size: int) -> None:
        """Forgets the rows that have not been used for longest, up to so many bytes of them."""
        for key in self._leaving:
            if (former := self._former.pop(key, None)) is not None:
                self._shrink(former)
                size -= self._size
                if size <= 0:
                    return
        self._former = {}
        clean, gone = max(self._parts, key=len), 0
        while gone < size and clean:
            entry = clean.popitem(last=False)[1]
            gone += entry.size if isinstance(entry, Kept) else self._size
        self.cached -= gone
        self._cache.subtract_size(gone)

    def _shrink(self, entry: TableEntry) -> None:
        size = entry.size if isinstance(entry, Kept) else self._size
        self.cached -= size
        self._cache.subtract_size(size)

    # --- time ------------------------------------------------------------------------------------

    def take_expired(self, now: int, room: int) -> list[Key]:
        """Entries whose time is over are not seen any more. Gives the keys of some, which are to be
        deleted now: of those that are stored no more than `room`."""
        self.now = now
        if not self._ends or now < self._ends:
            return []
        own = self._unstored
        found = [key for key in self._rows.over(now, room + len(own) + 1) if key not in own]
        self.behind = len(found) > room
        if not self.behind:
            self._ends = self._earliest_expiry(now)
        return found[:room] + [key for key, entry in own.items() if _is_expired(entry, now)]

    def overdue(self, now: int) -> list[Key]:
        """See `Table.overdue`: nothing is hidden."""
        if not self._ends or now < self._ends:
            return []
        own = self._unstored
        found = [key for key in self._rows.over(now, _ALL) if key not in own]
        found += [key for key, entry in own.items() if _is_expired(entry, now)]
        if not found:
            self._ends = self._earliest_expiry(now)
        return found

    def _earliest_expiry(self, now: int) -> int:
        own = [entry.expires for entry in self._unstored.values() if entry is not None]
        ends = (self._rows.next_expiry(now), *own)
        return min((end for end in ends if end > now), default=0)


def _bucket(key: Key) -> int:
    """The same in every process, so that a simulation can be repeated."""
    return crc32(str(key).encode("utf-8", "surrogatepass")) % _BUCKETS


def _spans_reserved(one: Key, other: Key) -> bool:
    """Whether reserved keys may lie from one key to another."""
    return one.__class__ is str and min(one, other) < "_`" and max(one, other) >= "__"


def _is_expired(entry: TableEntry | None, now: int) -> bool:
    return entry is not None and 0 < entry.expires <= now


def _overlay_page(
    page: Items,
    others: Mapping[Key, TableEntry | None],
    after: Key | None,
    end: Key,
    backwards: bool,
) -> Items:
    """A page with other entries in place of its own, where there are any between two keys."""
    keys = [key for key in others if _between(key, after, end, backwards)]
    if not keys:
        return page
    found = [item for item in page if item[0] not in others]
    found += [(key, others[key]) for key in keys if others[key] is not None]
    found.sort(key=itemgetter(0), reverse=backwards)
    return found


def _between(key: Key, after: Key | None, end: Key, backwards: bool) -> bool:
    if backwards:
        return (after is None or key < after) and (end is _END or key >= end)
    return (after is None or key > after) and (end is _END or key <= end)


def _next_page_size(page: Items) -> int:
    """How many rows the next page may have, judged by some of this one."""
    some = page[:: 1 + len(page) // _FIRST_PAGE]
    usual = sum(size_of(*encode(entry.value)) for _, entry in some) // len(some)
    return max(1, min(limits.ROWS_PER_PAGE, 8 * len(page), limits.PAGE_BYTES // usual))
