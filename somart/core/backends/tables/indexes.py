"""The indexes of a table on this node (design/storage.md).

A table in memory has its entries in memory. They are built from a snapshot and the rows that differ
from it, and change with the rows. A table on disk has them in the database, which writes them
together with the rows; the rows that are not stored yet are overlaid. An index is built a page at a
time, and is used once it is complete.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Set
from itertools import islice
from typing import Any, NamedTuple, Protocol

from ...base import limits
from ...errors import SomaError
from ...model.query import is_searched
from ...model.slot_properties import SlotRules
from ...storage.index_entries import ChangedEntries, SortedEntries
from ...storage.index_questions import EntriesOf, Listing
from ...storage.index_ranges import IndexIncomplete, IndexRange, IndexUnusable
from ...storage.indexes import Index, index_of, without_rows
from ...storage.rows import Key, TableEntry

_SCAN_SPEEDUP = 8
"""How many times longer it takes to index a row in memory than to scan it."""
_FILTER_SPEEDUP = 24
"""How many times longer it takes to remove an entry than to pass it in a filter."""
_ENTRY_BYTES = 80
_FEW = 100
"""Up to this many entries are counted by reading them."""


class SavedEntries(NamedTuple):
    """The sorted entries of a table. They do not hold for the stored rows of `changed_keys`."""

    entries: list[bytes]
    changed_keys: Collection[Key]


class StoredIndex(Protocol):
    """The entries of the stored rows of a table. Reads raise IndexUnusable."""

    @property
    def complete(self) -> bool: ...

    def build_some(self) -> bool:
        """Index a page of rows, and return whether the next call can continue."""

    def saved_entries(self) -> SavedEntries | None:
        """Return all entries if it is complete, and otherwise its snapshot if it has one."""

    def flags(self) -> int: ...

    def entries(self, wanted: IndexRange, limit: int | None, backwards: bool) -> list[bytes]: ...

    def count(self, wanted: IndexRange, without: Collection[Key]) -> int:
        """Count the entries of a range, except those of some rows."""


class IndexStorage(Protocol):
    """The stored indexes of a database."""

    built_entries: int
    """How many entries its builds have computed."""

    def index(self, index: Index, rows: Any, states: Any) -> StoredIndex:
        """Return an index of one of the database's `RowStore`s. Building it creates it."""

    def build_reason(self, rows: Any) -> str:
        """Return why indexes of a `RowStore` have to be built."""

    def keep_only(self, used: Collection[StoredIndex], saved: Collection[StoredIndex] = ()) -> None:
        """Drop all indexes but `used` and all snapshots but `saved`, if that is possible now."""

    def are_snapshots_due(self, indexes: Collection[Any], tolerated_rows: int) -> bool:
        """Return whether an index lacks a snapshot, or more rows than these have changed since."""

    def save(self, indexes: Mapping[Any, Callable[[], SavedEntries | None]]) -> Iterator[bool]:
        """Save what each function returns as its index's snapshot. Yield True after each step."""


class IndexedTable(Protocol):
    """What an index reads from its table. `Table` documents the members."""

    rules: SlotRules
    version: int
    loading: bool
    dead: list[Key]
    entry: Callable[[Key], TableEntry | None]
    watchers: tuple[Any, ...]

    @property
    def resident(self) -> bool: ...

    @property
    def stored_rows(self) -> object: ...

    def ready(self) -> None: ...

    def total(self) -> int: ...

    def held(self, key: Key) -> TableEntry | None: ...

    def keys(self) -> list[Key]: ...

    def unflushed_keys(self) -> Iterable[Key]: ...

    def unflushed_deletions(self) -> Set[Key]: ...


class IndexHost[Hosted: IndexedTable](Protocol):
    """The engine that owns a table."""

    clock: Callable[[], int]
    notify: Callable[[str], None]

    def index_storage(self) -> IndexStorage | None:
        """Return None without a database."""

    def unstored_keys(self, table: Hosted) -> Iterable[Key]: ...


