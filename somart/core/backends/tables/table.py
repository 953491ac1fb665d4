"""In-memory tables, which hold the committed entries of a slot part, state machine or counter.

Durable tables are loaded from the database on first use, and the backend writes changes behind.
Entries are never mutated once they are in a table, only replaced. Keys are Strings, or Ints for log
records. Tables are not thread-safe.
"""

from __future__ import annotations

import gc
import random
import sys
from bisect import bisect_left, bisect_right, insort
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence, Set
from heapq import heapify, heappop, heappush
from itertools import batched, compress, islice, repeat
from operator import attrgetter
from typing import Any, Protocol

from ...base import limits
from ...model.slot_properties import PLAIN, SlotRules
from ...storage.rows import Key, Move, TableEntry, is_reserved_key
from .eviction import EvictionOrder
lazy from .disk_table import RowStore
lazy from .indexes import TableIndexes

Loader = Callable[[], Iterable[tuple[Key, "TableEntry"]]]
Watcher = Callable[["Table", Key, "TableEntry | None", "TableEntry | None"], None]

_RNG = random.Random()


StoredRows = dict[tuple[str, Key], tuple[Any, ...] | None]
"""Maps (table name, key) to the row to store, or to None to delete it."""


class DamageReport(Protocol):
    """The corrupt tables of a database."""

    damaged: dict[str, str]


class BackingDatabase(Protocol):
    """The database interface for components that store their own tables."""

    @property
    def condition(self) -> DamageReport:
        """The report of which tables are unusable."""

    def load(self, table: Table) -> Iterable[tuple[Key, TableEntry]]:
        """Return all entries of a table."""

    def rows_of(self, table: Table) -> RowStore | None:
        """Return row-level access to a table, or None while the disk has no space to create it."""


class HistorySink(Protocol):
    """Stores the histories of a table's entities as lines (`backends/history/line_codec.py`), in
    two tables of its own.
    """

    pages: Table
    buckets: Table
    mark: int
    """The largest mark in any line seen."""

    def open(self, database: BackingDatabase) -> None:
        """Store the tables in `database`. Without one, everything stays in memory."""

    def ready(self) -> None:
        """Load the lines left by the previous process. Raises SomaError if they are corrupt."""

    def lines(self, entity: Key) -> str:
        """Return an entity's history, including commits not yet stored. Raises SomaError."""

    def copy(self, endings: bool = True) -> tuple[int, Iterator[tuple[Key, TableEntry]]]:
        """Return a snapshot of all histories as rows for `buckets`: their count and an iterator.

        The rows are built lazily. Without `endings` they name no deleted entity. Raises SomaError.
        """

    def ending(self, entity: str) -> Move:
        """Return the move that ends a history. It goes with each deletion of a state."""

    def purge(self, write: Callable[[StoredRows], None]) -> Iterator[None]:
        """Remove the stored lines of deleted entities, in steps. Nothing else may be written."""

    def encode_transitions(self, transitions: Sequence[Move]) -> str:
        """Encode transitions as lines, for replication to other nodes."""

    def add(self, entries: Sequence[Move] | str, ticket: int) -> None:
        """Add a local commit's transitions or lines, which are stored or lost with that commit."""

    def hear(self, lines: str) -> None:
        """Add lines that remain valid even if a local write fails.

        They are stored with the next successful write, and may be duplicates.
        """

    def agree(self, lines: str, mark: int) -> None:
        """Add the lines of a Raft entry, whose marks are at most `mark`.

        The Raft log already holds them, so they are not stored until `release`.
        """

    def release(self) -> None:
        """Queue the lines from `agree` for the next successful write."""

    @property
    def waits(self) -> bool:
        """Whether there is something to write even without a new transition."""

    def writes(self, ticket: int, changes: StoredRows) -> None:
        """Add the rows that must be stored atomically with the commits up to `ticket`."""

    def settled(self, stored: bool) -> None:
        """Record whether that write succeeded. If it failed, all pending commits failed too."""

    def sweep(self, changes: StoredRows) -> None:
        """Add deletions of some expired rows to `changes`. Called periodically."""


def _noop() -> None:
    pass


def _noop_counter(_count: int) -> None:
    return


class EntryCounter(Protocol):
    """Maintains statistics about a table's entries, so that queries need no full scan."""

    def clear(self) -> None:
        """Reset the statistics before all entries are reloaded."""

    def loaded(self, rows: Mapping[Key, TableEntry]) -> None:
        """Count entries that have been loaded."""

    def changed(self, key: Key, old: TableEntry | None, new: TableEntry | None) -> None:
        """Update the statistics for an inserted, deleted or replaced entry."""


