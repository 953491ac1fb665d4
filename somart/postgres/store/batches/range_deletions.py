"""Deletes all rows of an index range with one statement, instead of a write for each. No I/O.

The transaction has read the keys of the range, and its commit validates them under the lock of the
whole table. The rows are not among the node's pending writes. Other runs therefore learn of their
deletion as they do of another node's commit: when the database rejects their reads.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from ....core.base import limits
from ....core.storage.table_writes import Changed
from ..cached.ranges import KeySetRead, RangeRead, Request
from ..connections.connection import Statement
from ..layout.table import PostgresTable

# An index that this node does not know has entries of these rows too, so the server lists them.
_DELETE = """with listed as (
    delete from soma.entries where entry >= $3 and entry < $4
        and exists (select from soma.committers where id = $1::bigint and applied = $2::bigint)
    returning substr(owner, 9) as key
), deleted as (
    delete from soma.rows where ctid = any(array(
        select (select ctid from soma.rows where table_id = $5::int and key = listed.key)
        from listed
    )) returning 1
), cleared as (
    delete from soma.entries where owner = any(array(
        select id || key from soma.indexes, listed
        where table_id = $5::int and id <> $6 and not retired
    ))
) select soma.count(array[$5::int], array[-count(*)::int]) from deleted"""


class DeletedRange(NamedTuple):
    """A range of an index, and the `keys` of all its rows."""

    request: Request
    keys: frozenset[str]

    def is_emptied_by(self, changes: Changed) -> bool:
        """Return whether some changes delete all its rows, and put no other row into it."""
        stored = {key: row for key, row in changes.items() if row is not None}
        if not (self.keys <= changes.keys() and self.keys.isdisjoint(stored)):
            return False
        index = self.request.index
        assert index is not None
        entries = (entry for key, row in stored.items() for entry in index.entries(key, row))
        return not any(map(self.request.has, entries))

    def statement(self, committer: int, number: int) -> Statement:
        """Return the statement that follows the commit of a batch, and deletes if that applied."""
        index_id, table = self.request.index_id, self.request.table
        bounds = index_id + self.request.low, index_id + self.request.high
        return Statement(_DELETE, (committer, number, *bounds, table.id, index_id))


def deleted_ranges(
    reads: Iterable[RangeRead], table: PostgresTable, changes: Changed
) -> list[DeletedRange]:
    """Return the long ranges among some reads that `changes` leave empty."""
    # A shorter range locks only its own rows. Entries with states need the locks of those states.
    if len(changes) <= limits.POSTGRES_KEY_LOCKS or table.has_server_entries:
        return []
    ranges = [
        DeletedRange(read.request, keys)
        for read in reads
        if isinstance(read, KeySetRead) and read.request.table is table
        if len(keys := read.all_keys) > limits.POSTGRES_KEY_LOCKS
    ]
    return [candidate for candidate in ranges if candidate.is_emptied_by(changes)]
