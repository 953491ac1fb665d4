"""A simulated disk that survives crashes, and a stand-in for the SQLite database on it.

Completed writes survive a crash, and a write in progress survives entirely or not at all. This
models SQLite in WAL mode, where each commit is one transaction and a torn tail is dropped when the
file is opened.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from random import Random
from typing import Any

from ..core.backends.sqlite.database import Changes, Row
from ..core.backends.sqlite.disk_health import StorageHealth, storage_error
from ..core.backends.sqlite.staging_tables import NEXT, STEPS
from ..core.backends.tables.cached_row import CachedRow
from ..core.backends.tables.disk_table import Items
from ..core.backends.tables.row_cache import size_of
from ..core.backends.tables.table import Table
from ..core.storage.index_entries import ChangedEntries
from ..core.storage.index_ranges import IndexRange
from ..core.storage.indexes import Index, key_of
from ..core.storage.rows import Key, TableEntry, is_reserved_key
from ..core.storage.value_codec import decode, encode

_PATH = Path("soma.db")


class SimulatedRows:
    """A `RowStore` on a simulated disk."""

    def __init__(self, rows: Mapping[Key, Row]) -> None:
        self._stored = rows

    def _rows(self) -> Mapping[Key, Row]:
        return self._stored

    def more_than(self, number: int) -> bool:
        return len(self._rows()) > number

    def count(self, known: object = None) -> tuple[int, int]:
        reserved = sum(map(is_reserved_key, self._rows()))
        return len(self._rows()) - reserved, reserved

    def last(self) -> Key | None:
        return max(self._rows(), default=None)

    def read(self, key: Key) -> CachedRow | None:
        row = self._rows().get(key)
        return None if row is None else _cached_row(row)

    def some(self, keys: Sequence[Key]) -> Items:
        return [(key, cached) for key in keys if (cached := self.read(key)) is not None]

    def count_of(self, keys: Sequence[Key]) -> int:
        return sum(map(self.has, keys))

    def has(self, key: Key, now: int = 0) -> bool:
        row = self._rows().get(key)
        return row is not None and not 0 < row[4] <= now

    def page(self, after: Key | None, most: int, backwards: bool, now: int) -> Items:
        found: Items = []
        for key in sorted(self._rows(), reverse=backwards):
            row = self._rows()[key]
            passed = after is None or (key < after if backwards else key > after)
            if passed and row is not None and not (now and 0 < row[4] <= now):
                found.append((key, _cached_row(row)))
                if len(found) == most:
                    break
        return found

    def keys(self, after: Key | None, most: int, backwards: bool, now: int) -> Items:
        return [(key, None) for key, _ in self.page(after, most, backwards, now)]

    def _expiries(self) -> Iterator[tuple[int, Key]]:
        return ((row[4], key) for key, row in self._rows().items() if row is not None and row[4])

    def over(self, now: int, most: int) -> list[Key]:
        return [key for end, key in sorted(self._expiries()) if end <= now][:most]

    def count_expired(self, now: int, without: Collection[Key]) -> int:
        expired = (key for end, key in self._expiries() if end <= now)
        return sum(not is_reserved_key(key) and key not in without for key in expired)

    def next_expiry(self, now: int) -> int:
        return min((end for end, _ in self._expiries() if end > now), default=0)


def _cached_row(row: tuple[Any, ...]) -> CachedRow:
    _, value, tag, written, expires = row
    return CachedRow(decode(tag, value), written, expires, size_of(tag, value))


class SimulatedIndex:
    """A `StoredIndex` that derives its entries from the stored rows when they are read."""

    def __init__(self, index: Index, rows: SimulatedRows, states: SimulatedRows | None) -> None:
        self.complete = False
        self._index = index
        self._sources = rows, states or SimulatedRows({})
        self._indexed: list[Mapping[Key, Row]] = [{}, {}]
        self._entries = ChangedEntries(())

    def build_some(self) -> bool:
        self.complete = True
        return False

    def saved_entries(self) -> None:
        return None

    def _current(self) -> ChangedEntries:
        rows, states = self._sources
        stored: list[Mapping[Key, Row]] = [dict(rows._rows()), dict(states._rows())]
        for old, new in zip(self._indexed, stored, strict=True):
            self._entries.stale.update((key, None) for key, _ in old.items() ^ new.items())
        self._entries.update(lambda key: self._index.entries(key, rows.read(key), states.read(key)))
        self._indexed = stored
        return self._entries

    def flags(self) -> int:
        return self._current().flags()

    def entries(self, wanted: IndexRange, limit: int | None, backwards: bool) -> list[bytes]:
        return self._current().entries(wanted, limit, backwards)

    def count(self, wanted: IndexRange, without: Collection[Key]) -> int:
        return sum(key_of(entry) not in without for entry in self._current().entries(wanted))


class SimulatedDisk:
    """Rows by table and key. `full` makes writes fail, and `slow` multiplies their latency."""

    def __init__(self, rng: Random) -> None:
        self.tables: dict[str, dict[Key, Row]] = {}
        self.full = False
        self.slow = 1
        self.writes = 0
        self.opens = 0
        self._rng = rng
        self._writing: Changes | None = None
        self._owner: SimulatedDatabase | None = None

    def open(self) -> SimulatedDatabase:
        """Open a database on this disk. Any database opened earlier can no longer write."""
        self.opens += 1
        self._owner = SimulatedDatabase(self)
        return self._owner

    def latency(self) -> int:
        """Draw the latency of a commit in ms: usually 1 to 3, occasionally much more."""
        base = 1 + int(self._rng.expovariate(1.0))
        if self._rng.random() < 0.01:
            base += self._rng.randint(10, 100)
        return base * self.slow

    def begin(self, changes: Changes) -> None:
        """Start a commit. Its outcome is undecided until `write` or `crash`."""
        if self._owner is not None:  # a task may outlive a crash, but its commit must not
            self._writing = changes

    def crash(self) -> None:
        """Simulate a crash, which randomly keeps or loses the commit in progress."""
        self._owner = None
        if self._writing is not None and not self.full and self._rng.random() < 0.5:
            self._store(self._writing)
        self._writing = None

    def wipe(self) -> None:
        """Crash and erase the disk."""
        self.crash()
        self.tables = {}

    def copy(self) -> dict[str, dict[Key, Row]]:
        """Return a snapshot of the disk's contents."""
        return {name: dict(rows) for name, rows in self.tables.items()}

    def roll_back(self, copy: dict[str, dict[Key, Row]]) -> None:
        """Crash and restore the disk from a snapshot."""
        self.crash()
        self.tables = copy

    def write(self, owner: SimulatedDatabase, changes: Changes) -> None:
        """Store `changes` atomically. Raises SomaError if the disk is full or `owner` is dead."""
        if owner is not self._owner:
            raise storage_error(f"cannot write '{_PATH}': the node is dead")
        self._writing = None
        if self.full:
            raise storage_error(f"cannot write '{_PATH}': database or disk is full")
        self._store(changes)

    def _store(self, changes: Changes) -> None:
        self.writes += 1
        for (name, _), row in changes.items():
            if name == STEPS and row is not None:
                self._swap_tables(row[0], row[1])
        for (name, key), row in changes.items():
            if name == STEPS:
                continue
            table = self.tables.setdefault(name, {})
            if row is None:
                table.pop(key, None)
            else:
                table[key] = row

    def _swap_tables(self, name: str, what: str) -> None:
        """Apply a staging step (see `backends.sqlite.staging_tables`)."""
        successor = self.tables.pop(name + NEXT, None)
        if what == "take":
            if successor is not None:
                self.tables[name] = successor
        elif what != "give up":
            self.tables[name + NEXT] = {}


