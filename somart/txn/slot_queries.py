"""The queries of a slot: by an index where the store has a usable one, otherwise by a scan.

An index only skips rows. The program's own condition still tests each row that it returns.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from types import FunctionType

from ..base import limits
from ..errors import FAILURES
from ..model.query import EQUAL, FieldFilter, QueryCondition
from ..model.row_fields import sort_rows, top_rows
from ..ops import truthy
from ..storage.interface import KeyRange, Query, TableHandle
from ..storage.rows import Item, Key
from ..values import Value
from . import replay_recording
from .transaction import Transaction

Test = Callable[[Value], Value]
"""A lambda's function, whose result is used as a condition."""

_NEXT_PAGES = 8
"""The factor by which the page size of a lazy query grows."""


class SlotQueries:
    """Queries one indexed table. `machine` and `initial` are as in `Query`."""

    def __init__(self, table: TableHandle, machine: TableHandle | None, initial: str) -> None:
        self._table = table
        self._machine = machine
        self._initial = initial

    def among(
        self, transaction: Transaction, filters: Sequence[FieldFilter], few: bool
    ) -> Iterable[Value]:
        """Return the rows that may satisfy the conditions, in key order.

        With `few`, rows may be fetched lazily, so the caller must not write while iterating.
        """
        query, table = self._query(filters), self._table
        lazy = few and not table.remote  # an iterator cannot wait
        if lazy and query is not None and all(op == EQUAL for _, op, _ in query.conditions):
            return self._pages(transaction, query)
        found = None if query is None else transaction.query(table, query)
        if found is not None:
            return [entry.value for _, entry in found.rows]
        if lazy:
            return self._scan_after(transaction, None)
        rows = transaction.stream(table)
        if isinstance(rows, list):
            return [entry.value for _, entry in rows]
        return (entry.value for _, entry in rows)

    def candidates(
        self, transaction: Transaction, filters: Sequence[FieldFilter]
    ) -> list[Item] | None:
        """Return the rows that may satisfy the conditions, or None if no index finds them."""
        query = self._query(filters) if filters else None
        found = None if query is None else transaction.query(self._table, query)
        return None if found is None else found.rows

    def first(
        self,
        transaction: Transaction,
        most: int,
        order: tuple[str, bool],
        test: Test | None,
        filters: Sequence[FieldFilter],
    ) -> list[Value]:
        """Return the first `most` rows that pass `test`, which must be equivalent to `filters`.

        `order` is (field, descending); an empty field means key order.
        """
        if most >= 0 and (query := self._query(filters)) is not None:
            accept = None if test is None else lambda _, entry: truthy(test(entry.value))
            query = query._replace(order=order[0], descending=order[1], limit=most, accept=accept)
            if (found := transaction.query(self._table, query)) is not None:
                return [entry.value for _, entry in found.rows]
        return first_by_scan(transaction, self._table, most, order, test)

    def _query(self, filters: Sequence[FieldFilter]) -> Query | None:
        """Return the query with its values evaluated, or None if no index may be used."""
        if (conditions := evaluated(filters)) is None:
            return None
        return Query(conditions, machine=self._machine, initial=self._initial)

    def _pages(self, transaction: Transaction, query: Query) -> Iterator[Value]:
        """Yield the rows of a query in pages of growing size."""
        limit, last = 1, None
        while (found := transaction.query(self._table, query._replace(limit=limit))) is not None:
            yield from (entry.value for key, entry in found.rows if last is None or key > last)
            if len(found.rows) < limit:
                return
            limit, last = limit * _NEXT_PAGES, found.rows[-1][0]
        yield from self._scan_after(transaction, last)

    def _scan_after(self, transaction: Transaction, last: Key | None) -> Iterator[Value]:
        """Yield all rows after the key `last`, a page at a time to bound the memory used."""
        while True:
            page = transaction.scan(self._table, KeyRange(last, limit=limits.ROWS_PER_PAGE))
            yield from [entry.value for _, entry in page]
            if len(page) < limits.ROWS_PER_PAGE:
                return
            last = page[-1][0]


def evaluated(filters: Sequence[FieldFilter]) -> list[QueryCondition] | None:
    """Return the conditions with their values, or None if the caller has to scan.

    A value that may fail or is nondeterministic is passed as a function. If it fails, the full
    scan raises the error, provided there is a row to compare. A recorded call also uses the
    full scan, so that it takes such values once per row.
    """
    conditions = []
    for column, op, value in filters:
        if type(value) is FunctionType:
            if replay_recording.is_recording_active():
                return None
            try:
                value = value()
            except FAILURES:
                return None
        conditions.append(QueryCondition(column, op, value))
    return conditions


def first_by_scan(
    transaction: Transaction,
    table: TableHandle,
    most: int,
    order: tuple[str, bool],
    test: Test | None,
) -> list[Value]:
    """Return the result of `SlotQueries.first` by testing every row."""
    field, descending = order
    found = transaction.stream(table)
    passing = (entry.value for _, entry in found if test is None or truthy(test(entry.value)))
    if isinstance(found, list) or most < 0:
        rows = sort_rows(list(passing), field, descending) if field else list(passing)
        return rows[:most] if most >= 0 else rows
    if field:  # the table is larger than memory
        return top_rows(passing, field, descending, most)
    return [row for position, row in enumerate(passing) if position < most]
