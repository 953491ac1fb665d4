"""Range reads: the parts of a table that a transaction has read, in a form replicas can check.

Replicas of strong memory must decide from the log alone. They cannot rely on indexes, which each
builds at its own pace. A range read therefore lists the rows that were seen, along with a predicate
for the rows that would have been seen. It is conservative: it may cover extra rows, but never too
few.

`conflicts_with` must give the same result in every version of Soma. Changing it requires a new
proposal type (design/consensus.md).
"""

from decimal import Decimal
from typing import NamedTuple

from .approximate_keys import IndexKey, column_index_key, may_satisfy
from .rows import TableEntry, is_reserved_key

Key = str | int


class RangeBound(NamedTuple):
    """A predicate: a row's index key in `column` must compare to `sort_key` by `op`.

    `op` is ==, <, <=, > or >=. The result is unknown for values with type flags outside `sorts`.
    """

    column: str
    op: str
    sort_key: IndexKey
    sorts: int


class RangeRead(NamedTuple):
    """The rows of `table` within all `bounds`, with keys after `after` and up to `last`. None means
    unbounded.

    `seen` lists the rows that were found; if `values` is false, only their keys were read. Rows are
    ordered by key (descending if `backwards`), or by the column of `order` and then by key. In that
    case `order.sort_key` is the index key of the row `last`, and `order.op` is `<` for ascending or
    `>` for descending. State columns refer to the table `machine`, where an entity without a row is
    in state `initial`.
    """

    table: str
    seen: tuple[Key, ...]
    last: Key | None
    after: Key | None = None
    backwards: bool = False
    values: bool = True
    bounds: tuple[RangeBound, ...] = ()
    order: RangeBound | None = None
    machine: str = ""
    initial: str = ""

    def conflicts_with(self, key: Key, row: TableEntry | None, state: TableEntry | None) -> bool:
        """Return whether the read's result may differ now that `key` has this row and state."""
        if is_reserved_key(key):
            return False
        if key in self.seen:
            return self.values or row is None
        if row is None:
            return False
        status = self.initial if state is None else str(state.value)
        within = True
        for bound in self.bounds:
            row_id, sort = column_index_key(bound.column, key, row.value, status)
            if sort & ~bound.sorts or _is_decimal(row, bound.column):
                return True
            within = within and may_satisfy(row_id, bound.op, bound.sort_key)
        if within and (order := self.order) is not None:
            row_id, sort = column_index_key(order.column, key, row.value, status)
            if sort & ~order.sorts or _is_decimal(row, order.column):
                return True
            if self.last is not None and row_id != order.sort_key:
                return may_satisfy(row_id, order.op, order.sort_key)
        return within and self._covers_key(key)

    def _covers_key(self, key: Key) -> bool:
        follows, precedes = ("<", ">") if self.backwards else (">", "<")
        if self.after is not None and (
            key == self.after or not may_satisfy(key, follows, self.after)
        ):
            return False
        return self.last is None or may_satisfy(key, precedes, self.last)


def _is_decimal(row: TableEntry, column: str) -> bool:
    """Return whether a field is a Decimal. That is always a conflict, as it is in Soma 0.9.0."""
    return type(row.value) is dict and type(row.value.get(column)) is Decimal
