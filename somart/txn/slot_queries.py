"""The queries of a slot: by an index where the store has a usable one, otherwise by a scan.

An index only skips rows. The program's own condition still tests each row that it returns.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import cache
from itertools import islice
from sys import maxsize
from types import FunctionType
from typing import TYPE_CHECKING

from ..base import limits
from ..errors import FAILURES
from ..model.index_spec import FIELD, ITEMS, STATE, Column, IndexSpec
from ..model.query import (
    EQUAL,
    STATE_OF,
    Columns,
    FieldFilter,
    QueryCondition,
    best_declared_index,
    index_columns_for,
)
from ..model.row_fields import sort_rows, top_rows
from ..ops import truthy
from ..storage.cursor import Cursor, groups
from ..storage.index_ranges import Comparison, IndexRange, IndexUnusable
from ..storage.interface import KeyRange, TableHandle
from ..storage.rows import Item, Key
from ..values import Value
from . import replay_recording
from .transaction import CURRENT, Transaction

if TYPE_CHECKING:
    from .slot import Slot

Test = Callable[[Value], Value]
"""A lambda's function, whose result is used as a condition."""

_NEXT_PAGES = 8
"""The factor by which the page size of a lazy query grows."""


def _column(name: str) -> Column:
    if name.startswith(STATE_OF):
        return Column(((FIELD, name.removeprefix(STATE_OF)), (STATE,)), "String")
    return Column(((FIELD, name),))


def _state_first(columns: Columns) -> list[str]:
    states = [name for name in columns if name.startswith(STATE_OF)]
    return [*states[:1], *(name for name in columns if name not in states)]


@cache
def _spec(columns: Columns, checked: Columns = ()) -> IndexSpec:
    return IndexSpec(tuple(map(_column, _state_first(columns))), tuple(map(_column, checked)))


class SlotQueries:
    """Queries a slot by untyped indexes on the `declared` columns."""

    def __init__(self, slot: Slot, declared: Sequence[Columns]) -> None:
        self._slot, self._table, self._declared = slot, slot.table, declared
        for columns in declared:
            slot.declare(_spec(columns))

    def among(self, filters: Sequence[FieldFilter], few: bool) -> Iterable[Value]:
        """Return the rows that may satisfy the conditions, in key order.

        With `few`, rows may be fetched lazily, so the caller must not write while iterating.
        """
        table = self._table
        if few and not table.remote:  # an iterator cannot wait
            return self._lazily(filters)
        with suppress(IndexUnusable):
            cursor = Cursor(CURRENT.get(), table, [self._range(filters)])
            return [entry.value for _, entry in self._slot.translated(cursor.read())]
        rows = self._slot.view().stream(table)
        if isinstance(rows, list):
            return [entry.value for _, entry in rows]
        return (entry.value for _, entry in rows)

    def containing(self, condition: FieldFilter) -> Iterable[Value]:
        """Return the rows whose List field may contain an item, in key order."""
        slot = self._slot
        with suppress(IndexUnusable):
            for column, _, item in () if self._table.remote else evaluated([condition]) or ():
                index = slot.declare(IndexSpec((Column(((FIELD, column), (ITEMS,))),)))
                rows = Cursor(CURRENT.get(), self._table, [index.select([item])]).read()
                return [entry.value for _, entry in slot.translated(rows)]
        return slot.values()

    def first(
        self, most: int, order: tuple[str, bool], test: Test | None, filters: Sequence[FieldFilter]
    ) -> list[Value]:
        """Return the first `most` rows that pass `test`, which must be equivalent to `filters`.

        `order` is (field, descending); an empty field means key order.
        """
        with suppress(IndexUnusable):
            wanted = self._range(filters, order[0])
            if most > 0 and (not order[0] or wanted.fixed < len(wanted.index.columns)):
                cursor = Cursor(CURRENT.get(), self._table, [wanted], bool(order[0]), order[1])
                rows = (entry.value for _, entry in self._pages(cursor, most))
                passing = (row for row in rows if test is None or truthy(test(row)))
                return list(islice(passing, min(most, maxsize)))
        return first_by_scan(self._slot.view(), self._table, most, order, test)

    def tally(self, column: str) -> list[tuple[str, int]] | None:
        """Count the rows per String in a field, in order of appearance. None: scan the table."""
        with suppress(IndexUnusable):
            wanted = self._slot.declare(_spec((column,))).select()
            found = sorted(groups(CURRENT.get(), self._table, wanted), key=lambda one: one.first)
            if all(type(one.values[0]) is str for one in found):
                return [(one.values[0], one.size) for one in found]
        return None

    def _range(self, filters: Sequence[FieldFilter], order: str = "") -> IndexRange:
        if (conditions := evaluated(filters)) is None:
            raise IndexUnusable
        shape = [one[:2] for one in conditions]
        columns = (
            index_columns_for(shape, order) if order else best_declared_index(shape, self._declared)
        )
        equal: list[Value] = []
        bounds: list[Comparison] = []
        for name in _state_first(columns):
            own = [one for one in conditions if one.column == name]
            own = [one for one in own if one.op == EQUAL][:1] or own
            conditions = [one for one in conditions if all(one is not used for used in own)]
            equal += [one.value for one in own if one.op == EQUAL]
            bounds += [one[1:] for one in own if one.op != EQUAL]
        rest = [c for c in conditions if not (self._table.remote or c.column.startswith(STATE_OF))]
        index = self._slot.declare(_spec(columns, tuple(one.column for one in rest)))
        return index.select(equal, bounds, [one[1:] for one in rest])

    def _pages(self, cursor: Cursor, size: int) -> Iterator[Item]:
        while not cursor.done:
            yield from self._slot.translated(cursor.read(size))
            size *= _NEXT_PAGES

    def _lazily(self, filters: Sequence[FieldFilter]) -> Iterator[Value]:
        last = None
        try:
            cursor = Cursor(CURRENT.get(), self._table, [self._range(filters)])
            for key, entry in self._pages(cursor, 1):
                last = key
                yield entry.value
        except IndexUnusable:
            yield from self._scan_after(self._slot.view(), last)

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
