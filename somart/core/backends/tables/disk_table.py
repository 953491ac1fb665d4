"""A table that is too large for memory, whose rows are read from disk on demand.

Memory holds recently used rows and all committed rows that are not yet stored, so a read always
sees the latest commit.

Concurrent transactions use revisions to detect changes to what they have read, but rows on disk
have none. A row that is read gets the revision of the last write to any key in its bucket. That
revision always differs if the row has changed, and is otherwise the same except for bucket
collisions.
"""

from collections import OrderedDict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from itertools import compress
from operator import attrgetter, itemgetter
from typing import Any, NamedTuple, Protocol
from weakref import WeakSet
from zlib import crc32

from ...base import limits
from ...errors import STORAGE, SomaError
from ...storage.rows import Key, RowHeader, TableEntry, is_reserved_key
from ...storage.value_codec import encode
from .cached_row import CachedRow
from .row_cache import RowCache, Unstored, size_of

Items = list[tuple[Key, Any]]
"""Pairs of key and entry. The entry is None if only keys were requested."""
Fetch = Callable[[Key | None, int, bool, int], Items]
"""`RowStore.page` or `RowStore.keys`."""

_BUCKETS = 4_096
_UNKNOWN: Any = sentinel("_UNKNOWN")
_FIRST_PAGE = 8
"""The number of rows in the first page, before their size is known."""

_END: Any = sentinel("_END")
_ALL = 1 << 62


class StoredCounts(NamedTuple):
    """The numbers of visible and reserved rows known to be stored. Any further rows have keys in
    `others`.
    """

    visible: int
    reserved: int
    others: Sequence[Key]


class RowStore(Protocol):
    """The stored rows of one table.

    Methods with a `now` parameter treat entries as expired as of that time; `page` and `keys` omit
    them. All methods raise SomaError if the data is corrupt.
    """

    def more_than(self, number: int) -> bool:
        """Return whether there are more than `number` rows, without reading them all."""

    def count(self, known: StoredCounts | None = None) -> tuple[int, int]:
        """Return the numbers of visible and reserved rows.

        The first call reads all keys except those covered by `known`. From then on the counts are
        stored with the rows.
        """

    def last(self) -> Key | None:
        """Return the largest key."""

    def read(self, key: Key) -> CachedRow | None:
        """Return the row for `key`, or None."""

    def some(self, keys: Sequence[Key]) -> Items:
        """Return the rows for up to `limits.KEYS_AT_ONCE` keys, in any order."""

    def count_of(self, keys: Sequence[Key]) -> int:
        """Return how many of up to `limits.ROWS_PER_PAGE` distinct keys have a row."""

    def has(self, key: Key, now: int = 0) -> bool:
        """Return whether `key` has a row that has not expired."""

    def page(self, after: Key | None, most: int, backwards: bool, now: int) -> Items:
        """Return up to `most` rows after the key `after`, in key order."""

    def keys(self, after: Key | None, most: int, backwards: bool, now: int) -> Items:
        """Return the keys that `page` would, with None in place of each entry."""

    def over(self, now: int, most: int) -> list[Key]:
        """Return the keys of up to `most` expired entries, earliest expiry first."""

    def count_expired(self, now: int, without: Collection[Key]) -> int:
        """Return the number of expired entries, except those of some keys."""

    def next_expiry(self, now: int) -> int:
        """Return the first expiry time after `now`, or 0 if there is none."""


class TableSnapshot:
    """A point-in-time view of a table's entries, unaffected by later writes."""

    def __init__(self) -> None:
        self.before: dict[Key, TableEntry | None] = {}
        """The old entries of keys that have changed but have not been read yet."""
        self.passed: Key | None = None

    def note(self, key: Key, entry: TableEntry | None) -> None:
        """Save the old entry of a key that is about to change."""
        ahead = self.passed is None or (self.passed is not _END and key > self.passed)
        if ahead:
            self.before.setdefault(key, entry)