class DiskEntries:
    """A stored index under the entries of the rows that may not be stored yet."""

    def __init__(self, stored: StoredIndex, recent: ChangedEntries) -> None:
        self._stored = stored
        self._recent = recent

    def flags(self) -> int:
        return self._stored.flags() | self._recent.flags()

    def entries(
        self, wanted: IndexRange, limit: int | None = None, backwards: bool = False
    ) -> list[bytes]:
        if not self._recent.by_key:
            return self._stored.entries(wanted, limit, backwards)
        recent = self._recent.entries(wanted, limit, backwards)
        return self._recent.over(self._read_stored, EntriesOf(wanted, limit, backwards), recent)

    def _read_stored(self, question: Listing[bytes]) -> list[bytes]:
        return self._stored.entries(question.range, question.limit, question.backwards)

    def count(self, wanted: IndexRange) -> int:
        recent = self._recent
        if recent.by_key and (few := len(self.entries(wanted, _FEW))) < _FEW:
            return few
        return self._stored.count(wanted, recent.by_key) + recent.count(wanted)


class TableIndex[Indexed: IndexedTable]:
    """One index of `table`, with the states in `machine` if it has any.

    After a move to disk, the entries in memory stay in use until the stored ones are complete.
    """

    def __init__(
        self, index: Index, table: Indexed, machine: Indexed | None, host: IndexHost[Indexed]
    ) -> None:
        self.index, self.table, self.machine = index, table, machine
        self._host = host
        self._rows_built_in_memory = 0
        self._postponed_until = 0
        self._sources = (table,) if machine is None else (table, machine)
        self.reset()
        for source in self._sources:
            source.watchers += (self._changed,)

    def reset(self) -> None:
        """Discard everything that was derived from the tables."""
        self._memory = SortedEntries()
        self._unindexed: dict[Key, None] | None = None
        """The rows whose entries the memory lacks, or None unless a build there has begun."""
        self._is_in_memory = False
        self.is_from_snapshot = False
        self._stored: StoredIndex | None = None
        self._recent: ChangedEntries | None = None
        self._paced_at = self.table.version
        self._removed: set[Key] = set()
        """The rows that are about to be deleted, and whose entries have left the memory already."""

    @property
    def has_entries_in_memory(self) -> bool:
        return self._unindexed is not None

    def entries_of(self, key: Key) -> list[bytes]:
        """Return the current entries of a row, even if it has expired. Raises SomaError."""
        return self.index.entries(key, self.table.held(key), self._state(key))

    def _state(self, key: Key) -> TableEntry | None:
        return None if self.machine is None else self.machine.entry(key)

    def _changed(
        self, table: Indexed, key: Key, old: TableEntry | None, new: TableEntry | None
    ) -> None:
        if key is None:
            self.reset()
        if self._recent is not None:
            self._recent.stale[key] = None
        if self._unindexed is None:
            # The index of a new table is complete from the start. A larger one must not begin
            # from its snapshot here, since the keys of this commit are not yet known as unstored.
            if key is not None and self.table.total() == 1 and not table.loading:
                self.build_some()
            return
        if key in self._unindexed:
            return
        if key in self._removed:
            self._removed.remove(key)
            return
        entries = self.index.entries
        try:
            if table is not self.table:
                row = self.table.held(key)
                self._memory.replace(entries(key, row, old), entries(key, row, new))
            elif not self.index.is_unaffected(old, new):
                state = self._state(key)
                self._memory.replace(entries(key, old, state), entries(key, new, state))
        except SomaError, ValueError:  # a row is corrupt, but the commit stands
            self.reset()

    def before_deleting(self, keys: Set[Key]) -> bool:
        """Remove the entries of many rows at once. Nothing else may happen before they go.

        Returns whether the index needs to hear no more of them.
        """
        if self._recent is not None:
            self._recent.stale.update(dict.fromkeys(keys))
        if not self._is_in_memory or self._memory.flags():
            return not (self.has_entries_in_memory or self.table.resident)
        if len(keys) * _FILTER_SPEEDUP >= self.table.total():
            self._memory.drop_rows(keys)
            return True
        if self.index.has_one_entry:
            remaining = set(keys)
            try:
                self._memory.remove_runs(remaining, self.entries_of)
            except SomaError:  # a row is corrupt, but the commit stands
                self.reset()
                return False
            if not remaining:
                return True
            self._removed = set(keys) - remaining
        return False

    def purge(self) -> bool:
        """Finish the work of `before_deleting`, and return whether any was left."""
        return self._memory.purge()

    # --- building ---------------------------------------------------------------------------------

    @property
    def has_words(self) -> bool:
        return any(is_searched(str(column.spec)) for column in self.index.columns)

    def postpone(self, milliseconds: int) -> None:
        """Store no entries for a while. Queries scan meanwhile, unless the table is in memory."""
        self._postponed_until = self._host.clock() + milliseconds

    def resume(self) -> None:
        self._postponed_until = 0

    @property
    def is_postponed(self) -> bool:
        return self._postponed_until > 0 and self._host.clock() < self._postponed_until

    def stored(self) -> StoredIndex | None:
        """Return its stored form, unless it is postponed, encrypted or known to fit in memory."""
        is_in_memory = self.table.resident and not self.table.loading
        return None if is_in_memory or self.is_postponed else self.storable()

    def storable(self) -> StoredIndex | None:
        """Return what the database has or could have of it, unless its rows are encrypted."""
        table, machine = self.table, self.machine
        if self._stored is None and all(
            one.stored_rows is not None and not one.rules.encrypted for one in self._sources
        ):
            storage, states = self._host.index_storage(), machine and machine.stored_rows
            self._stored = (
                None if storage is None else storage.index(self.index, table.stored_rows, states)
            )
        return self._stored

    @property
    def complete(self) -> bool:
        if self._is_in_memory or self.table.resident:
            return self._is_in_memory
        return (stored := self.stored()) is not None and stored.complete

    def build_some(self) -> bool:
        """Index one more page of rows, which takes milliseconds. Returns whether more remain."""
        if self.table.resident:
            try:
                return not (self._is_in_memory or self.table.loading) and self._build_in_memory()
            except SomaError:  # the states are corrupt, which their next use reports
                return False
        stored = self.stored()
        has_more = stored is not None and not stored.complete and stored.build_some()
        self.is_from_snapshot = False
        if stored is None or stored.complete or not self._is_in_memory:
            self._memory, self._unindexed, self._is_in_memory = SortedEntries(), None, False
        return has_more

    def _build_in_memory(self) -> bool:
        if self.machine is not None:
            self.machine.ready()
        if self._unindexed is None:
            if self._restore_snapshot():
                return True
            self._unindexed = dict.fromkeys(reversed(self.table.keys()))
        unindexed = self._unindexed
        budget = limits.INDEX_STEP_ENTRIES
        for key in list(islice(reversed(unindexed), limits.ROWS_PER_PAGE)):
            if budget <= 0:
                break
            entries = self.entries_of(key)
            self._memory.replace([], entries)
            unindexed.popitem()
            self._rows_built_in_memory += 1
            budget -= len(entries)
        self._is_in_memory = not unindexed
        return not self._is_in_memory

    def _restore_snapshot(self) -> bool:
        """Begin a build with the saved entries that still hold. Return False if there are none."""
        storage = self.snapshot_storage()
        if storage is None or (saved := storage.saved_entries()) is None:
            return False
        self._unindexed = dict.fromkeys([*saved.changed_keys, *self._unstored_keys()])
        self._memory = SortedEntries(without_rows(saved.entries, self._unindexed))
        self.is_from_snapshot = True
        return True

    def written(self) -> None:
        """Handle stored commits. The build outpaces a bulk load, to free the memory."""
        self._recent = None
        while (
            self._is_in_memory
            and not self.table.resident
            and self.table.version > self._paced_at + limits.ROWS_PER_PAGE // 2
        ):
            self._paced_at = max(
                self._paced_at + (limits.ROWS_PER_PAGE + 1) // 2,
                self.table.version - 4 * limits.ROWS_PER_PAGE,
            )
            self.build_some()

    # --- snapshots --------------------------------------------------------------------------------

    def snapshot_storage(self) -> StoredIndex | None:
        """Return the holder of its snapshot, unless the table is on disk or small."""
        table = self.table
        is_worthwhile = table.loading or table.total() >= limits.INDEX_SNAPSHOT_ROWS
        return self.storable() if table.resident and is_worthwhile else None

    @property
    def entries_in_memory(self) -> int:
        return len(self._memory)

    def snapshot(self) -> SavedEntries | None:
        """Return a copy of its entries in memory, if they are complete."""
        if not self._is_in_memory:
            return None
        return SavedEntries(self._memory.all(), self._unstored_keys())

    def _unstored_keys(self) -> list[Key]:
        """Return the keys whose stored rows or states may differ from the current ones."""
        return [
            *(*self._host.unstored_keys(source), *source.unflushed_keys(), *source.dead)
            for source in self._sources
        ]

    # --- reading ----------------------------------------------------------------------------------

    def source(self) -> SortedEntries | DiskEntries:
        """Return the entries of a loaded table. Raises IndexUnusable or SomaError.

        If they are incomplete, it first builds for no longer than a scan is going to take.
        """
        if not (self._is_in_memory or self.complete):
            rows = max(limits.ROWS_PER_PAGE, self.table.total() // _SCAN_SPEEDUP + 1)
            goal = self._rows_built_in_memory + rows
            while self.build_some() and self.table.resident and self._rows_built_in_memory < goal:
                pass
        if self._is_in_memory:
            return self._memory
        stored = self.stored()
        if stored is None and self._unindexed is None:
            raise IndexUnusable
        if stored is None or not stored.complete:
            raise IndexIncomplete(self.build_some, lambda: self.complete)
        if self._recent is None:
            self._recent = ChangedEntries(self._unstored_keys())
        if len(self._recent.stale) > limits.ROWS_PER_PAGE:
            self._recent.skip_deleted(self.table.unflushed_deletions())
        self._recent.update(self.entries_of)
        return DiskEntries(stored, self._recent)


class TableIndexes[Indexed: IndexedTable](dict[str, TableIndex[Indexed]]):
    """The indexes of one table, by their texts."""

    def __init__(self, table: Indexed, host: IndexHost[Indexed]) -> None:
        self._table = table
        self._host = host

    def add(self, index: Index, machine: Indexed | None) -> None:
        if index.text not in self:
            self[index.text] = TableIndex(index, self._table, machine, self._host)

    def stored(self) -> list[StoredIndex]:
        """Return the stored indexes that are in use, or that a build in memory will start from."""
        in_use = [index.stored() for index in self.values()]
        unbuilt = [index for index in self.values() if not index.has_entries_in_memory]
        return list(filter(None, [*in_use, *map(TableIndex.snapshot_storage, unbuilt)]))

    def saved(self) -> list[StoredIndex]:
        """Return the indexes that should have snapshots."""
        return list(filter(None, map(TableIndex.snapshot_storage, self.values())))

    def written(self) -> None:
        for one in self.values():
            one.written()

    def before_deleting(self, keys: Set[Key]) -> list[object]:
        """Return the watchers that need to hear no more of these rows."""
        return [index._changed for index in self.values() if index.before_deleting(keys)]

    def size_of_items(self, row: TableEntry) -> int:
        """Estimate the memory for the entries of a row's items, which can exceed the row's own."""
        columns = (*one.index.columns for one in self.values())
        lists = [index_of(str(column.spec)) for column in columns if column.has_items]
        return _ENTRY_BYTES * sum(len(index.entries("", row)) for index in lists)
