"""Saves the indexes of tables in memory, so that a start need not compute them (design/storage.md).

A snapshot has the sorted entries of one index, in blobs. Its `next_key` in the catalog is the
number of a change log, in which triggers list the keys of the rows that may differ from it.
"""

from collections.abc import Collection, Iterator
from itertools import product
from typing import Any, NamedTuple
from unicodedata import unidata_version
from zlib import crc32

import apsw
from msgspec import msgpack

from ...base import limits
from ...storage.indexes import FORMAT, Index, index_of
from ..tables.indexes import SavedEntries
from .index_catalog import EVENTS, BuildReason, register, remove, triggers_of

_LOG = "change log 1"
_SNAPSHOT = f"snapshot 1, entries {FORMAT}"
_ROWS_OF_EVENT = {"INSERT": ["NEW"], "UPDATE": ["OLD", "NEW"], "DELETE": ["OLD"]}


class Sources(NamedTuple):
    """The SQL tables of an index's rows and of its states, or "" if it has none."""

    rows: str
    states: str


class _Snapshot(NamedTuple):
    number: int
    log: int


def _format_of(index: Index) -> str:
    return f"{_SNAPSHOT}, Unicode {unidata_version}" if index.uses_unicode else _SNAPSHOT


class IndexSnapshots:
    """The snapshots of a file. Methods need its lock, and raise apsw.Error.

    It adds to `reasons` why the indexes of an SQL table have lost their snapshots.
    """

    def __init__(self, connection: apsw.Connection, reasons: dict[str, BuildReason]) -> None:
        self._connection, self._reasons = connection, reasons
        self._run: Any = connection.execute
        self.saved: dict[tuple[Index, Sources], _Snapshot] = {}
        self.logs: dict[int, Sources] = {}
        self._numbers: set[int] = set()
        """All its numbers in the catalog, also those that are unfinished or no longer needed."""

    def load(self, number: int, text: str, rows: str, states: str, format: str, log: Any) -> bool:
        """Take a row of the catalog, after those with lower numbers. Return False for an index."""
        sources = Sources(rows, states)
        if format == _LOG:
            if len(triggers_of(self._connection, number)) == len(EVENTS) * (1 + bool(states)):
                self.logs[number] = sources
            else:  # a table that was recreated has lost its triggers
                self._reasons[rows] = BuildReason.FOREIGN_WRITE
        elif not str(format).startswith(_SNAPSHOT):
            return False
        elif log in self.logs:
            try:
                index = index_of(text)
            except ValueError:  # its expression has another revision
                index = None
            if index is not None and format == _format_of(index):
                self.saved[index, sources] = _Snapshot(number, log)
            else:
                self._reasons[rows] = BuildReason.OTHER_RULES
        self._numbers.add(number)
        return True

    def read(self, index: Index, sources: Sources) -> SavedEntries | None:
        """Return the snapshot of an index, or None if it has none or a damaged one."""
        if (snapshot := self.saved.get((index, sources))) is None:
            return None
        try:
            changed = self._run(f"SELECT key FROM soma_index_{snapshot.log}").fetchall()
            return SavedEntries(self._entries(snapshot.number), [key for (key,) in changed])
        except apsw.Error, ValueError, TypeError:
            del self.saved[index, sources]
            self._reasons[sources.rows] = BuildReason.DAMAGED
            return None

    def _entries(self, number: int) -> list[bytes]:
        """Each checksum continues the previous one, and the last blob has no entries."""
        entries: list[bytes] = []
        checksum = 0
        for blob, expected in self._run(f"SELECT * FROM soma_index_{number} ORDER BY rowid"):
            if (checksum := crc32(blob, checksum)) != expected:
                break
            if not (part := msgpack.decode(blob)):
                return entries
            entries += part
        raise ValueError("the snapshot is damaged")

    def changed_rows(self, indexes: Collection[tuple[Index, Sources]]) -> int | None:
        """Return the length of the longest log of some indexes, or None if one lacks a snapshot."""
        if not all(index in self.saved for index in indexes):
            return None
        logs = {self.saved[index].log for index in indexes}
        return int(max(self._run(f"SELECT count(*) FROM soma_index_{log}").get for log in logs))

    def size(self) -> int:
        """Return the bytes of all entries."""
        sql = "SELECT total(length(entries)) FROM soma_index_{}"
        return int(sum(self._run(sql.format(number)).get for number, _ in self.saved.values()))

    # --- writing ----------------------------------------------------------------------------------

    def create_log(self, sources: Sources) -> int:
        with self._connection:
            number = register(self._connection, "", *sources, _LOG)
            name = f"soma_index_{number}"
            self._run(f"CREATE TABLE {name}(key PRIMARY KEY) WITHOUT ROWID")
            for table, event in product(filter(None, sources), EVENTS):
                # `OR IGNORE` would yield to the conflict policy of the triggering statement.
                keys = ", ".join(f"({row}.key)" for row in _ROWS_OF_EVENT[event])
                self._run(f"""
                    CREATE TRIGGER "{name}_{event}_{table}" AFTER {event} ON "{table}" BEGIN
                        INSERT INTO {name} VALUES {keys} ON CONFLICT DO NOTHING;
                    END""")
        self._numbers.add(number)
        self.logs[number] = sources
        return number

    def write(self, index: Index, log: int, current: SavedEntries) -> Iterator[bool]:
        """Write a snapshot, and yield True after each transaction. It ends if `log` is dropped."""
        entries, step = current.entries, limits.INDEX_SNAPSHOT_STEP_ENTRIES
        if (sources := self.logs.get(log)) is None:
            return
        with self._connection:
            number = register(self._connection, index.text, *sources, _format_of(index))
            self._run(f"CREATE TABLE soma_index_{number}(entries, checksum)")
            insert = f"INSERT OR IGNORE INTO soma_index_{log} VALUES (?)"
            self._connection.executemany(insert, zip(current.changed_keys))
        self._numbers.add(number)
        insert, checksum = f"INSERT INTO soma_index_{number} VALUES (?, ?)", 0
        for start in range(0, len(entries), step):
            blob = msgpack.encode(entries[start : start + step])
            self._run(insert, (blob, checksum := crc32(blob, checksum)))
            yield True
            if log not in self.logs:
                return
        with self._connection:
            self._run(insert, (blob := msgpack.encode([]), crc32(blob, checksum)))
            self._run("UPDATE soma_indexes SET next_key = ? WHERE id = ?", (log, number))
        self.saved[index, sources] = _Snapshot(number, log)

    # --- dropping ---------------------------------------------------------------------------------

    def unneeded(self, used: Collection[tuple[Index, Sources]]) -> set[int]:
        """Return the numbers that the snapshots of some indexes do not need. This needs no lock."""
        return self._numbers.difference(*(self.saved.get(index, ()) for index in used))

    def drop_outdated(self) -> None:
        """Drop all but the snapshots whose rows have not changed."""
        self.drop(self.unneeded([index for index in self.saved if not self.changed_rows([index])]))

    def drop_for(self, names: Collection[str]) -> None:
        """Drop the snapshots of some SQL tables."""
        self.drop(
            [log for log, sources in self.logs.items() if any(map(names.__contains__, sources))]
        )

    def drop(self, numbers: Collection[int]) -> None:
        """Drop some snapshots and logs, and the snapshots that depend on those logs."""
        numbers = set(numbers)
        for index, snapshot in list(self.saved.items()):
            if numbers.intersection(snapshot):
                numbers.add(self.saved.pop(index).number)
        for number in sorted(numbers, reverse=True):
            self.logs.pop(number, None)
            remove(self._connection, number)
            self._numbers.remove(number)
