"""Validates a read of a local index: by repeating it, or under Raft by a `RangeRead`."""

from collections.abc import Iterator
from decimal import Decimal
from typing import Any

from ...base import limits
from ...model.index_spec import FIELD, STATE
from ...storage import approximate_keys as approximate
from ...storage.index_keys import successor
from ...storage.index_questions import EntriesOf, IndexResult, KeySetOf, Listing, Question, RowsOf
from ...storage.index_ranges import IndexRange, IndexUnusable
from ...storage.indexes import IndexColumn, index_key_of, key_of, keys_of
from ...storage.range_reads import RangeBound, RangeRead
from ...values import Value
from .index_reader import TableIndexReader
from .table import Table


class IndexRead:
    """A read that stays valid while its question has the same result, and no new type flag."""

    __slots__ = ("_expired_by", "_flags", "_question", "_seen", "_versions", "tables")

    def __init__[T](
        self, table: Table, question: Question[T], expired_by: int, result: IndexResult[T]
    ) -> None:
        machine = question.range.machine
        self.tables: tuple[Table, ...] = (table, machine) if machine else (table,)
        self._question, self._expired_by, self._flags = question, expired_by, result.flags
        self._versions = [one.version for one in self.tables]
        self._seen = self._summary(result.value)

    def _summary(self, value: Any) -> Any:
        """Return a copy of a result, with revisions in place of rows."""
        if isinstance(self._question, RowsOf):
            return [(entry, row.revision) for entry, row in value]
        return list(value) if isinstance(value, list) else value

    def _read[T](self, question: Question[T]) -> IndexResult[T] | None:
        for table in self.tables:
            table.ready()
        try:
            index = TableIndexReader(self.tables[0], question.range.index, self._expired_by)
            return index.read(question)
        except IndexUnusable:
            return None

    def valid(self) -> bool:
        if [table.version for table in self.tables] == self._versions:
            return True
        current = self._read(self._question)
        if current is None or current.flags & ~self._flags:
            return False
        return bool(self._summary(current.value) == self._seen)

    def span(self) -> RangeRead | None:
        """Describe the read for a Raft proposal, or return None if it depends on too many rows.

        The description uses only conditions on states and plain fields, which every version checks.
        """
        question, index = self._question, self._question.range.index
        if (keys := self._keys_read()) is None:
            return None
        span = RangeRead(
            self.tables[0].name, tuple(keys), None, machine=index.machine, initial=index.initial
        )
        bounds = list(_bounds(question.range))
        if not all(bound or column.declared for column, bound in bounds) or not all(
            column.declared or _bound_name(column) for column in index.all_columns
        ):
            return span  # any other row may make the query fail
        span = span._replace(bounds=tuple(bound for _, bound in bounds if bound))
        return self._ending_with_page(span, question) if isinstance(question, Listing) else span

    def _keys_read(self) -> list[str] | None:
        """Return the keys of the rows that the result depends on, or None if they are too many."""
        question = self._question
        if isinstance(question, Listing):
            return keys_of(map(question.entry_of, self._seen))
        if isinstance(question, KeySetOf):
            keys = sorted(self._seen)
        elif entries := self._read(EntriesOf(question.range, limits.SPAN_KEYS + 1)):
            keys = keys_of(entries.value)
        else:
            return None
        return keys if len(keys) <= limits.SPAN_KEYS else None

    def _ending_with_page(self, span: RangeRead, question: Listing[Any]) -> RangeRead:
        """Return a description that excludes the rows after the last entry of a full page."""
        if not self._seen:
            return span
        wanted, backwards = question.range, question.backwards
        last_entry = question.entry_of(self._seen[-1])
        last_key = key_of(last_entry)
        is_full = len(self._seen) == question.limit
        sort_columns = wanted.index.columns[wanted.fixed :]
        if not sort_columns:
            return span._replace(last=last_key, backwards=backwards) if is_full else span
        column, *later_columns = sort_columns
        row = self.tables[0].entry(last_key)
        if (
            row is None
            or not (column.field and _bound_name(column))
            or not all(later.declared for later in later_columns)
        ):
            return span
        sort_key, flags = approximate.column_index_key(column.field, last_key, row.value, "")
        if flags & (approximate.ROUGH | approximate.OTHER):
            return span
        op = "<" if column.descending == backwards else ">"
        bound = RangeBound(column.field, op, sort_key, _types_sorted_with(column, flags))
        index_key = index_key_of(last_entry)
        if index_key <= wanted.low and wanted.high <= successor(index_key):  # all its rows tie
            span = span._replace(bounds=(*span.bounds, bound._replace(op="==")))
        if not is_full:
            return span
        if later_columns:  # all rows that tie in this column count as read
            return span._replace(bounds=(*span.bounds, bound))
        return span._replace(order=bound, last=last_key, backwards=backwards)


def _types_sorted_with(column: IndexColumn, flags: int) -> int:
    """Return the types that leave the order of a column as it is, given those of one value."""
    if column.declared:
        return sum(approximate.SORTS) - approximate.ROUGH - approximate.OTHER
    if flags == approximate.NUMBER:  # another type would change the order of `sort_by`
        return approximate.NUMBER
    return approximate.TEXT | approximate.UNIT


def _bound_name(column: IndexColumn) -> str:
    """Return the name by which a `RangeBound` refers to a column, or "" if it cannot."""
    steps = column.spec.steps
    if [(step[0], len(step)) for step in steps] == [(FIELD, 2), (STATE, 3)]:
        return f"{approximate.STATE_OF}{steps[0][1]}"
    is_comparable = column.spec.type not in ("Decimal", "Variant", "Bytes")
    return column.field if is_comparable and column.field != approximate.STATE else ""


def _bounds(wanted: IndexRange) -> Iterator[tuple[IndexColumn, RangeBound | None]]:
    """Yield the column and the bound of each condition."""
    for number, op, value in wanted.conditions:
        column = wanted.index.all_columns[number]
        bound = _bound(column, op, value)
        if bound and op == "==" and number >= len(wanted.index.columns):
            # On a checked column, `==` also stands for `!=` and for no comparison at all. It tells
            # which types would fail, but excludes no value.
            bound = bound._replace(op=">=", sort_key=approximate.ABSENT)
        yield column, bound


def _bound(column: IndexColumn, op: str, value: Value) -> RangeBound | None:
    """Return a comparison in the form that replicas check, or None if there is none."""
    sort_key, flags = approximate.index_key(value)
    name = _bound_name(column)
    if not name or flags & approximate.OTHER or op == "starts_with" or type(value) is Decimal:
        return None
    if value is None:
        comparable = sum(approximate.SORTS) - approximate.OTHER
    elif flags & approximate.TEXT:
        comparable = approximate.UNIT | approximate.TEXT | approximate.NUMERAL | approximate.ROUGH
    else:
        comparable = approximate.UNIT | flags | approximate.ROUGH
    return RangeBound(name, ">" if op == "!=" else op, sort_key, comparable)
