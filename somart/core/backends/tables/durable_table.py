"""A node's local table. A durable one stays fully in memory while small, and moves to disk when
large.

Slots with eviction are bounded and examine all their entries, so they always stay in memory.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence, Set
from contextlib import suppress
from itertools import batched, islice

from ...base import limits
from ...errors import SomaError
from ...storage.rows import Key, TableEntry, is_reserved_key
from ...storage.value_codec import encode
from .indexes import TableIndex
from .row_cache import RowCache, Unstored, size_of
from .table import Loader, Table
lazy from ...model.slot_properties import SlotRules
lazy from .disk_table import DiskTable, RowStore, StoredCounts

_SAMPLE = 16
"""The number of rows sampled at each end of a table to estimate its size."""
_LEAST = size_of("string", "") + 50
"""A practical lower bound on the size of a row."""


class StoredTable(Table):
    """A table that is either resident in memory or delegates to a `DiskTable`."""

    __slots__ = ("_cache", "_disk", "_rows", "_since", "_unprepared", "_usual")

    def __init__(
        self, name: str, rules: SlotRules, log: bool, cache: RowCache[StoredTable, DiskTable]
    ) -> None:
        self._disk: DiskTable | None = None
        self._rows: RowStore | None = None
        self._cache = cache
        self._usual = 0
        """The estimated size of an entry, in bytes."""
        self._since = 1
        """The revision assigned to rows read from disk."""
        self._unprepared = rules.ttl is not None
        """Whether the file may still lack the index on expiry times."""
        super().__init__(name, rules, log)
        cache.add(self)

    def load_from(self, rows: RowStore | None, loader: Loader) -> None:
        """Discard the in-memory contents and set the source of the stored rows.

        `rows` gives access to individual rows, if that is possible; `loader` yields them all.
        """
        self._rows = rows
        self.load_lazily(loader)
        self._cache.update_resident_size(self)

    def replace(self, rows: RowStore, revision: int, send_keepalives: Callable[[], None]) -> None:
        """Replace all contents with `rows`, as of `revision`.

        A large table is left on disk, because loading it would block other work. If the rows must
        be loaded, `send_keepalives` is called periodically.
        """
        self._since = revision
        self.load_from(rows, lambda: _all(rows, revision, send_keepalives))
        if self.movable and rows.more_than(limits.ROWS_PER_TURN):
            self._move(rows, self._open(rows, {}, revision))
        else:
            self.ready()

    def _bind(self) -> None:
        if self._disk is not None:
            self._disk.close()
            self._disk = None
        super()._bind()

    # --- in memory or on disk --------------------------------------------------------------------

    @property
    def resident(self) -> bool:
        """See `Table.resident`."""
        return self._disk is None

    @property
    def stored_rows(self) -> RowStore | None:
        """See `Table.stored_rows`."""
        return self._rows

    @property
    def movable(self) -> bool:
        """Whether the table may be moved to disk."""
        return self._rows is not None and self.order is None

    @property
    def size(self) -> int:
        """The table's size in bytes while it is resident, as of the last `measure`."""
        return 0 if self._rows is None else len(self._entries) * self._usual

    def measure(self) -> None:
        """Estimate the entry size from the first and last entries."""
        entries = self._entries
        if entries and self._rows is not None:
            values = entries.values()
            some = [*islice(values, _SAMPLE), *islice(reversed(values), _SAMPLE)]
            self._usual = sum(size_of(*encode(entry.value)) for entry in some) // len(some)
            if self.indexes is not None:
                self._usual += sum(map(self.indexes.size_of_items, some)) // len(some)
            if self._unprepared and len(entries) >= limits.ENDS_INDEXED_ROWS and self.movable:
                self._unprepared = False
                with suppress(SomaError):  # corrupt: its next use will report that
                    self._rows.count()

    def _load(self, most: int | None) -> None:
        """Load the table, or move it to disk if it turns out to be too large."""
        rows = self._rows
        if rows is None or not self.movable:
            super()._load(most)
            return
        room = self._cache.spare(self)
        fits = not self.rules.binary and self._may_fit(rows, room)
        while fits and self._loader is not None:
            super()._load(limits.ROWS_PER_TURN if most is None else most)
            self.measure()
            self._cache.update_resident_size(self)
            fits = self.size <= room and (self._loader is None or self._may_fit(rows, room))
            if most is not None:
                break
        if not fits:
            self._move(rows, self._open(rows, self._take_entries(), self._since))

    def _take_entries(self) -> dict[Key, TableEntry]:
        """Empty the in-memory table and return the entries that may stay cached.

        An unfinished load yields none, because checksums are only verified at its end.
        """
        entries, self._entries = self._entries, {}
        return entries if self._loader is None else {}

    def _may_fit(self, rows: RowStore, room: int) -> bool:
        """Estimate from the row count and the first rows whether the table fits in `room`.

        This avoids useless reads at startup. If other tables are on disk, a large table that is
        accessed by key is not worth loading.
        """
        if len(self._entries) > limits.ROWS_PER_TURN:
            return True
        most = room // (self._usual if self._entries else _LEAST)
        if self.by_key and self._cache.large:
            most = min(most, limits.STATES_BESIDE_DISK)
        return not rows.more_than(most)

    def move_to_disk(self, unstored: Unstored, revision: int, alone: bool = False) -> None:
        """Move the table to disk to free memory. See `DiskTable`.

        `alone` means that only local commits have changed it, so the stored row counts can be
        derived from memory unless entries expire.
        """
        rows = self._rows
        numbers = None if self._loader is not None else (self.visible(), self._hidden)
        assert rows is not None, "only a persistent table can move to disk"
        tickets = {**unstored, **dict.fromkeys(self.dead, 0)}
        if alone and numbers is not None and self.rules.ttl is None:
            rows.count(self._stored_counts(list(tickets)))  # reading all keys would block the node
        disk = self._open(rows, self._take_entries(), revision, tickets, numbers)
        self._move(rows, disk, same=numbers is not None)

    def _stored_counts(self, unstored: list[Key]) -> StoredCounts:
        here = [is_reserved_key(key) for key in unstored if key in self._entries]
        return StoredCounts(self.visible() - here.count(False), self._hidden - sum(here), unstored)

    def _open(
        self,
        rows: RowStore,
        entries: dict[Key, TableEntry],
        revision: int,
        unstored: Unstored | None = None,
        numbers: tuple[int, int] | None = None,
    ) -> DiskTable:
        # Otherwise its rows would count twice, and half of the cache would be evicted at once.
        self._cache.update_resident_size(self)
        share = self._cache.share_of(self)
        return DiskTable(
            rows, self._cache, entries, self._usual, unstored, numbers, revision, self.name, share
        )

    def _move(self, rows: RowStore, disk: DiskTable, same: bool = False) -> None:
        """Switch to `disk`. `same` means that the watchers have already seen all of its rows."""
        if self.log and self._loader is not None and (last := rows.last()) is not None:
            self._continue_log(last)
        self._loader = self._rest = self._sorted = None
        self._hidden, self._expiry, self.loading = 0, [], False
        self._disk, self.entry, self.has = disk, disk.entry, disk.has
        self.has_headers = True
        if self.state_counts is not None:  # they cover only in-memory rows
            self.state_counts.clear()
        if not same:
            self._notify_reset()

    # --- reading ---------------------------------------------------------------------------------

    def visible(self) -> int:
        """See `Table.visible`."""
        return super().visible() if self._disk is None else self._disk.visible()

    def total(self) -> int:
        """See `Table.total`."""
        return super().total() if self._disk is None else self._disk.total()

    @property
    def has_expiry_backlog(self) -> bool:
        """See `Table.has_expiry_backlog`."""
        return self._disk is not None and self._disk.has_expiry_backlog

    def held(self, key: Key) -> TableEntry | None:
        """See `Table.held`."""
        return self._entries.get(key) if self._disk is None else self._disk.entry(key, True)

    def header(self, key: Key) -> TableEntry | None:
        """See `Table.header`."""
        return self.entry(key) if self._disk is None else self._disk.header(key)

    def entries(self, keys: Sequence[Key]) -> list[tuple[Key, TableEntry]]:
        """See `Table.entries`."""
        return super().entries(keys) if self._disk is None else self._disk.entries(keys)

    def keys(
        self, after: Key | None = None, most: int | None = None, backwards: bool = False
    ) -> list[Key]:
        """See `Table.keys`."""
        if self._disk is None:
            return super().keys(after, most, backwards)
        return self._disk.keys(after, most, backwards)

    def items(
        self, after: Key | None = None, most: int | None = None, backwards: bool = False
    ) -> list[tuple[Key, TableEntry]]:
        """See `Table.items`."""
        if self._disk is None:
            return super().items(after, most, backwards)
        return self._disk.items(after, most, backwards)

    def scan(self) -> Iterator[tuple[Key, TableEntry]]:
        """See `Table.scan`."""
        return super().scan() if self._disk is None else self._disk.scan()

    def moment(self) -> Iterator[tuple[Key, TableEntry]]:
        """See `Table.moment`."""
        return super().moment() if self._disk is None else self._disk.moment()

    # --- writing ---------------------------------------------------------------------------------

    def put(self, key: Key, entry: TableEntry) -> TableEntry | None:
        """See `Table.put`. On disk this returns None, since `take_back` needs no old entry."""
        if self._disk is None:
            return Table.put(self, key, entry)  # faster than `super()`
        self._write(self._disk, key, entry)
        return None

    def drop(self, key: Key) -> TableEntry | None:
        """See `Table.drop`. On disk this returns None."""
        if self._disk is None:
            return super().drop(key)
        self._write(self._disk, key, None)
        return None

    def _drop_page(self, keys: Sequence[Key]) -> Iterable[TableEntry | None]:
        """On disk, the deleted rows are only counted, or else read in batches."""
        if (disk := self._disk) is None:
            return super()._drop_page(keys)
        is_watched = self.watchers or self.observer is not None or disk.needs_deleted_rows
        if is_watched or any(map(is_reserved_key, keys)):
            for batch in batched(keys, limits.KEYS_AT_ONCE, strict=False):
                with suppress(SomaError):  # see `_previous_entry`
                    disk.entries(batch)
                for key in batch:
                    self.drop(key)
        else:
            self.version += len(keys)
            self.shape += disk.delete_page(keys)
        return [None] * len(keys)

    @property
    def _needs_old_rows(self) -> bool:
        """Whether a watcher may use previous entries. An index does only while it is in memory."""
        owners = (getattr(watcher, "__self__", None) for watcher in self.watchers)
        return any(
            not isinstance(owner, TableIndex) or owner.has_entries_in_memory for owner in owners
        )

    def _previous_entry(self, disk: DiskTable, key: Key) -> TableEntry | None:
        """Return a key's previous entry for the watchers, even if it has expired.

        A read error does not fail the commit; the watchers are reset instead.
        """
        try:
            return disk.entry(key, True)
        except SomaError:
            self._notify_reset()
            return None

    def _notify_reset(self) -> None:
        for watcher in self.watchers:
            watcher(self, None, None, None)

    def _write(self, disk: DiskTable, key: Key, entry: TableEntry | None) -> None:
        needs_old_rows = bool(self.watchers) and self._needs_old_rows
        before = self._previous_entry(disk, key) if needs_old_rows else None
        self.version += 1
        if disk.write(key, entry):
            self.shape += 1
        if self.observer is not None:
            self.observer(self, key)
        if before is not None or entry is not None or not needs_old_rows:
            for watcher in self.watchers:
                watcher(self, key, before, entry)

    def expire(self, now: int) -> None:
        """See `Table.expire`. On disk, expired entries are hidden at once and deleted gradually."""
        if self._disk is None or self.strong:
            super().expire(now)
            return
        if self._disk.has_expiry_backlog and now < self._disk.now:
            self._notify_reset()  # hidden rows reappear
        for key in self._disk.take_expired(now, max(0, limits.ENDED_AT_ONCE - len(self.dead))):
            self._write(self._disk, key, None)
            self.dead.append(key)

    def overdue(self, now: int, most: int | None = None) -> list[Key]:
        """See `Table.overdue`."""
        return super().overdue(now, most) if self._disk is None else self._disk.overdue(now, most)

    def unflushed_keys(self) -> Iterable[Key]:
        """See `Table.unflushed_keys`."""
        return () if self._disk is None else self._disk.unflushed_keys()

    def unflushed_deletions(self) -> Set[Key]:
        """See `Table.unflushed_deletions`."""
        return frozenset() if self._disk is None else self._disk.unflushed_deletions()

    def queued(self, key: Key, ticket: int) -> None:
        """See `DiskTable.queued`."""
        if self._disk is not None:
            self._disk.queued(key, ticket)

    def requeue_expired(self, key: Key) -> None:
        """Delete a row with the next commit if it has expired, and a failed write has left it.

        Otherwise the row count would be wrong once the table moves to disk.
        """
        if self.rules.ttl is None or self.strong or self.loading or not self.resident:
            return
        with suppress(SomaError):  # corrupt: its next use will report that
            if key not in self._entries and self._rows is not None and self._rows.has(key):
                self.dead.append(key)

    def take_back(self, revision: int) -> None:
        """Discard the commits that are not on disk, as they will never be stored.

        `revision` must be one that no commit has used.
        """
        if self._disk is not None:
            self._disk.take_back(revision)
            self.dead = []
            self.version += 1
            self.shape += 1
            if self.observer is not None:
                self.observer(self, None)
            self._notify_reset()


def _all(
    rows: RowStore, revision: int, send_keepalives: Callable[[], None]
) -> Iterator[tuple[Key, TableEntry]]:
    last: Key | None = None
    while page := rows.page(last, limits.ROWS_PER_PAGE, False, 0):
        for key, entry in page:
            entry.revision = revision
            yield key, entry
        last = page[-1][0]
        send_keepalives()
