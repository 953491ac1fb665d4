"""The undecided transactions of this node, indexed by the rows that they read and write."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import pairwise
from typing import TypeVar

from ...core.backends.tables.read_set import PartialRead, ReadSet
from ...core.backends.tables.table import Table
from ...core.storage.rows import Key, TableEntry
from ...core.storage.table_writes import TableWrites
from ..raft.keepalive import with_keepalive
from .pending_transaction import PendingTransaction

Members = dict[PendingTransaction, None]
"""An ordered set, so that simulations are reproducible."""

RowId = tuple[Table, Key]
WHOLE = None
"""The key of a `RowId` that stands for its whole table."""

K = TypeVar("K")


class PendingWrites:
    """The pending transactions in commit order. `overlay` holds each row's latest write."""

    def __init__(self, send_keepalives: Callable[[], None]) -> None:
        self._send_keepalives = send_keepalives
        self.members: Members = {}
        self.overlay: dict[Table, TableWrites] = {}
        self._writer: dict[RowId, PendingTransaction] = {}
        self._readers: dict[RowId, Members] = {}
        self._table_writers: dict[Table, Members] = {}
        self._range_readers: dict[Table, Members] = {}

    def add(self, member: PendingTransaction) -> None:
        """Add a transaction after all others, and work out which ones it must follow."""
        member.after = {**member.sources, **self.predecessors(member.writes)}
        self.members[member] = None
        for row in member.reads.keys:
            self._readers.setdefault(row, {})[member] = None
        for table in _range_tables(member.reads):
            self._range_readers.setdefault(table, {})[member] = None
        for table, pending in member.writes.items():
            self._table_writers.setdefault(table, {})[member] = None
            overlay = self.overlay.get(table) or self.overlay.setdefault(table, TableWrites())
            for key, entry in self._paced(pending):
                self._writer[table, key] = member
                overlay.put(key, entry)

    def remove(self, member: PendingTransaction) -> None:
        """Remove a transaction whose predecessors have all been removed."""
        del self.members[member]
        member.after, member.sources = {}, {}
        for row in member.reads.keys:
            _discard(self._readers, row, member)
        for table in _range_tables(member.reads):
            _discard(self._range_readers, table, member)
        for table, pending in member.writes.items():
            for key, _ in self._paced(pending):
                if self._writer[table, key] is member:
                    del self._writer[table, key]
                    self.overlay[table].discard(key)
            _discard(self._table_writers, table, member)
            if table not in self._table_writers:
                del self.overlay[table]

    def _paced(self, pending: TableWrites) -> Iterable[tuple[Key, TableEntry | None]]:
        return with_keepalive(pending.data.items(), self._send_keepalives)

    def keep_only(self, members: Iterable[PendingTransaction]) -> None:
        """Remove all other transactions, whose writes are thereby undone."""
        retained = list(members)
        self.members, self._writer, self._readers = {}, {}, {}
        self._table_writers, self._range_readers = {}, {}
        self.overlay.clear()
        for member in retained:
            self.add(member)

    def writers_of(self, row: RowId) -> Members:
        """Return the transactions that must be decided before a row, or a table, is settled."""
        if row[1] is WHOLE:
            return dict(self._table_writers.get(row[0], {}))
        return {self._writer[row]: None} if row in self._writer else {}

    def sources(self, reads: ReadSet) -> Members:
        """Return the transactions whose writes a reader of `overlay` may have seen."""
        writer = self._writer
        found = {writer[row]: None for row in reads.keys if row in writer}
        for table in _range_tables(reads):
            found.update(self._table_writers.get(table, {}))
        return found

    def predecessors(self, writes: Mapping[Table, TableWrites]) -> Members:
        """Return the transactions that write these rows too, or that have read them."""
        found: Members = {}
        for table, pending in writes.items():
            found.update(self._range_readers.get(table, {}))
            for key in pending.data:
                if (writer := self._writer.get((table, key))) is not None:
                    found[writer] = None
                if (readers := self._readers.get((table, key))) is not None:
                    found.update(readers)
        return found

    def unsettled(self, reads: ReadSet, clock: Callable[[], int]) -> Table | None:
        """Return a table of which a reader of `overlay` may have had a wrong view, or None.

        That is one with a pending row that has expired, or a log whose pending records were read
        although their order is still open.
        """
        for table in reads.wholes:
            writers = self._table_writers.get(table, ()) if table.log else ()
            if any(earlier not in later.after for earlier, later in pairwise(writers)):
                return table
        for table, pending in self.overlay.items():
            if table.timed and table in reads.tables():
                now = clock()
                if any(entry and 0 < entry.expires <= now for entry in pending.data.values()):
                    return table
        return None

    def unseen_write(self, reads: ReadSet) -> RowId | None:
        """Return what a reader of committed data has read although a pending write changes it."""
        for row in reads.keys:
            if row in self._writer:
                return row
        for table in reads.shapes:
            changed = self._changed(table).items()
            if any(table in reads.wholes or (e is not None) != table.has(k) for k, e in changed):
                return table, WHOLE
        for part in reads.parts:
            if self._affects(part):
                return part.tables[0], WHOLE
        return None

    def _affects(self, part: PartialRead) -> bool:
        keys = [key for table in part.tables for key in self._changed(table)]
        if not keys:
            return False
        span, (table, *machine) = part.span(), part.tables
        states = (self._entry(machine[0], key) if machine else None for key in keys)
        rows = (self._entry(table, key) for key in keys)
        return span is None or any(map(span.conflicts_with, keys, rows, states))

    def _changed(self, table: Table) -> dict[Key, TableEntry | None]:
        pending = self.overlay.get(table)
        return {} if pending is None else pending.data

    def _entry(self, table: Table, key: Key) -> TableEntry | None:
        changed = self._changed(table)
        return changed[key] if key in changed else table.entry(key)


def _range_tables(reads: ReadSet) -> Iterator[Table]:
    yield from reads.shapes
    for part in reads.parts:
        yield from part.tables


def _discard(index: dict[K, Members], key: K, member: PendingTransaction) -> None:
    members = index.get(key)
    if members is not None:
        members.pop(member, None)
        if not members:
            del index[key]
