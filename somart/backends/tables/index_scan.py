"""Index scans of a slot. A query returns None when the caller should scan the whole slot.

An index yields candidate rows in the order of the unoptimized pipeline, and the program's own
condition still tests each one. The rows that it omits would have failed that test without an error
(see `storage/index_keys.py`). The transaction's own writes are always candidates.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator, Sequence
from operator import itemgetter
from types import FunctionType
from typing import TYPE_CHECKING

from ...base import limits
from ...errors import FAILURES
from ...model.query import Asked, QueryCondition
from ...model.row_fields import sort_rows
from ...ops import truthy
from ...storage.index_keys import ABSENT, SORTS, column_index_key, comparable, index_key, sortable
from ...storage.range_reads import RangeBound, RangeRead
from ...storage.rows import Key, TableEntry, is_reserved_key
from ...txn import replay_recording
from ...values import Value
from .index_sql import IndexRange
from .indexes import TableIndexes
from .table import Table

if TYPE_CHECKING:
    from ...txn.transaction import Transaction

Test = Callable[[Value], Value]
"""A lambda's function, whose result is used as a condition."""

Own = dict[Key, "TableEntry | None"]
"""A transaction's writes by key. None stands for a deletion."""

_FIRST_PAGE = 2
"""The number of extra keys in the first page, beyond those needed if every row matches."""
_NEXT_PAGES = 8
"""The factor by which the page size grows when a page has too few matches."""


class IndexRead:
    """A transaction's read of an index range.

    It stays valid while the same query finds the same rows: none has changed, and no phantom has
    appeared.
    """

    __slots__ = ("_conditions", "_found", "_indexes", "_sorts", "_versions", "keys", "most")

    def __init__(
        self, indexes: TableIndexes, found: IndexRange, conditions: Sequence[QueryCondition]
    ) -> None:
        self._indexes = indexes
        self._found = found
        self._conditions = conditions
        self._versions = indexes.versions()
        self._sorts = self._column_types()
        self.keys: list[tuple[Key, int]] = []
        """The keys that were read, with their revisions."""
        self.most = 0
        """The number of keys requested. Fewer in `keys` means that the range was exhausted."""

    def _column_types(self) -> list[int]:
        columns = (self._found.order[0], *(condition.column for condition in self._conditions))
        return [self._indexes.sorts(column) for column in columns]

    def see(self, keys: Iterable[Key]) -> None:
        """Record these keys as read."""
        revision = self._indexes.table.revision
        self.keys += [(key, revision(key)) for key in keys]

    def valid(self) -> bool:
        """Return whether repeating the read would give the same result."""
        indexes = self._indexes
        if indexes.versions() == self._versions:
            return True
        if not indexes.ready() or not indexes.is_well_typed(self._conditions):
            return False
        if self._column_types() != self._sorts:  # index order may no longer match value order
            return False
        revision, keys = indexes.table.revision, indexes.keys(self._found, self.most)
        return keys is not None and [(key, revision(key)) for key in keys] == self.keys

    @property
    def tables(self) -> tuple[Table, ...]:
        """The tables that were read."""
        table, machine = self._indexes.table, self._indexes.machine
        return (table,) if machine is None else (table, machine)

    def span(self) -> RangeRead:
        """Describe this read for validation on other nodes. Call this only while it is valid."""
        indexes, seen = self._indexes, tuple(key for key, _ in self.keys)
        last = seen[-1] if 0 < self.most == len(seen) else None
        return RangeRead(
            indexes.table.name,
            seen,
            last,
            bounds=tuple(map(_bound, self._conditions)),
            order=self._order(last),
            machine="" if indexes.machine is None else indexes.machine.name,
            initial=indexes.initial,
        )

    def _order(self, last: Key | None) -> RangeBound | None:
        column, descending = self._found.order
        if not column:
            return None
        row = None if last is None else self._indexes.table.entry(last)
        at = (
            ABSENT
            if last is None or row is None
            else column_index_key(column, last, row.value, "")[0]
        )
        known = self._indexes.sorts(column)
        sorts = sum(sort for sort in SORTS if sortable(known | sort))
        return RangeBound(column, ">" if descending else "<", at, sorts)


def _bound(condition: QueryCondition) -> RangeBound:
    column, op, value = condition
    sorts = sum(sort for sort in SORTS if comparable(sort, op, value))
    return RangeBound(column, op, index_key(value)[0], sorts)


