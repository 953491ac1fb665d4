"""Deletes all rows of an index range with one statement, instead of a write for each. No I/O.

The transaction has read the keys of the range, and its commit validates them under the lock of the
whole table. The rows are not among the node's pending writes. Other runs therefore learn of their
deletion as they do of another node's commit: when the database rejects their reads.
"""

from collections.abc import Iterable
from operator import itemgetter
from typing import NamedTuple

from ....core.base import limits
from ....core.storage.index_ranges import IndexRange
from ....core.storage.table_writes import Changed
from ..cached.key_sets import entries_within
from ..cached.ranges import KeySetRead, RangeRead
from ..connections.connection import Statement
from ..layout.table import PostgresTable

# An index that this node does not know has entries of these rows too, so the server lists them.
_DELETE = """with listed as (
    delete from soma.entries where ctid = any(array(select ctid from {entries}))
        and exists (select from soma.committers where id = $1::bigint and applied = $2::bigint)
    returning substr(owner, 9) as key
), deleted as (
    delete from soma.rows where ctid = any(array(
        select (select ctid from soma.rows where table_id = $3::int and key = listed.key)
        from listed
    )) returning 1
), cleared as (
    delete from soma.entries where owner = any(array(
        select id || key from soma.indexes, listed
        where table_id = $3::int and id <> $4 and not retired
    ))
) select soma.count(array[$3::int], array[-count(*)::int]) from deleted"""


class DeletedRange(NamedTuple):
    """A range of an index, and the `keys` of all its rows."""

    table: PostgresTable
    index_id: bytes
    wanted: IndexRange
    keys: frozenset[str]

    def is_emptied_by(self, changes: Changed, stored: Changed) -> bool:
        """Return whether some changes delete all its rows, and put no other row into it.

        `stored` has those of the changes that are not deletions.
        """
        if not (self.keys <= changes.keys() and self.keys.isdisjoint(stored)):
            return False
        entries_of = self.wanted.index.entries
        return not any(self.wanted.is_in_key_set(entries_of(*row)) for row in stored.items())

    def statement(self, committer: int, number: int) -> Statement:
        """Return the statement that follows the commit of a batch, and deletes if that applied."""
        sql = _DELETE.format(entries=entries_within(self.index_id, self.wanted.intervals()))
        return Statement(sql, (committer, number, self.table.id, self.index_id))


def deleted_ranges(
    reads: Iterable[RangeRead], table: PostgresTable, changes: Changed
) -> list[DeletedRange]:
    """Return the long ranges among some reads that `changes` leave empty."""
    # A shorter range locks only its own rows. Entries with states need the locks of those states.
    if len(changes) <= limits.POSTGRES_KEY_LOCKS or table.has_server_entries:
        return []
    ranges = [
        DeletedRange(table, read.request.index_id, read.wanted, keys)
        for read in reads
        if isinstance(read, KeySetRead) and read.request.table is table
        if len(keys := read.all_keys) > limits.POSTGRES_KEY_LOCKS
    ]
    stored: Changed = dict(filter(itemgetter(1), changes.items())) if ranges else {}
    return [candidate for candidate in ranges if candidate.is_emptied_by(changes, stored)]
