"""Lets a node's commits invalidate its transactions' reads of rows that other nodes own.

Revisions cannot do that. Without a local copy, a row has revision 0 both before this node deletes
it and afterwards.
"""

from weakref import WeakSet, WeakValueDictionary

from ...core.backends.tables.read_set import ReadSet
from ...core.backends.tables.table import Table
from ...core.storage.rows import Key

_OUTDATED = -1
"""A revision that no row has."""

Readers = WeakSet[ReadSet]


class FetchedRows:
    """The running transactions that have fetched each row."""

    def __init__(self) -> None:
        self._readers: WeakValueDictionary[tuple[Table, Key], Readers] = WeakValueDictionary()

    def record_read(self, reads: ReadSet, table: Table, key: Key) -> Readers:
        """Add a row to a read set. It is watched for as long as the caller keeps the result."""
        reads.keys.setdefault((table, key), table.revision(key))
        readers = self._readers.setdefault((table, key), WeakSet())
        readers.add(reads)
        return readers

    def record_write(self, table: Table, key: Key) -> None:
        """Make the transactions that have fetched a row fail their validation."""
        for reads in self._readers.get((table, key), ()):
            reads.keys[table, key] = _OUTDATED
