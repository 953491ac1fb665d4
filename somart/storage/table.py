"""A table: the committed entries of one slot part, machine or counter, resident in memory.

Durable tables are loaded from the database when they are first touched and written behind by the
engine. Entries are never changed once they are in a table, only replaced. Keys are Strings, or
Ints for the records of a log. All methods expect to be called from one thread at a time.
"""

from __future__ import annotations

import gc
import random
import sys
from bisect import bisect_left, bisect_right, insort
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from heapq import heapify, heappop, heappush
from itertools import compress, islice
from operator import attrgetter
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol

from ..txn.slot_properties import PLAIN, SlotRules
from .eviction import EvictionOrder

if TYPE_CHECKING:
    from .disk_table import RowStore
    from .history.line_codec import Move
    from .index_file import IndexJournal

Key = Any  # str, or int for logs
Loader = Callable[[], Iterable[tuple[Key, "TableEntry"]]]
Watcher = Callable[["Table", Key, "TableEntry | None", "TableEntry | None"], None]

_RNG = random.Random()


class TableEntry:
    """A stored value. `expires` and `written` are milliseconds, 0 when the slot has no times.

    `revision` is the commit that wrote it, 1 for what was loaded; 0 stands for an absent key.
    """

    __slots__ = ("expires", "revision", "value", "written")

    def __init__(self, value: Any, written: int = 0, expires: int = 0, revision: int = 1) -> None:
        self.value = value
        self.written = written
        self.expires = expires
        self.revision = revision


class IncrementEntry(TableEntry):
    """An Int after an addition that other nodes may make, too: they are summed, not overwritten.

    `amount` is what the transaction has added, `default` what an absent key counts from, `base`
    the state of the key that other nodes gave (`replica.versions.State`), None if it was not asked.
    """

    __slots__ = ("amount", "base", "default")

    def __init__(self, value: int, amount: int, default: int, base: Any = None) -> None:
        super().__init__(value)
        self.amount = amount
        self.default = default
        self.base = base


class TransitionEntry(TableEntry):
    """The state of an entity, with the moves that its commit adds to the history. Who is `beside`
    its table takes them when the commit is made."""

    __slots__ = ("news",)

    def __init__(self, value: Any, written: int, news: Sequence[Move]) -> None:
        self.value = value
        self.written = written
        self.expires = 0
        self.revision = 1
        self.news = news


StoredRows = dict[tuple[str, Key], tuple[Any, ...] | None]
"""By table name and key: the row to store, or None to delete it."""


class DamageReport(Protocol):
    """What is wrong with a database."""

    damaged: dict[str, str]


class BackingDatabase(Protocol):
    """The database, for whoever keeps tables of its own in it."""

    @property
    def condition(self) -> DamageReport:
        """Which tables cannot be used."""

    def load(self, table: Table) -> Iterable[tuple[Key, TableEntry]]:
        """All that is in a table."""

    def rows_of(self, table: Table) -> RowStore | None:
        """The same, to be read one by one; None while the disk has no room for the table."""


class HistorySink(Protocol):
    """Keeps the histories of a table's entities, as lines (`storage/history/line_codec.py`), in two
    tables of its own."""

    pages: Table
    shelves: Table
    mark: int
    """The largest of all lines that it has seen."""

    def open(self, database: BackingDatabase) -> None:
        """The tables are in this database. Without one all stays in memory."""

    def ready(self) -> None:
        """Reads what the last process has left. Raises SomaError when that is damaged."""

    def lines(self, entity: Key) -> str:
        """The history of an entity, with the commits that are not stored yet. Raises SomaError."""

    def copy(self) -> tuple[int, Iterator[tuple[Key, TableEntry]]]:
        """All histories as they are now, as rows for `shelves`: how many there are, and these, each
        made when it is asked for. Raises SomaError."""

    def tell(self, moves: Sequence[Move]) -> str:
        """The lines of some moves, for other nodes."""

    def add(self, news: Sequence[Move] | str, ticket: int) -> None:
        """Takes the moves of a commit of this node, or their lines: they are stored with it, or
        lost with it."""

    def hear(self, lines: str) -> None:
        """Takes lines that count whatever this node's disk does: they are stored with the next
        write that succeeds. They may have come before."""

    def agree(self, lines: str, mark: int) -> None:
        """Takes lines of an entry of the log, none with a larger mark than this. The log has them,
        so they are not stored before `release`."""

    def release(self) -> None:
        """They are to be stored with the next write that succeeds."""

    @property
    def waits(self) -> bool:
        """Whether there is something to write, even if no entity moves."""

    def writes(self, ticket: int, changes: StoredRows) -> None:
        """Adds what has to be stored in one write with the commits up to that one."""

    def settled(self, stored: bool) -> None:
        """That write has succeeded; or it has failed, with all commits that wait."""

    def sweep(self, changes: StoredRows) -> None:
        """Time has passed: adds the deletions of some rows that are too old."""


