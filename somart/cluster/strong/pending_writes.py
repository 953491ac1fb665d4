"""The undecided transactions of this node, indexed by the rows that they read and write."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import pairwise

from ...core.backends.tables.read_set import PartialRead, ReadSet
from ...core.backends.tables.table import Table
from ...core.storage.rows import Key, TableEntry
from ...core.storage.table_writes import TableWrites
from ..raft.keepalive import with_keepalive
from .pending_transaction import PendingTransaction

TransactionSet = dict[PendingTransaction, None]
"""An ordered set, so that simulations are reproducible."""

RowId = tuple[Table, Key]
WHOLE = None
"""The key of a `RowId` that stands for its whole table."""


class PendingWrites:
    """The pending transactions in commit order. `overlay` holds each row's latest write."""

    def __init__(self, send_keepalives: Callable[[], None]) -> None:
        self._send_keepalives = send_keepalives
        self.transactions: TransactionSet = {}
        self.overlay: dict[Table, TableWrites] = {}
        self._writer: dict[RowId, PendingTransaction] = {}
        """The last pending writer of each row."""
        self._readers: dict[RowId, TransactionSet] = {}
        self._table_writers: dict[Table, TransactionSet] = {}
        self._range_readers: dict[Table, TransactionSet] = {}
        """Per table, the pending transactions that have read a range of it or all of it."""

    def add(self, transaction: PendingTransaction) -> None:
        """Add a transaction after all others, and work out which ones it must follow."""
        transaction.after = {**transaction.sources, **self.predecessors(transaction.writes)}
        self.transactions[transaction] = None
        for row in transaction.reads.keys:
            self._readers.setdefault(row, {})[transaction] = None
        for table in _range_tables(transaction.reads):
            self._range_readers.setdefault(table, {})[transaction] = None
        for table, pending in transaction.writes.items():
            self._table_writers.setdefault(table, {})[transaction] = None
            overlay = self.overlay.get(table) or self.overlay.setdefault(table, TableWrites())
            for key, entry in self._with_keepalive(pending):
                self._writer[table, key] = transaction
                overlay.put(key, entry)

    def remove(self, transaction: PendingTransaction) -> None:
        """Remove a transaction whose predecessors have all been removed."""
        del self.transactions[transaction]
        transaction.after = {}
        transaction.sources = {}
        for row in transaction.reads.keys:
            _discard(self._readers, row, transaction)
        for table in _range_tables(transaction.reads):
            _discard(self._range_readers, table, transaction)
        for table, pending in transaction.writes.items():
            for key, _ in self._with_keepalive(pending):
                if self._writer[table, key] is transaction:
                    del self._writer[table, key]
                    self.overlay[table].discard(key)
            _discard(self._table_writers, table, transaction)
            if table not in self._table_writers:
                del self.overlay[table]

    def _with_keepalive(self, pending: TableWrites) -> Iterable[tuple[Key, TableEntry | None]]:
        return with_keepalive(pending.data.items(), self._send_keepalives)

    def keep_only(self, transactions: Iterable[PendingTransaction]) -> None:
        """Remove all other transactions, whose writes are thereby undone."""
        retained = list(transactions)
        self.transactions = {}
        self._writer = {}
        self._readers = {}
        self._table_writers = {}
        self._range_readers = {}
        self.overlay.clear()
        for transaction in retained:
            self.add(transaction)

    def writers_of(self, row: RowId) -> TransactionSet:
        """Return the transactions that must be decided before a row, or a table, is settled."""
        if row[1] is WHOLE:
            return dict(self._table_writers.get(row[0], {}))
        return {self._writer[row]: None} if row in self._writer else {}

    def sources(self, reads: ReadSet) -> TransactionSet:
        """Return the transactions whose writes a reader of `overlay` may have seen."""
        writer = self._writer
        sources = {writer[row]: None for row in reads.keys if row in writer}
        for table in _range_tables(reads):
            sources.update(self._table_writers.get(table, {}))
        return sources

    def predecessors(self, writes: Mapping[Table, TableWrites]) -> TransactionSet:
        """Return the transactions that write these rows too, or that have read them."""
        predecessors: TransactionSet = {}
        for table, pending in writes.items():
            predecessors.update(self._range_readers.get(table, {}))
            for key in pending.data:
                if (writer := self._writer.get((table, key))) is not None:
                    predecessors[writer] = None
                if (readers := self._readers.get((table, key))) is not None:
                    predecessors.update(readers)
        return predecessors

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
        """Return a row that a run has read from committed data but a pending write changes.

        The key is WHOLE if the write affects a scan or a range read. Returns None if there is no
        such row.
        """
        for row in reads.keys:
            if row in self._writer:
                return row
        for table in reads.shapes:
            for key, entry in self._changed(table).items():
                # A reader of the keys alone is affected only by an insertion or a deletion.
                if table in reads.wholes or (entry is not None) != table.has(key):
                    return table, WHOLE
        for part in reads.parts:
            if self._affects(part):
                return part.tables[0], WHOLE
        return None

    def _affects(self, part: PartialRead) -> bool:
        """Return whether a pending write may change the result of a range read."""
        keys = [*self._changed(table) for table in part.tables]
        if not keys:
            return False
        span = part.span()
        table, *machine = part.tables  # a state machine's table follows if the query reads states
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


def _discard[K](index: dict[K, TransactionSet], key: K, transaction: PendingTransaction) -> None:
    transactions = index.get(key)
    if transactions is not None:
        transactions.pop(transaction, None)
        if not transactions:
            del index[key]