class Table:
    """Committed entries, with the version counters used by optimistic validation.

    `version` counts all changes, and `shape` the changes to the key set. `ticket` is the last
    commit that wrote to the table, which may not be durable yet.
    """

    # Without slots, attribute lookup is slow on instances with more than thirty attributes.
    __slots__ = (
        "_entries",
        "_expiry",
        "_hidden",
        "_loader",
        "_overdue",
        "_rest",
        "_sorted",
        "beside",
        "by_key",
        "count_some",
        "dead",
        "entry",
        "has",
        "has_headers",
        "indexes",
        "loading",
        "log",
        "many",
        "merges_increments",
        "name",
        "next_key",
        "observer",
        "on_many",
        "order",
        "provisional",
        "remote",
        "rng",
        "rules",
        "shape",
        "state_counts",
        "strong",
        "textual",
        "ticket",
        "timed",
        "version",
        "watchers",
    )

    entry: Callable[[Key], TableEntry | None]
    """Returns the entry for a key, or None if it is absent."""
    has: Callable[[Key], bool]
    """Returns whether a key has an entry."""

    def __init__(self, name: str, rules: SlotRules = PLAIN, log: bool = False) -> None:
        self.name = name
        self.rules = rules
        self.log = log
        self.textual = False  # a cluster's log, keyed by HLC timestamps
        self._entries: dict[Key, TableEntry] = {}
        self.version = 0
        self.shape = 0
        self.ticket = 0
        self.next_key: Key = 1  # for logs; the last key if `textual`
        self.provisional = 0  # for logs: the number of provisional keys drawn
        self.rng = _RNG
        self.dead: list[Key] = []  # expired in memory, not yet deleted from the database
        self.loading = False
        """Whether loading is incomplete, so that incoming entries are loaded rather than new."""
        self._loader: Loader | None = None
        self._rest: Iterator[tuple[Key, TableEntry]] | None = None
        self._hidden = 0
        self._sorted: list[Key] | None = None
        self._expiry: list[tuple[int, Key]] = []
        self._overdue: dict[Key, bool] = {}
        self.many = sys.maxsize
        """Once a transaction has written this many keys, `on_many` is called for each one."""
        self.on_many: Callable[[int], None] = _noop_counter
        self.by_key = False
        """Whether handlers only look up single keys, which is cheap on disk."""
        self.strong = False
        """Whether all replicas must change it identically, so only the log deletes expired rows."""
        self.remote = False
        self.merges_increments = False
        self.timed = rules.timed
        self.beside: HistorySink | None = None
        """The history store for its entries, which are then `TransitionEntry` instances."""
        self._bind()
        self.order = self._new_order()
        """The eviction order, or None if the table does not evict."""
        self.state_counts: EntryCounter | None = None
        """An optional counter of the entries by value."""
        self.count_some: Callable[[], bool] | None = None
        """Lets that counter scan a page on disk, and returns whether more remain."""
        self.observer: Callable[[Table, Key | None], None] | None = None
        """Called with each key that is written or deleted, or with None when the table must be
        reloaded.
        """
        self.watchers: tuple[Watcher, ...] = ()
        """Called like `observer`, but also with the old and new entries. Used by indexes."""
        self.indexes: TableIndexes[Table] | None = None
        """The indexes that the program's queries need."""

    def _new_order(self) -> EvictionOrder | None:
        evict = self.rules.evict
        return None if evict is None else EvictionOrder(evict, self.rules.retain)

    def _bind(self) -> None:
        """Bind `entry` and `has` directly to the dict's methods, for speed."""
        self.entry = self._entries.get
        self.has = self._entries.__contains__
        self.has_headers = False

    @property
    def resident(self) -> bool:
        """Whether all entries are in memory.

        If not, they are read on demand, and callers should prefer paginated reads.
        """
        return True

    @property
    def stored_rows(self) -> RowStore | None:
        """Its rows in the database, which may lag behind those in memory."""
        return None

    @property
    def durable(self) -> bool:
        return self.rules.persistent

    # --- loading ---------------------------------------------------------------------------------

    def load_lazily(self, loader: Loader) -> None:
        """Discard the in-memory contents. The next call of `ready` reloads them from `loader`."""
        self._loader, self.loading = loader, True
        self._rest = None
        self._entries = {}
        self._bind()
        self._sorted = None
        self._hidden = 0
        self._expiry = []
        self._overdue = {}
        self.dead = []
        self.order = self._new_order()
        self.version += 1
        self.shape += 1
        if self.state_counts is not None:
            self.state_counts.clear()
        if self.observer is not None:
            self.observer(self, None)
        for watcher in self.watchers:
            watcher(self, None, None, None)

    def ready(self) -> None:
        """Load the entries if necessary. Call this before each use of the table."""
        if self._loader is not None:
            self._load(None)

    def load_some(self, most: int) -> bool:
        """Preload up to `most` more entries in idle time, and return whether more may remain."""
        if self._loader is not None:
            self._load(most)
        return self._loader is not None

    def _load(self, most: int | None) -> None:
        """Load entries with the garbage collector off, since it would only rescan live objects."""
        loader = self._loader
        assert loader is not None
        collects = gc.isenabled()
        gc.disable()
        try:
            if self._rest is None:
                self._rest = iter(loader())
            rows = dict(islice(self._rest, most))
            if most is not None and len(rows) < most:
                rows.update(self._rest)  # corruption may duplicate a key and shorten the page
                most = None
            self._load_rows(rows)
        except BaseException:
            self.load_lazily(loader)  # retry on the next use
            raise
        finally:
            if collects:
                gc.enable()
        if most is None:
            self._loader = self._rest = None
            self.loading = False
            if self.log and self._entries:
                self._continue_log(max(self._entries))

    def _load_rows(self, rows: dict[Key, TableEntry]) -> None:
        """Insert loaded rows, in bulk unless there is an eviction order or an observer.

        The bulk path does not notify watchers, which start after loading.
        """
        if self.order is not None or self.observer is not None:
            for key, entry in rows.items():
                self.put(key, entry)
            return
        self._entries.update(rows)
        self._hidden += sum(map(is_reserved_key, rows))
        self.version += 1
        self.shape += 1
        for key in compress(rows, map(attrgetter("expires"), rows.values())):
            heappush(self._expiry, (rows[key].expires, key))
        if self.state_counts is not None:
            self.state_counts.loaded(rows)

    def _continue_log(self, last: Key) -> None:
        if last.__class__ is int:
            self.next_key = max(self.next_key, last + 1)
        else:
            self.textual, self.next_key = True, last

    # --- reading ---------------------------------------------------------------------------------

    def visible(self) -> int:
        """Return the number of entries, excluding reserved keys."""
        return len(self._entries) - self._hidden

    def total(self) -> int:
        """Return the total number of entries, including expired ones if the table is `strong`."""
        return len(self._entries)

    @property
    def has_expiry_backlog(self) -> bool:
        """Whether `expire` has left expired entries, which are hidden and will be deleted later."""
        return False

    def held(self, key: Key) -> TableEntry | None:
        """Return the entry for a key, even if it has expired and is hidden."""
        return self.entry(key)

    def header(self, key: Key) -> TableEntry | None:
        """Return the entry for a key or, if that is on disk, a `RowHeader` without its times."""
        return self.entry(key)

    def revision(self, key: Key) -> int:
        """Return the revision of the commit that wrote a key, or 0 if the key is absent."""
        entry = self.header(key)
        return 0 if entry is None else entry.revision

    def entries(self, keys: Sequence[Key]) -> list[tuple[Key, TableEntry]]:
        """Return those of the distinct `keys` that exist, with their entries, in the same order."""
        find = self.entry
        return [(key, entry) for key in keys if (entry := find(key)) is not None]

    def keys(
        self, after: Key | None = None, most: int | None = None, backwards: bool = False
    ) -> list[Key]:
        """Return up to `most` unreserved keys after `after`, ascending unless `backwards`.

        The list may be the table's own and must not be modified.
        """
        if self._sorted is None:
            self._sorted = sorted(key for key in self._entries if not is_reserved_key(key))
        found = self._sorted
        if after is None and most is None and not backwards:
            return found
        if backwards:
            end = len(found) if after is None else bisect_left(found, after)
            return found[0 if most is None else max(0, end - most) : end][::-1]
        start = 0 if after is None else bisect_right(found, after)
        return found[start : None if most is None else start + most]

    def items(
        self, after: Key | None = None, most: int | None = None, backwards: bool = False
    ) -> list[tuple[Key, TableEntry]]:
        """Return a new list of the keys that `keys` would return, with their entries."""
        entries = self._entries
        return [(key, entries[key]) for key in self.keys(after, most, backwards)]

    def scan(self) -> Iterator[tuple[Key, TableEntry]]:
        """Yield all entries, including reserved keys, in unspecified order.

        Concurrent writes may or may not be included.
        """
        yield from list(self._entries.items())

    def moment(self) -> Iterator[tuple[Key, TableEntry]]:
        """Return an iterator over a point-in-time snapshot of all entries."""
        return iter(list(self._entries.items()))

    def unflushed_keys(self) -> Iterable[Key]:
        """Return the keys whose latest write is not yet on disk, unless it is `resident`."""
        return ()

    def unflushed_deletions(self) -> Set[Key]:
        """Return those `unflushed_keys` that have been deleted."""
        return frozenset()

    def invalidate_key_order(self) -> None:
        """Drop the sorted key list before a bulk insert, since re-sorting once is cheaper."""
        self._sorted = None

    # --- writing (called by the backend with a transaction's writes) ------------------------------

    def put(self, key: Key, entry: TableEntry) -> TableEntry | None:
        """Insert or replace an entry, and return the previous one."""
        old = self._entries.get(key)
        self._entries[key] = entry
        self.version += 1
        if entry.expires and (old is None or old.expires != entry.expires):
            self._schedule_expiry(entry.expires, key)
        if old is None:
            self._added(key)
        if self.order is not None and not is_reserved_key(key):
            self.order.wrote(key, entry.written)
        if self.state_counts is not None:
            self.state_counts.changed(key, old, entry)
        if self.observer is not None:
            self.observer(self, key)
        for watcher in self.watchers:
            watcher(self, key, old, entry)
        return old

    def drop(self, key: Key) -> TableEntry | None:
        """Remove a key and return its entry."""
        old = self._entries.pop(key, None)
        if old is None:
            return None
        self.version += 1
        self.shape += 1
        if self.order is not None:
            self.order.gone(key)
        if is_reserved_key(key):
            self._hidden -= 1
        elif self._sorted is not None:
            del self._sorted[bisect_left(self._sorted, key)]
        if self.state_counts is not None:
            self.state_counts.changed(key, old, None)
        if self.observer is not None:
            self.observer(self, key)
        for watcher in self.watchers:
            watcher(self, key, old, None)
        return old

    def drop_all(
        self, keys: list[Key], keep_alive: Callable[[], None] = _noop
    ) -> list[TableEntry | None]:
        """Return `drop` of each of many keys. `keep_alive` is called between pages of them."""
        all_watchers = self.watchers
        if len(keys) > limits.ROWS_PER_PAGE:
            self._sorted = None  # sorting again costs less than closing so many gaps
            if self.indexes is not None:
                informed = self.indexes.before_deleting(frozenset(keys))
                self.watchers = tuple(each for each in all_watchers if each not in informed)
        silenced = [watcher for watcher in all_watchers if watcher not in self.watchers]
        entries: list[TableEntry | None] = []
        try:
            for page in batched(keys, limits.ROWS_PER_PAGE, strict=False):
                entries += self._drop_page(page)
                keep_alive()
        finally:
            # A watcher may have removed itself meanwhile.
            remaining = *silenced, *self.watchers
            self.watchers = tuple(watcher for watcher in all_watchers if watcher in remaining)
        return entries

    def _drop_page(self, keys: Sequence[Key]) -> Iterable[TableEntry | None]:
        is_watched = self.watchers or self.observer is not None or self.state_counts is not None
        if is_watched or self.order is not None or self._sorted is not None or self._hidden:
            return map(self.drop, keys)
        entries = list(map(self._entries.pop, keys, repeat(None)))
        if any(entries):
            self.version += len(keys)
            self.shape += 1
        return entries

    def _added(self, key: Key) -> None:
        self.shape += 1
        if is_reserved_key(key):
            self._hidden += 1
        elif self._sorted is not None:
            insort(self._sorted, key)

    # --- expiry -----------------------------------------------------------------------------------

    def _schedule_expiry(self, time: int, key: Key) -> None:
        """Add an expiry time to the heap, rebuilding it when stale items are the majority."""
        heappush(self._expiry, (time, key))
        if len(self._expiry) > 2 * len(self._entries) + 64:
            self._expiry = [(e.expires, k) for k, e in self._entries.items() if e.expires]
            heapify(self._expiry)

    def overdue(self, now: int, most: int | None = None) -> list[Key]:
        """Return up to `most` expired keys of a `strong` table, which only the log may delete."""
        expiry = self._expiry
        while expiry and expiry[0][0] <= now:
            self._overdue[heappop(expiry)[1]] = True
        late: list[Key] = []
        gone = []
        for key in self._overdue:
            if len(late) == most:
                break
            entry = self._entries.get(key)
            if entry is not None and 0 < entry.expires <= now:
                late.append(key)
            else:  # rewritten or deleted, or the clock was set back
                gone.append((key, 0 if entry is None else entry.expires))
        for key, expires in gone:
            del self._overdue[key]
            if expires:
                heappush(expiry, (expires, key))
        return late

    def expire(self, now: int) -> None:
        """Remove expired entries. Their rows are deleted with the table's next commit.

        This does nothing in an `strong` table, because the replicas' clocks differ.
        """
        if self.strong:
            return
        expiry = self._expiry
        while expiry and expiry[0][0] <= now:
            _, key = heappop(expiry)
            entry = self._entries.get(key)
            if entry is not None and entry.expires and entry.expires <= now:
                self.drop(key)
                if self.durable:
                    self.dead.append(key)