def _noop_counter(_count: int) -> None:
    return


def is_reserved_key(key: Key) -> bool:
    """Whether a key is reserved: not part of keys, values and len (§1.5)."""
    return key.__class__ is str and key[:2] == "__"


class EntryCounter(Protocol):
    """Keeps numbers about the entries of a table, so that nobody has to read them all."""

    def clear(self) -> None:
        """All entries are about to be read anew."""

    def loaded(self, rows: Mapping[Key, TableEntry]) -> None:
        """These entries have been read."""

    def changed(self, key: Key, old: TableEntry | None, new: TableEntry | None) -> None:
        """An entry has come, gone, or taken the place of another."""


class IndexMaintainer(Protocol):
    """The indexes of a table. None of it raises anything."""

    def index_some(self) -> bool:
        """Goes on with them for some milliseconds. Whether there is more to do."""

    def moved(self) -> None:
        """The table lies on disk from now on, with the same rows."""

    def adopt(self) -> Path | None:
        """The data have just been opened: takes what the last process has left, if that fits, and
        gives its file."""

    def leave(self) -> None:
        """The data are closed: leaves them to the next process."""


class Table:
    """Committed entries with the versions that optimistic validation compares.

    `version` counts every change, `shape` those of the set of keys; `ticket` is the last commit
    that wrote here and may not be durable yet.
    """

    # Python finds attributes slowly in instances that have more than thirty without this.
    __slots__ = (
        "_entries",
        "_expiry",
        "_hidden",
        "_loader",
        "_overdue",
        "_rest",
        "_sorted",
        "agreed",
        "beside",
        "by_key",
        "dead",
        "entry",
        "going_back",
        "has",
        "indexes",
        "journal",
        "loading",
        "log",
        "looked_through",
        "many",
        "name",
        "next_key",
        "observer",
        "on_many",
        "order",
        "rng",
        "rows_only",
        "rules",
        "shape",
        "state_counts",
        "textual",
        "ticket",
        "version",
        "watchers",
    )

    entry: Callable[[Key], TableEntry | None]
    """The entry of a key, None when it is absent."""
    has: Callable[[Key], bool]
    """Whether there is an entry."""

    def __init__(self, name: str, rules: SlotRules = PLAIN, log: bool = False) -> None:
        self.name = name
        self.rules = rules
        self.log = log
        self.textual = False  # a log whose records have stamps as keys (of a cluster)
        self._entries: dict[Key, TableEntry] = {}
        self.version = 0
        self.shape = 0
        self.ticket = 0
        self.next_key: Key = 1  # of a log; when it is textual, the last key
        self.rng = _RNG
        self.dead: list[Key] = []  # expired in memory, not yet deleted from the database
        self.loading = False
        """Whether `ready` has something to do, and what the table is told is not new, but read."""
        self._loader: Loader | None = None
        self._rest: Iterator[tuple[Key, TableEntry]] | None = None
        self._hidden = 0
        self._sorted: list[Key] | None = None
        self._expiry: list[tuple[int, Key]] = []
        self._overdue: dict[Key, bool] = {}
        self.many = sys.maxsize
        """From so many keys on that one transaction writes, `on_many` is told of each."""
        self.on_many: Callable[[int], None] = _noop_counter
        self.looked_through = False
        """Whether somebody often looks at all entries: they stay in memory."""
        self.by_key = False
        """Whether handlers only ever ask for single keys: on disk that costs them little."""
        self.agreed = False
        """Whether all replicas have to change it alike: what is over goes by transactions."""
        self.rows_only = False
        """Whether other nodes get nothing of it but its rows: no lines of histories."""
        self.going_back = False
        """Whether its watchers are being told that all is as it is stored, since a write failed."""
        self.beside: HistorySink | None = None
        """Who stores the histories of its entries, which are `TransitionEntry`."""
        self._bind()
        self.order = self._new_order()
        """Who makes room for others; None when nothing is evicted."""
        self.state_counts: EntryCounter | None = None
        """Counts the entries by their values, if somebody wants to know."""
        self.observer: Callable[[Table, Key | None], None] | None = None
        """Is told of each key that is written or deleted, and without one of a table whose entries
        have to be loaded anew."""
        self.watchers: tuple[Watcher, ...] = ()
        """Are told the same with the entries before and after: indexes."""
        self.indexes: IndexMaintainer | None = None
        """What the program's questions need."""
        self.journal: IndexJournal | None = None
        """Where these may lie on disk."""

    def _new_order(self) -> EvictionOrder | None:
        evict = self.rules.evict
        return None if evict is None else EvictionOrder(evict, self.rules.retain)

    def _bind(self) -> None:
        """The quickest way to an entry: methods of the dict itself."""
        self.entry = self._entries.get
        self.has = self._entries.__contains__

    @property
    def resident(self) -> bool:
        """Whether all entries are in memory. If not, they are read when they are asked for, and it
        is better to ask for pages."""
        return True

    @property
    def durable(self) -> bool:
        return self.rules.persistent

    # --- loading ---------------------------------------------------------------------------------

    def load_lazily(self, loader: Loader) -> None:
        """Forgets everything in memory; the next `ready` reads it again."""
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
        """Loads the entries if that has not happened yet. Every use of a table begins with it."""
        if self._loader is not None:
            self._load(None)

    def load_some(self, most: int) -> bool:
        """Loads so many entries more, for whoever has time before the table is used. Whether there
        may be others."""
        if self._loader is not None:
            self._load(most)
        return self._loader is not None

    def _load(self, most: int | None) -> None:
        """Nothing of what is loaded is garbage: to collect it again and again takes longer."""
        loader = self._loader
        assert loader is not None
        collects = gc.isenabled()
        gc.disable()
        try:
            if self._rest is None:
                self._rest = iter(loader())
            rows = dict(islice(self._rest, most))
            if most is not None and len(rows) < most:
                rows.update(self._rest)  # damage may have made two keys alike, and the page short
                most = None
            self._load_rows(rows)
        except BaseException:
            self.load_lazily(loader)  # it is tried again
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
        """Puts rows that are being loaded, all at once if nobody minds: watchers begin later."""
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
        """The number of entries without reserved ones."""
        return len(self._entries) - self._hidden

    def total(self) -> int:
        """The number of all entries, expired ones too if the table is `agreed`."""
        return len(self._entries)

    @property
    def behind(self) -> bool:
        """Whether `expire` has left entries whose time is over: they are not seen, and go later."""
        return False

    def held(self, key: Key) -> TableEntry | None:
        """The entry of a key, also if it is such a one."""
        return self.entry(key)

    def revision(self, key: Key) -> int:
        """The commit that wrote a key, 0 when it is absent."""
        entry = self.entry(key)
        return 0 if entry is None else entry.revision

    def entries(self, keys: Sequence[Key]) -> list[tuple[Key, TableEntry]]:
        """Those of some different keys that are there, with their entries, in the same order."""
        find = self.entry
        return [(key, entry) for key in keys if (entry := find(key)) is not None]

    def keys(
        self, after: Key | None = None, most: int | None = None, backwards: bool = False
    ) -> list[Key]:
        """Keys without reserved ones, ascending, or with `backwards` descending: those that follow
        `after`, and no more than `most`. The list may belong to the table: it is not to be
        changed."""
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
        """The same keys with their entries; a new list."""
        entries = self._entries
        return [(key, entries[key]) for key in self.keys(after, most, backwards)]

    def scan(self) -> Iterator[tuple[Key, TableEntry]]:
        """All entries, reserved ones too, in no order to rely on. What is written meanwhile may be
        among them or not."""
        yield from list(self._entries.items())

    def moment(self) -> Iterator[tuple[Key, TableEntry]]:
        """All entries as they are now, however much later and slowly they are looked at."""
        return iter(list(self._entries.items()))

    def invalidate_key_order(self) -> None:
        """Many keys are about to come: to sort all of them once more costs less than to find the
        place of each."""
        self._sorted = None

    # --- writing (by the engine, with a transaction's writes) ------------------------------------

    def put(self, key: Key, entry: TableEntry) -> TableEntry | None:
        """Inserts or replaces; gives the entry that was there."""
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
        """Removes; gives the entry that was there."""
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

    def _added(self, key: Key) -> None:
        self.shape += 1
        if is_reserved_key(key):
            self._hidden += 1
        elif self._sorted is not None:
            insort(self._sorted, key)

    # --- time ------------------------------------------------------------------------------------

    def _schedule_expiry(self, time: int, key: Key) -> None:
        """Replaced entries leave old times behind; when these prevail, the heap is rebuilt."""
        heappush(self._expiry, (time, key))
        if len(self._expiry) > 2 * len(self._entries) + 64:
            self._expiry = [(e.expires, k) for k, e in self._entries.items() if e.expires]
            heapify(self._expiry)

    def overdue(self, now: int) -> list[Key]:
        """In an `agreed` table: keys of entries whose time is over, which a transaction has yet to
        delete, so that all replicas do."""
        expiry = self._expiry
        while expiry and expiry[0][0] <= now:
            self._overdue[heappop(expiry)[1]] = True
        late = []
        for key in list(self._overdue):
            entry = self._entries.get(key)
            if entry is not None and entry.expires and entry.expires <= now:
                late.append(key)
            else:  # written anew, or gone
                del self._overdue[key]
        return late

    def expire(self, now: int) -> None:
        """Removes entries whose time is over; their rows are deleted with the next commit here. In
        an `agreed` table nothing: clocks differ."""
        if self.agreed:
            return
        expiry = self._expiry
        while expiry and expiry[0][0] <= now:
            _, key = heappop(expiry)
            entry = self._entries.get(key)
            if entry is not None and entry.expires and entry.expires <= now:
                self.drop(key)
                if self.durable:
                    self.dead.append(key)