class DiskTable:
    """A disk-backed table with a row cache and a buffer of unflushed writes.

    `entries` are the rows already in memory, each taking `size` bytes. All of them match the disk
    except those in `unstored`. `numbers` are the visible and reserved key counts, or None to use
    the stored ones. `revision` is that of the last commit.
    """

    def __init__(
        self,
        rows: RowStore,
        cache: RowCache[Any, DiskTable],
        entries: dict[Key, TableEntry],
        size: int = 0,
        unstored: Unstored | None = None,
        numbers: tuple[int, int] | None = None,
        revision: int = 1,
        name: str = "",
        share: int | None = None,
    ) -> None:
        stored = rows.count()
        self.share = cache.bound if share is None else share
        self._name = name
        self._rows = rows
        self._cache = cache
        self._tickets = dict(unstored or {})
        self._unstored: dict[Key, TableEntry | None] = {
            k: entries.pop(k, None) for k in self._tickets
        }
        self._parts = [OrderedDict[Key, TableEntry]() for _ in range(limits.CACHE_PARTS)]
        """The partitions of the LRU cache, each with its most recently used row last."""
        self._clean = [self._parts[bucket % len(self._parts)] for bucket in range(_BUCKETS)]
        """The cache partition for each bucket."""
        self._former = entries
        """The initial rows that have not been used since. They are evicted first, because adding
        them all to the LRU order now would take too long.
        """
        self._leaving = iter(list(entries))
        self._passing: dict[Key, CachedRow] = {}
        """The last batch of rows that bypassed the cache. A transaction may ask for their revisions
        next.
        """
        self._passed = 0
        self._size = size
        self._stamps = [revision] * _BUCKETS
        self._missing: Key | None = None
        """The last key that was not found, since the caller is likely to write it next."""
        self._listed: set[Key] = set()
        """The keys of the last page that was read, since the caller may rewrite its rows next."""
        self._moments: WeakSet[TableSnapshot] = WeakSet()
        self.now = 0
        """The time of the last expiry check."""
        self._ends = self._earliest_expiry(0)
        """A lower bound on the next expiry time, or 0 if no entry expires."""
        self.has_expiry_backlog = False
        """Whether expired entries remain to be deleted."""
        self._number, self._reserved = stored if numbers is None else numbers
        """The counts of visible keys (including undeleted expired ones) and of reserved keys."""
        self._count_failure: SomaError | None = None
        """The failed read since which those counts are unknown."""
        self._closed = False
        self.cached = len(entries) * size
        cache.large[name] = self
        cache.add_size(self, self.cached)

    def close(self) -> None:
        """Release the cached rows. The stored rows may no longer belong to any table."""
        self._closed = True
        self._cache.subtract_size(self.cached)
        del self._cache.large[self._name]

    # --- single keys -----------------------------------------------------------------------------

    def entry(self, key: Key, held: bool = False) -> TableEntry | None:
        """See `Table.entry` and `Table.held`."""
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
        """See `Table.entries`. One batched statement takes half as long as one per row."""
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
        if not self._ends and (key in self._listed or key in self._clean[_bucket(key)]):
            return True
        return self.header(key) is not None

    def header(self, key: Key, held: bool = False) -> TableEntry | None:
        """See `Table.header` and `Table.held`."""
        bucket = _bucket(key)
        is_cached = key in self._clean[bucket] or key in self._former or key in self._passing
        if is_cached or key in self._unstored:
            return self.entry(key, held)
        if key == self._missing or not self._rows.has(key, 0 if held else self.now):
            return None
        return RowHeader(0, 0, self._stamps[bucket])

    def visible(self) -> int:
        """See `Table.visible`."""
        if self._count_failure is not None:
            raise self._count_failure.with_traceback(None)
        if not self.has_expiry_backlog:
            return self._number
        return self._number - self._rows.count_expired(self.now, self._unstored)

    def total(self) -> int:
        """See `Table.total`."""
        return self._number + self._reserved

    # --- key ranges -------------------------------------------------------------------------------

    def keys(self, after: Key | None, most: int | None, backwards: bool) -> list[Key]:
        """See `Table.keys`."""
        return [key for key, _ in self._visible(self._rows.keys, after, most, backwards)]

    def items(self, after: Key | None, most: int | None, backwards: bool) -> Items:
        """See `Table.items`."""
        found = self._visible(self._page, after, most, backwards)
        self._listed = set(map(itemgetter(0), found[-limits.ROWS_PER_PAGE :]))
        return found

    def _page(self, after: Key | None, most: int, backwards: bool, now: int) -> Items:
        """Return a page of rows with revisions, so that a transaction can detect changes."""
        page = self._rows.page(after, most, backwards, now)
        for key, cached in page:
            cached.revision = self._stamps[_bucket(key)]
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
        """Yield pages of rows in order, with unflushed writes overlaid.

        Each page comes with the last key that it covers, or `_END` for the final page. If `rows` is
        None, pages are sized by bytes.
        """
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
                raise SomaError("the table was replaced during the scan", STORAGE)
            found = _overlay_page(page, moment.before, moment.passed, end, False)
            for key in [key for key in moment.before if end is _END or key <= end]:
                del moment.before[key]
            moment.passed = end
            yield from found

    # --- writing ---------------------------------------------------------------------------------

    def write(self, key: Key, entry: TableEntry | None) -> bool:
        """Write an entry, or delete it if `entry` is None, to be flushed later.

        Returns whether the set of keys changed.
        """
        bucket = _bucket(key)
        clean = self._clean[bucket]
        try:
            before = (key in clean and not self._ends) or self.has(key)
            if self._moments:
                for moment in self._moments:
                    moment.note(key, self.entry(key) if before else None)
            left = not before and self._has_expired_entry(key)
        except SomaError as error:  # the commit has changed other rows, and must stay whole
            before, left, self._count_failure = False, False, error
        change = (entry is not None) - before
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
        self._listed.discard(key)
        self._unstored[key] = entry
        self._tickets[key] = 0
        if entry is not None:
            self._stamps[bucket] = entry.revision
            if entry.expires:
                self._ends = min(self._ends or entry.expires, entry.expires)
        return change != 0 or left

    @property
    def needs_deleted_rows(self) -> bool:
        """Whether a snapshot has to save the rows that are deleted."""
        return bool(self._moments)

    def delete_page(self, keys: Sequence[Key]) -> bool:
        """Do `write` for the deletions of unreserved keys, unless it `needs_deleted_rows`."""
        unstored, clean, former = self._unstored, self._clean, self._former
        try:
            deleted = self._rows.count_of([key for key in keys if key not in unstored])
        except SomaError as error:  # see `write`
            deleted, self._count_failure = len(keys), error
        deleted += sum(map(bool, map(unstored.get, keys)))
        self._number -= deleted
        for key in keys:
            if gone := clean[_bucket(key)].pop(key, None) or former.pop(key, None):
                self._shrink(gone)
        self._passing, self._listed = {}, set()
        unstored.update(dict.fromkeys(keys))
        self._tickets.update(dict.fromkeys(keys, 0))
        return deleted > 0

    def _has_expired_entry(self, key: Key) -> bool:
        """Return whether a key that is not visible still has an expired entry."""
        if not self.now:  # `_ends` would not do: it is reset before the last entries are deleted
            return False
        if key in self._unstored:
            return self._unstored[key] is not None
        return key != self._missing and self._rows.has(key)

    def unflushed_keys(self) -> list[Key]:
        """Return the keys whose latest write is not yet on disk."""
        return list(self._unstored)

    def unflushed_deletions(self) -> set[Key]:
        """Return those `unflushed_keys` that have been deleted."""
        return {key for key, entry in self._unstored.items() if entry is None}

    def queued(self, key: Key, ticket: int) -> None:
        """Record that the commit with `ticket` will write `key`."""
        if key in self._tickets:
            self._tickets[key] = ticket

    def stored(self, key: Key, ticket: int, row: tuple[Any, ...] | None) -> None:
        """Record that the commit with `ticket` has stored `row`. The key may have changed since."""
        if self._tickets.get(key) != ticket:
            return
        del self._tickets[key]
        entry = self._unstored.pop(key)
        if entry is not None and row is not None:
            retained = CachedRow(entry.value, entry.written, entry.expires, size_of(row[2], row[1]))
            retained.revision = entry.revision
            self._cache_row(self._clean[_bucket(key)], key, retained)

    def take_back(self, revision: int) -> None:
        """Discard all unflushed writes. `revision` must be one that no commit has used."""
        self._unstored.clear()
        self._tickets.clear()
        self._listed.clear()
        self._missing = None
        self._stamps = [revision] * _BUCKETS
        try:
            self._number, self._reserved = self._rows.count()
            self._ends = self._earliest_expiry(0)
        except SomaError as error:  # it is damaged, but the other tables must still be rolled back
            self._count_failure = error

    # --- row cache --------------------------------------------------------------------------------

    def _cache_row(self, clean: OrderedDict[Key, TableEntry], key: Key, entry: CachedRow) -> None:
        if entry.size <= self._cache.largest:
            clean[key] = entry
            self.cached += entry.size
            self._cache.add_size(self, entry.size)

    def _bypasses_cache(self, read: Items, buckets: dict[Key, int]) -> bool:
        """Return whether a batch of rows read from disk bypasses the cache.

        A full cache admits only an occasional batch: most such rows are not read again soon, and
        would evict rows that are.
        """
        if not self._cache.full:
            return False
        self._passed = (self._passed + 1) % limits.ADMITTED_EVERY
        passing = dict(read)
        if not self._passed or sum(map(attrgetter("size"), passing.values())) > self._cache.largest:
            return False
        for key, cached in read:
            cached.revision = self._stamps[buckets[key]]
        self._passing = passing
        return True

    def _cache_rows(self, read: Items, buckets: dict[Key, int]) -> None:
        """Cache a batch of rows read from disk."""
        clean, stamps, largest, size = self._clean, self._stamps, self._cache.largest, 0
        for key, cached in read:
            bucket = buckets[key]
            cached.revision = stamps[bucket]
            if cached.size <= largest:
                clean[bucket][key] = cached
                size += cached.size
        self.cached += size
        self._cache.add_size(self, size)

    def evict_cached(self, size: int) -> None:
        """Evict about `size` bytes of the least recently used rows."""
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
            gone += entry.size if isinstance(entry, CachedRow) else self._size
        self.cached -= gone
        self._cache.subtract_size(gone)

    def _shrink(self, entry: TableEntry) -> None:
        size = entry.size if isinstance(entry, CachedRow) else self._size
        self.cached -= size
        self._cache.subtract_size(size)

    # --- expiry -----------------------------------------------------------------------------------

    def take_expired(self, now: int, room: int) -> list[Key]:
        """Hide the entries that have expired by `now`, and return keys to delete.

        The result has at most `room` stored keys, plus any unflushed ones.
        """
        self.now = now
        if not self._ends or now < self._ends:
            return []
        own = self._unstored
        found = [key for key in self._rows.over(now, room + len(own) + 1) if key not in own]
        self.has_expiry_backlog = len(found) > room
        if not self.has_expiry_backlog:
            self._ends = self._earliest_expiry(now)
        return found[:room] + [key for key, entry in own.items() if _is_expired(entry, now)]

    def overdue(self, now: int, most: int | None = None) -> list[Key]:
        """See `Table.overdue`. Unlike `take_expired`, this hides nothing."""
        if not self._ends or now < self._ends:
            return []
        own = self._unstored
        stored = self._rows.over(now, _ALL if most is None else most + len(own))
        found = [key for key in stored if key not in own]
        found += [key for key, entry in own.items() if _is_expired(entry, now)]
        if not found:
            self._ends = self._earliest_expiry(now)
        return found[:most]

    def _earliest_expiry(self, now: int) -> int:
        own = [entry.expires for entry in self._unstored.values() if entry is not None]
        ends = (self._rows.next_expiry(now), *own)
        return min((end for end in ends if end > now), default=0)