class SimulatedDatabase:
    """The interface of `backends.sqlite.database.Database` on a `SimulatedDisk`.

    Rows of `[encrypted]` slots are stored unencrypted.
    """

    built_entries = 0

    def __init__(self, disk: SimulatedDisk) -> None:
        self.path = _PATH
        self.disk = disk
        self.opens = disk.opens
        self.condition = StorageHealth()
        self.on_wait = lambda: None

    def prepare(self, tables: Iterable[Table]) -> None:
        """Create the tables that do not exist yet."""
        for table in tables:
            self.disk.tables.setdefault(table.name, {})

    def load(self, table: Table) -> Iterator[tuple[Key, TableEntry]]:
        """Yield a table's entries in order of first insertion."""
        for key, value, tag, written, expires in self.rows(table):
            yield key, TableEntry(decode(tag, value), written, expires)

    def rows_of(self, table: Table, successor: bool = False) -> SimulatedRows:
        """Return a reader for the rows of a table or, with `successor`, of its staging table."""
        name = table.name + NEXT if successor else table.name
        return SimulatedRows(self.disk.tables.setdefault(name, {}))

    def rows(self, table: Table) -> list[tuple[Any, ...]]:
        """Return a table's rows in their stored form."""
        return [row for row in self.disk.tables.get(table.name, {}).values() if row is not None]

    def count(self, name: str, now: int) -> int:
        rows = self.disk.tables.get(name, {}).values()
        return sum(row is not None and not 0 < row[4] <= now for row in rows)

    def table_names(self) -> list[str]:
        return list(self.disk.tables)

    def has_encrypted_rows(self, table: Table) -> bool:
        return False

    def stored_page(self, table: Table, after: Key | None, most: int) -> list[Any]:
        """Return the rows that follow a key in their stored form."""
        return sorted(row for row in self.rows(table) if after is None or row[0] > after)[:most]

    def has_integer_keys(self, table: Table) -> bool:
        """Return whether a table's stored keys are integers."""
        return not any(isinstance(key, str) for key in self.disk.tables.get(table.name, {}))

    def rewrite(self, table: Table, rows: Iterable[Row]) -> None:
        """Replace all rows of a table."""
        anew = {row[0]: row for row in rows if row is not None}
        stored = self.disk.tables.setdefault(table.name, {})  # updated in place, for open readers
        stored.clear()
        stored.update(anew)

    def row(self, table: Table, key: Key, entry: TableEntry) -> Row:
        """Encode an entry as a row. Raises SomaError if the value cannot be stored."""
        tag, stored = encode(entry.value)
        return (key, stored, tag, entry.written, entry.expires)

    def write(self, changes: Changes) -> None:
        """Store `changes` atomically. Raises SomaError on failure."""
        self.disk.write(self, changes)

    def index_storage(self) -> SimulatedDatabase:
        return self

    def index(self, index: Index, rows: Any, states: Any) -> SimulatedIndex:
        return SimulatedIndex(index, rows, states)

    def build_reason(self, rows: object) -> str:
        return "they are simulated"

    def keep_only(self, used: object, saved: object = ()) -> None:
        """Do nothing: simulated indexes take no space."""

    def are_snapshots_due(self, indexes: object, tolerated_rows: int) -> bool:
        return False

    def save(self, indexes: object) -> Iterator[bool]:
        return iter(())

    def recover(self) -> None:
        """Do nothing: every write tries the disk again."""

    def purge_replaced_rows(self) -> bool:
        """Return False: replaced tables leave no rows to purge."""
        return False

    def scrub(self, table: Table, after: Key | None, most: int) -> list[Any]:
        """Return an empty list: simulated rows are never corrupted."""
        return []

    def cipher(self) -> None:
        return None

    def proof(self) -> bytes | None:
        """Return None: nothing is encrypted."""
        return None

    def close(self) -> None:
        """Do nothing: there is no file to close."""
