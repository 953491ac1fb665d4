"""A part of a table that a transaction has read, as a value that other nodes can judge.

The replicas of strong memory decide alike only on what the log says, and none of them may rely on
an index, which each builds in its own time. So a span names the rows that were seen, and says which
others would have been seen, too. It errs to one side only: it may cover a row too much.

All replicas must answer `conflicts_with` alike, whatever their version. Another answer needs
another kind of proposal (decision 041).
"""

from __future__ import annotations

from typing import NamedTuple

from .index_keys import Place, column_index_key
from .table import TableEntry, is_reserved_key

Key = str | int


class RangeBound(NamedTuple):
    """A row's place in `column` is to be `op` (==, <, <=, >, >=) this one. With other `sorts` of
    values than these there is no telling."""

    column: str
    op: str
    place: Place
    sorts: int


class RangeRead(NamedTuple):
    """The rows of `table` within all `bounds`, from the key that follows `after` to `last`; None is
    the beginning, or the end.

    `seen` are those that there were; without `values` only their keys were read. They come by their
    keys (`backwards`: descending), or by the column of `order` and then by keys: its place is that
    of the row `last`, its op is `<` for ascending and `>` for descending. Columns of states ask the
    table `machine`, in which an entity without a row is `initial`.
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
        """Whether reading may give something else, now that a key has this row and this state."""
        if is_reserved_key(key):
            return False
        if key in self.seen:
            return self.values or row is None
        if row is None:
            return False
        status = self.initial if state is None else str(state.value)
        within = True
        for bound in self.bounds:
            place, sort = column_index_key(bound.column, key, row.value, status)
            if sort & ~bound.sorts:
                return True
            within = within and _may_satisfy(place, bound.op, bound.place)
        if within and (order := self.order) is not None:
            place, sort = column_index_key(order.column, key, row.value, status)
            if sort & ~order.sorts:
                return True
            if self.last is not None and place != order.place:
                return _may_satisfy(place, order.op, order.place)
        return within and self._covers_key(key)

    def _covers_key(self, key: Key) -> bool:
        follows, precedes = ("<", ">") if self.backwards else (">", "<")
        if self.after is not None and (
            key == self.after or not _may_satisfy(key, follows, self.after)
        ):
            return False
        return self.last is None or _may_satisfy(key, precedes, self.last)


def _may_satisfy(one: Place, op: str, other: Place) -> bool:
    """Equal places may stand for unequal values, so they fit every comparison."""
    if one == other or op == "==":
        return one == other
    below = (isinstance(one, str), one) < (isinstance(other, str), other)
    return below == op.startswith("<")
