"""Rejects a transaction whose commit would exhaust the node's memory (design/postgres.md)."""

import os
from collections.abc import Iterable
from itertools import chain

from ....core.base import limits
from ....core.base.byte_sizes import EXAMPLE, bytes_of
from ....core.errors import SomaError, too_large, type_error
from ....core.model.slot_properties import is_history
from ....core.storage.readers import size_advice
from ....core.storage.rows import Key, TableEntry
from ....core.storage.value_codec import encode
from ....core.txn.transaction import CURRENT, Transaction
from ..layout.table import RemoteTable, Write

VARIABLE = "SOMA_TRANSACTION_SIZE"
SAMPLED_ROWS = 16
"""A running handler has one in so many rows measured. Smaller transactions pay nothing for it."""


class SizeLimit:
    """A node's limit of `most` bytes. Raises SomaError if the environment's is invalid."""

    def __init__(self) -> None:
        setting = os.environ.get(VARIABLE)
        most = bytes_of(setting) if setting else limits.POSTGRES_TRANSACTION_BYTES
        if not most:
            raise type_error(f"{VARIABLE} must be a size such as {EXAMPLE}")
        self.most = most

    def error(self, rows: int, advice: str) -> SomaError:
        most = f"{self.most / 2**20:g} MiB"
        return too_large(f"over {most} in its first {rows:,} rows", f"{most} ({VARIABLE})", advice)

    def check_running(self, table: RemoteTable, count: int) -> None:
        """See `TableHandle.on_many`. A loop must fail before its own rows fill the memory."""
        transaction = CURRENT.get(None)
        pending = None if transaction is None else transaction.writes.get(table)
        if pending is None or (added := count - pending.sampled_at) < SAMPLED_ROWS:
            return
        assert transaction is not None
        if pending.direct == count and _is_limited(transaction) and not is_history(table.name):
            pending.sampled_at = count
            newest = next(reversed(pending.data.items()))
            pending.estimated_bytes += added * _pending_size(table, *newest)
            if sum(other.estimated_bytes for other in transaction.writes.values()) > self.most:
                self._measure(transaction)

    def _measure(self, transaction: Transaction) -> None:
        """Correct the estimates, since a sample alone must not reject a transaction."""
        meter = SizeMeter(self, transaction)
        for table, pending in transaction.writes.items():
            if isinstance(table, RemoteTable) and not is_history(table.name):
                before = meter.size
                cascaded = pending.cascaded or ()  # only the commit knows if they go by range
                for key, entry in pending.data.items():
                    if entry is not None or key not in cascaded:
                        meter.add(_pending_size(table, key, entry))
                pending.estimated_bytes = meter.size - before


class SizeMeter:
    """The `size` of one transaction in all databases. Raises SomaError beyond the limit."""

    def __init__(self, limit: SizeLimit, transaction: object) -> None:
        self._limit, self._transaction = limit, transaction
        self.size = self._rows = 0

    def add(self, size: int, rows: int = 1) -> None:
        self.size += size
        self._rows += rows
        if self.size > self._limit.most and _is_limited(self._transaction):
            assert isinstance(self._transaction, Transaction)
            raise self._limit.error(self._rows, size_advice(self._transaction.writes))

    def counted(self, write: Write) -> Write:
        """Add a row. Entries that stay are neither computed nor sent, so they do not count."""
        if is_history(write.table.name):
            return write
        entries = []
        if write.entry is not None and self._rows >= SAMPLED_ROWS:
            entries = [write.entries(x) for x in write.table.declared if write.affects(x)]
        self.add(_size(write.key, len(write.content), entries))
        return write


def _is_limited(transaction: object) -> bool:
    """The runtime's own work, such as a migration, has batches that no program can shrink."""
    return isinstance(transaction, Transaction) and transaction.cause is not None


def _pending_size(table: RemoteTable, key: Key, entry: TableEntry | None) -> int:
    try:
        content = 0 if entry is None else len(encode(entry.value)[1])
    except SomaError:  # the commit reports it, unless the row is replaced first
        content = 0
    return _size(key, content, (index.entries(key, entry) for index in table.declared))


def _size(key: Key, content: int, entries: Iterable[list[bytes]]) -> int:
    size = limits.POSTGRES_ROW_OVERHEAD + len(str(key)) + content
    for entry in chain.from_iterable(entries):
        size += limits.POSTGRES_ENTRY_OVERHEAD + len(entry)
    return size