def _bucket(key: Key) -> int:
    """Return a key's bucket. It is the same in every process, so simulations are reproducible."""
    return crc32(str(key).encode("utf-8", "surrogatepass")) % _BUCKETS


def _spans_reserved(one: Key, other: Key) -> bool:
    """Return whether the range between two keys can contain reserved keys."""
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
    """Return `page` overlaid with the entries of `others` between `after` and `end`."""
    items = [item for item in page if item[0] not in others]
    written = compress(others, others.values())  # which passes a large deletion quickly
    items += [(key, others[key]) for key in written if _between(key, after, end, backwards)]
    items.sort(key=itemgetter(0), reverse=backwards)
    return items


def _between(key: Key, after: Key | None, end: Key, backwards: bool) -> bool:
    if backwards:
        return (after is None or key < after) and (end is _END or key >= end)
    return (after is None or key > after) and (end is _END or key <= end)


def _next_page_size(page: Items) -> int:
    """Return the row count for the next page, estimated from a sample of this one."""
    some = page[:: 1 + len(page) // _FIRST_PAGE]
    usual = sum(size_of(*encode(entry.value)) for _, entry in some) // len(some)
    return max(1, min(limits.ROWS_PER_PAGE, 8 * len(page), limits.PAGE_BYTES // usual))
