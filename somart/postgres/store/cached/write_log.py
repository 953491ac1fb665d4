"""A sequence of writes that are not stored yet, and their net effect on each index. No I/O."""

from bisect import bisect_left, insort
from collections.abc import Container, Iterable, Iterator, Sequence

from ....core.storage.indexes import FIRST, index_key_of
from ....core.storage.rows import Key, RowHeader, TableEntry, is_reserved_key
from ..layout.table import PostgresTable, RowId, Write
from .cache import Cache, version_of
from .range_cache import CachedIndex, Change, between
from .ranges import Request


class WriteLog:
    """The writes `by_table` in their order, with the `first` and the `last` of each row."""

    def __init__(self, cache: Cache) -> None:
        self.cache = cache
        self.by_table: dict[PostgresTable, list[Write]] = {}
        self.first: dict[RowId, Write] = {}
        self.last: dict[RowId, Write] = {}
        self._changes: dict[CachedIndex, IndexChanges] = {}

    def extend(self, writes: Iterable[Write]) -> None:
        for write in writes:
            self.by_table.setdefault(write.table, []).append(write)
            self.first.setdefault(row := (write.table, write.key), write)
            self.last[row] = write

    def changes(self, index: CachedIndex) -> IndexChanges:
        """Return the effect on an index. Each write is examined once."""
        if (found := self._changes.get(index)) is None:
            found = self._changes[index] = IndexChanges(index)
        if self.last:
            found.update(self)
        return found

    def all_changes(self, ignored: Container[PostgresTable] = ()) -> Iterator[IndexChanges]:
        """Yield the effects on all indexes and key orders in which a row moves."""
        ranges = self.cache.ranges
        indexes = [ranges.of(t, index) for t in self.by_table for index in (None, *t.indexes)]
        indexes += [one for one in ranges.indexes.values() if one.machine in self.by_table]
        wanted = (index for index in dict.fromkeys(indexes) if index.table not in ignored)
        return (changes for index in wanted if (changes := self.changes(index)).by_key)

    def stored(
        self, row: RowId, guesses: dict[RowId, int], needs_value: bool = True
    ) -> TableEntry | None:
        """Return a row as it was before the writes. Unless they read it, that is a guess."""
        write = self.first.get(row)
        if write is not None and (write.knows_replaced(needs_value) or write.is_new_record):
            return write.replaced
        known = self.cache.rows.get(row)
        entry = None if known is None else known.entry
        if needs_value and type(entry) is RowHeader:
            entry = None  # as if it were not cached
        guesses[row] = version_of(entry)
        return entry


class IndexChanges:
    """How a log moves rows in one index, `by_key`, and the `markers` that it adds.

    The old positions hold if the stored rows have the versions `old_guesses`, and the new ones if
    they have `new_guesses`. The latter are the unwritten rows and states of an index with states.
    """

    def __init__(self, index: CachedIndex) -> None:
        self.index = index
        self.by_key: dict[Key, Change] = {}
        self.markers: set[bytes] = set()
        self.old_guesses: dict[RowId, int] = {}
        self.new_guesses: dict[RowId, int] = {}
        self._sorted: tuple[list[bytes], list[bytes]] | None = None
        """All old and all new positions, once a range has been asked for."""
        self._examined = dict.fromkeys(filter(None, (index.table, index.machine)), 0)

    def update(self, log: WriteLog) -> None:
        """Take the writes into account that the log has gained."""
        for table, examined in self._examined.items():
            writes = log.by_table.get(table, ())
            self._examined[table] = len(writes)
            for write in writes[examined:]:
                if write.key in self.by_key or not self._is_unaffected(write):
                    self._move(log, write)

    def _is_unaffected(self, write: Write) -> bool:
        table, index = self.index.table, self.index.index
        if write.replaced is None or write.entry is None or table.rules.ttl is not None:
            return is_reserved_key(write.key)
        return index is None or (
            write.table is table and index.is_unaffected(write.replaced, write.entry)
        )

    def _move(self, log: WriteLog, write: Write) -> None:
        key, index, machine = write.key, self.index.index, self.index.machine
        earlier, row = self.by_key.get(key), write.entry
        old_row, old = (earlier.old_row, earlier.old) if earlier else self._stored(log, key)
        if machine is not None:
            last, rows = log.last, [(self.index.table, key), (machine, key)]
            row, state = (
                last[r].entry if r in last else log.stored(r, self.new_guesses) for r in rows
            )
            new = self._positions(key, row, state)
        else:
            new = self._positions(key, row, None) if index is None else write.entries(index)
        if index is not None and new and new[-1] < FIRST:
            *new, marker = new
            self.markers.add(index_key_of(marker))
        self.by_key[key] = Change(old, new, write.version, old_row, row)
        if self._sorted is not None:
            all_old, all_new = self._sorted
            if not earlier:
                for position in old:
                    insort(all_old, position)
            if earlier:
                for position in earlier.new:
                    del all_new[bisect_left(all_new, position)]
            for position in new:
                insort(all_new, position)

    def _stored(self, log: WriteLog, key: Key) -> tuple[TableEntry | None, Sequence[bytes]]:
        """Return a row and its positions before the writes."""
        index, guesses = self.index, self.old_guesses
        needs_value = index.index is not None and index.index.reads_values
        if (row := log.stored((index.table, key), guesses, needs_value)) is not None:
            state = log.stored((index.machine, key), guesses) if index.machine else None
            positions = self._positions(key, row, state)
            return row, [
                position for position in positions if index.index is None or position >= FIRST
            ]
        if key in index.by_key and (index.table, key) in guesses:
            guesses[index.table, key] = -1  # it exists, and no version would prove these positions
            return None, list(index.by_key[key])
        return None, ()

    def _positions(self, key: Key, row: TableEntry | None, state: TableEntry | None) -> list[bytes]:
        if self.index.index is not None:
            return self.index.index.entries(key, row, state)
        return [] if row is None else [self.index.table.encode_key(key)]

    def within(self, request: Request) -> tuple[list[bytes], list[bytes]]:
        """Return the old and the new positions of unexpired rows in a range, in ascending order."""
        if not self.by_key:
            return [], []
        if self._sorted is None:
            changes = self.by_key.values()
            self._sorted = (
                sorted(*change.old for change in changes),
                sorted(*change.new for change in changes),
            )
        old = between(self._sorted[0], request.low, request.high)
        new = between(self._sorted[1], request.low, request.high)
        if self.index.table.rules.ttl is not None:
            key_of, by_key = self.index.key_of, self.by_key
            old = [one for one in old if not request.hides(by_key[key_of(one)].old_row)]
            new = [one for one in new if not request.hides(by_key[key_of(one)].new_row)]
        return old, new

    def unmoved(self, positions: list[bytes]) -> list[bytes]:
        """Return the positions of the rows that the log leaves where they are."""
        key_of, by_key = self.index.key_of, self.by_key
        return [one for one in positions if key_of(one) not in by_key] if by_key else positions
