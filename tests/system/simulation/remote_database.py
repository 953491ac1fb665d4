"""A database server in memory, for `remote_store.py`. It shares no code with the real backends.

A commit copies the tables that it writes, so a snapshot is just the mapping of tables at one time.
Reads are functions of a snapshot, and are validated by evaluating them again.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from sys import maxsize
from typing import Any, NamedTuple

from somart.core.model.slot_properties import SlotRules
from somart.core.storage.entities import HistoryRecord
from somart.core.storage.index_questions import IndexReader, IndexRow, RowsOf
from somart.core.storage.indexes import FIRST, flags_of
from somart.core.storage.interface import KeyRange
from somart.core.storage.rows import Item, Key, TableEntry, TransitionEntry, is_reserved_key
from somart.core.storage.table_writes import TableWrites


@dataclass(eq=False)
class RemoteTable:
    """A `TableHandle`."""

    name: str
    rules: SlotRules
    log: bool
    strong: bool = True
    remote: bool = True
    has_headers: bool = False
    merges_increments: bool = False
    many: int = maxsize
    on_many: Callable[[int], None] = field(default=lambda _count: None)

    @property
    def durable(self) -> bool:
        return self.rules.persistent


class Snapshot(NamedTuple):
    """The rows of all tables at one moment, and the time by which some of them have expired."""

    tables: Mapping[str, Mapping[Key, TableEntry]]
    now: int

    def get(self, table: str, key: Key) -> TableEntry | None:
        entry = self.tables.get(table, {}).get(key)
        return None if entry is None or 0 < entry.expires <= self.now else entry

    def scan(self, table: str, wanted: KeyRange) -> list[Item]:
        after, before, limit, last, *_ = wanted
        found = [
            (key, entry)
            for key in sorted(self.tables.get(table, {}))
            if (entry := self.get(table, key)) is not None and not is_reserved_key(key)
            if (after is None or key > after) and (before is None or key < before)
            if wanted.among is None or key in wanted.among
        ]
        if limit is None:
            return found
        return found[max(0, len(found) - limit) :] if last else found[:limit]

    def keys(self, table: str, wanted: KeyRange) -> list[Key]:
        return [key for key, _ in self.scan(table, wanted)]

    def count(self, table: str) -> int:
        return len(self.scan(table, KeyRange()))


class SnapshotIndex(IndexReader):
    """An index of a table in a snapshot, which is computed from all its rows."""

    def __init__(self, snapshot: Snapshot, table: str) -> None:
        self._snapshot, self._table = snapshot, table

    def scan(self, question: RowsOf) -> list[IndexRow]:
        snapshot, wanted, rows = self._snapshot, question.range, []
        for key, row in snapshot.scan(self._table, KeyRange()):
            for entry in wanted.index.entries(key, row, snapshot.get(wanted.index.machine, key)):
                if entry < FIRST:
                    self.flags |= flags_of(entry)
                elif wanted.has(entry):
                    rows.append((entry, row))
        return question.merged([rows])


Read = Callable[[Snapshot], Any]
"""A read request. Its results compare equal if they hold the same entries."""

Rank = tuple[int, int]
"""A row's place in the eviction order: its number of uses under `lfu`, then its age."""


class RemoteDatabase:
    """The data that several stores share. `clock` returns Unix milliseconds."""

    def __init__(self, clock: Callable[[], int]) -> None:
        self.clock = clock
        self.tables: Mapping[str, Mapping[Key, TableEntry]] = {}
        self.histories: dict[tuple[str, Key], list[HistoryRecord]] = {}
        self.ranks: dict[str, dict[Key, Rank]] = {}
        self.listeners: list[Callable[[str, Key], None]] = []
        self._sequence = 0

    def next_number(self) -> int:
        """Return a number that is greater than all earlier ones."""
        self._sequence += 1
        return self._sequence

    def snapshot(self) -> Snapshot:
        """Return the current state."""
        return Snapshot(self.tables, self.clock())

    def use(self, table: RemoteTable, ranks: dict[Key, Rank], key: Key) -> None:
        """Move a row in an eviction order, because it was read or replaced."""
        if key in ranks and table.rules.evict == "lru":
            ranks[key] = 0, self.next_number()
        elif key in ranks and table.rules.evict == "lfu":
            ranks[key] = ranks[key][0] + 1, ranks[key][1]

    def apply(
        self, writes: Mapping[RemoteTable, TableWrites], uses: Sequence[tuple[RemoteTable, Key]]
    ) -> None:
        """Apply a validated commit, and notify the listeners."""
        for table, key in uses:
            self.use(table, self.ranks.get(table.name, {}), key)
        changed = {table.name: self._written(table, one.data) for table, one in writes.items()}
        self.tables = {**self.tables, **changed}
        for table, pending in writes.items():
            for key in pending.data:
                for listener in self.listeners:
                    listener(table.name, key)

    def _written(
        self, table: RemoteTable, data: Mapping[Key, TableEntry | None]
    ) -> dict[Key, TableEntry]:
        rows, ranks = dict(self.tables.get(table.name, {})), self.ranks.setdefault(table.name, {})
        for key, entry in data.items():
            key = self.next_number() if table.log and entry is not None else key
            if entry is None:
                rows.pop(key, None)
                ranks.pop(key, None)
                self.histories.pop((table.name, key), None)
                continue
            if key in rows and 0 < rows[key].expires <= entry.written:
                ranks.pop(key, None)  # it had expired, so this is an insertion
            rows[key] = TableEntry(entry.value, entry.written, entry.expires, self.next_number())
            if key not in ranks or table.rules.evict == "lru":
                ranks[key] = 0, self.next_number()
            if isinstance(entry, TransitionEntry):
                steps = [
                    HistoryRecord(at, to, c.handler, c.by, n)
                    for _, to, at, c, n in entry.transitions
                ]
                self.histories.setdefault((table.name, key), []).extend(steps)
        return rows