class IndexScanner:
    """Queries the indexes of one table on behalf of transactions."""

    def __init__(self, indexes: TableIndexes) -> None:
        self.indexes = indexes
        self.table = indexes.table

    def among(
        self, transaction: Transaction, asked: Sequence[Asked], few: bool = False
    ) -> Iterable[Value] | None:
        """Return the rows that may satisfy the conditions `asked`.

        With `few`, rows may be fetched lazily, so the caller must not write while iterating.
        """
        conditions = self._resolve_conditions(transaction, asked)
        found = self._range(conditions)
        if found is None or conditions is None:
            return None
        if few and found.by_key:
            return self._stream(transaction, found, conditions)
        most = self._scan_threshold()
        keys = self.indexes.keys(found, most)
        if keys is None or len(keys) == most:
            return None
        self._record_read(transaction, found, conditions, keys, most)
        own = self._own_writes(transaction)
        return [entry.value for _, entry in self._overlay_writes(keys, own)]

    def scan_pages(self, transaction: Transaction, last: Key | None = None) -> Iterator[Value]:
        """Yield all rows after key `last`, one page at a time, to bound the memory used."""
        while page := transaction.page(self.table, limits.ROWS_PER_PAGE, False, last):
            yield from (entry.value for _, entry in page)
            last = page[-1][0]

    def scan_snapshot(self, transaction: Transaction) -> Iterator[Value]:
        """Yield all rows as of now, unaffected by later writes, for a table larger than memory."""
        transaction.track_table(self.table)
        own = {k: e for k, e in transaction.look(self.table).items() if not is_reserved_key(k)}
        waiting = sorted(own, reverse=True)
        for key, entry in self.table.moment():
            if is_reserved_key(key):
                continue
            while waiting and waiting[-1] <= key:
                if (written := own[waiting.pop()]) is not None:
                    yield written.value
            if key not in own:
                yield entry.value
        for key in reversed(waiting):
            if (written := own[key]) is not None:
                yield written.value

    def first(
        self,
        transaction: Transaction,
        most: int,
        order: tuple[str, bool],
        test: Test | None,
        asked: Sequence[Asked],
    ) -> list[Value] | None:
        """Return the first `most` rows that pass `test`.

        `order` is (field, descending); an empty field means key order. The conditions `asked` must
        be equivalent to `test`.
        """
        field, descending = order
        if most < 0:
            return None
        conditions = self._resolve_conditions(transaction, asked)
        if field and not self.indexes.sortable(field):
            return None
        found = self._range(conditions, field, descending)
        if found is None or conditions is None:
            return None
        own = self._own_writes(transaction)
        if own and not self._own_rows_well_typed(own, conditions, field):
            return None
        passed = self._matching_rows(transaction, found, conditions, test, own, most)
        if passed is None:
            return None
        if not own:  # already in the pipeline's order
            return [row for _, row in passed]
        rows = [row for _, row in sorted(passed, key=itemgetter(0))]
        return (sort_rows(rows, field, descending) if field else rows)[:most]

    def tally(self, transaction: Transaction, column: str) -> list[tuple[str, int]] | None:
        """Count the rows for each string value of a field, ordered by each group's first key."""
        if self._resolve_conditions(transaction, ()) is None or self._own_writes(transaction):
            return None
        transaction.track_table(self.table)
        return self.indexes.tally(column)

    # --- helpers ----------------------------------------------------------------------------------

    def _resolve_conditions(
        self, transaction: Transaction, asked: Sequence[Asked]
    ) -> list[QueryCondition] | None:
        """Return the conditions with their values evaluated, or None if no index can be used.

        A value that may fail or is nondeterministic is passed as a function. If it fails, the full
        scan raises the error, provided there is a row to compare. A recorded call also uses the
        full scan, so that it takes such values once per row.
        """
        if transaction.far is not None or not self.indexes.ready():
            return None
        known = []
        for column, op, value in asked:
            if type(value) is FunctionType:
                if replay_recording.is_recording_active():
                    return None
                try:
                    value = value()
                except FAILURES:
                    return None
            known.append(QueryCondition(column, op, value))
        return known

    def _range(
        self, conditions: Sequence[QueryCondition] | None, order: str = "", descending: bool = False
    ) -> IndexRange | None:
        return None if conditions is None else self.indexes.range(conditions, order, descending)

    def _scan_threshold(self) -> int:
        """Return the number of rows at which an index scan is as slow as a full scan."""
        return self.table.total() // limits.INDEX_SHARE + 1

    def _own_writes(self, transaction: Transaction) -> Own:
        """Return the rows that the transaction has written, or whose state it has changed."""
        own, machine = transaction.look(self.table), self.indexes.machine
        moved = () if machine is None else transaction.look(machine)
        if not (own or moved):
            return {}
        # The indexes do not reflect the new states of these rows.
        read = {key: transaction.read(self.table, key) for key in moved}
        return {key: entry for key, entry in {**own, **read}.items() if not is_reserved_key(key)}

    def _own_rows_well_typed(
        self, own: Own, conditions: Sequence[QueryCondition], field: str
    ) -> bool:
        """Return whether the transaction's own rows have types that the index can compare."""
        sorts = self.indexes.sorts(field)
        for key, entry in own.items():
            if entry is None:
                continue
            if field:
                sorts |= column_index_key(field, key, entry.value, "")[1]
            for column, op, value in conditions:
                if not comparable(column_index_key(column, key, entry.value, "")[1], op, value):
                    return False
        return not field or sortable(sorts)

    def _matching_rows(
        self,
        transaction: Transaction,
        found: IndexRange,
        conditions: Sequence[QueryCondition],
        test: Test | None,
        own: Own,
        most: int,
    ) -> list[tuple[Key, Value]] | None:
        """Return the first `most` committed rows that pass `test`, plus all own rows that do."""
        asked = most + len(own) + _FIRST_PAGE
        while True:
            keys = self.indexes.keys(found, asked)
            if keys is None:
                return None
            rows = self._filter_committed(
                [key for key in keys if key not in own] if own else keys, test, most
            )
            if len(rows) == most:  # later keys were not read, so are not tracked
                asked = keys.index(rows[-1][0]) + 1 if rows else 0
                keys = keys[:asked]
                break
            if len(keys) < asked:
                break
            if asked > max(self._scan_threshold(), most):
                return None
            asked *= _NEXT_PAGES
        self._record_read(transaction, found, conditions, keys, asked)
        if not own:
            return rows
        written = ((key, e.value) for key, e in own.items() if e is not None)
        return rows + [(key, row) for key, row in written if test is None or truthy(test(row))]

    def _filter_committed(
        self, keys: list[Key], test: Test | None, most: int
    ) -> list[tuple[Key, Value]]:
        """Return the first `most` committed rows that pass `test`, reading no further."""
        rows: list[tuple[Key, Value]] = []
        start = 0
        while len(rows) < most and start < len(keys):
            end = start + most - len(rows)
            read = self.table.entries(keys[start:end])
            rows += [(key, e.value) for key, e in read if test is None or truthy(test(e.value))]
            start = end
        return rows

    def _stream(
        self, transaction: Transaction, found: IndexRange, conditions: Sequence[QueryCondition]
    ) -> Iterator[Value]:
        """Yield rows lazily, looking up keys in pages of growing size."""
        own = self._own_writes(transaction)
        read = self._record_read(transaction, found, conditions) if transaction.tracking else None
        asked, last = _FIRST_PAGE, None
        waiting = sorted(own) if own else []
        while True:
            keys = self.indexes.keys(found, asked)
            if keys is None:
                yield from self._remaining_rows(transaction, last)
                return
            fresh = keys if last is None else keys[bisect_right(keys, last) :]
            over = len(keys) < asked
            for key in fresh:
                if read is not None:  # stopping at an own row relies on the gap before this key
                    read.most += 1
                    read.see((key,))
                while waiting and waiting[0] <= key:
                    if (entry := own[waiting.pop(0)]) is not None:
                        yield entry.value
                if key not in own and (entry := self.table.entry(key)) is not None:
                    yield entry.value
            if over:
                break
            last, asked = keys[-1], asked * _NEXT_PAGES
            # Expired rows may fill the start of an index, and a page scan skips them faster.
            if asked > (limits.ROWS_PER_PAGE if self.table.behind else self._scan_threshold()):
                yield from self._remaining_rows(transaction, last)
                return
        if read is not None:
            read.most += 1
        for key in waiting:
            if (entry := own[key]) is not None:
                yield entry.value

    def _remaining_rows(self, transaction: Transaction, last: Key | None) -> Iterator[Value]:
        """Yield all rows after key `last`, without applying the conditions."""
        if not self.table.resident:
            yield from self.scan_pages(transaction, last)
            return
        for key, entry in transaction.entries(self.table):
            if last is None or key > last:
                yield entry.value

    def _record_read(
        self,
        transaction: Transaction,
        found: IndexRange,
        conditions: Sequence[QueryCondition],
        keys: Sequence[Key] = (),
        most: int = 0,
    ) -> IndexRead | None:
        """Record the read for validation at commit, if the transaction tracks reads."""
        if not transaction.tracking:
            return None
        read = IndexRead(self.indexes, found, conditions)
        read.see(keys)
        read.most = most
        transaction.part_reads.append(read)
        return read

    def _overlay_writes(self, keys: list[Key], own: Own) -> list[tuple[Key, TableEntry]]:
        """Merge the indexed rows with the transaction's own writes, in key order."""
        if not own:
            return self.table.entries(keys)
        found = self.table.entries([key for key in keys if key not in own])
        found += [(key, entry) for key, entry in own.items() if entry is not None]
        return sorted(found, key=itemgetter(0))
