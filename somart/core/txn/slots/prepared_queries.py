"""A plan that is bound to a slot, so that a run supplies only the operands.

Every read may raise `IndexUnusable`, and can be repeated after `NotFetched`.
"""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import cached_property, partial
from operator import attrgetter
from typing import Protocol, cast

from ...model import query as q
from ...model.query_plan import Plan, Route
from ...storage.cursor import Cursor, Group, Row, Start, count, groups
from ...storage.fetching import gather
from ...storage.index_folds import Packing, Ranking, Total
from ...storage.index_questions import FoldOf
from ...storage.index_ranges import IndexRange, IndexUnusable
from ...storage.interface import ALL, TableHandle
from ...storage.rows import Item
from ...values import Value
from .. import preempt
from ..prefetch.fetched_tables import Listing, ListingCursor, fetched_table
from ..transaction import CURRENT, ReadOnlyTransaction, fetched
from .key_ranges import KeyBounds
from .range_selectors import Operands, Ranges, RangeSelectors, Selector


class Queried(Protocol):
    """The part of `Slot` that its queries use."""

    @property
    def table(self) -> TableHandle: ...

    @property
    def log(self) -> TableHandle: ...

    def visible_key(self, key: str) -> Value: ...

    def translated(self, rows: Sequence[Item], table: TableHandle) -> Sequence[Item]: ...

    def key_bounds(self, comparisons: Iterable[q.Comparison[Value]]) -> tuple[KeyBounds, bool]: ...


class PreparedRoute:
    """A route with the selector of its `ranges`, and what remains to be done with their rows."""

    def __init__(self, table: TableHandle, plan: Plan, route: Route, ranges: Selector) -> None:
        self.ranges, self.exact, self.races = ranges, route.exact, route.races
        self.is_scan, self.has_index = route.accesses is None, bool(route.indexes)
        self.counts_entries = plan.counts_entries(route)
        self.searches, self.tests_only_words = route.searches, plan.tests_only_words(route)
        self.searches_one_range = plan.searches_one_range(route)
        # Sorting by key also removes the rows that a range repeats.
        has_repeats = route.repeats and plan.goal != "exists"
        self.needs_key_sort = route.order is None and (has_repeats or not plan.any_order)
        self.needs_sort = not (route.sorts or plan.order == ())
        self.sorts_keys = plan.sorts_keys(route)
        self._table, self._ties = table, route.ties
        backwards = route.backwards or (plan.backwards and not route.indexes)
        self._backwards = backwards and not self.needs_key_sort
        # Only a merge removes the duplicates among several ranges.
        may_repeat = self.needs_key_sort or (plan.any_order and plan.goal == "exists")
        self._merge_order = None if may_repeat else len(route.order or ())
        self._order = None if plan.any_order else self._merge_order
        self.is_listed = self.has_index and not self._backwards and not table.log
        """Whether a statement may have a `Listing` of its ranges."""

    def order_of(self, ranges: Ranges) -> int | None:
        """Return the `order` of a `Cursor` over its ranges."""
        return self._order if len(ranges.parts) == 1 else self._merge_order

    def cursor(self, ranges: Ranges, values: bool, start: Start | None = None) -> Cursor:
        """Return a cursor over the rows of its ranges, or without `values` over their keys."""
        parts, order = ranges.parts, self.order_of(ranges)
        transaction, table = CURRENT.get(), self._table
        if transaction.is_fetched and not table.log and start is None:
            values = values and transaction.snapshot is None  # which has decoded them
            rows = fetched_table(transaction, table) if self.is_listed else None
            if rows is not None and (listing := rows.listing(parts, order)) is not None:
                return cast("Cursor", ListingCursor(transaction, table, listing, values))
        return Cursor(transaction, table, parts, order, self._backwards, values, self._ties, start)


class PreparedQuery:
    """A query over a `part` of a slot: its "values", its "keys" or its "log"."""

    def __init__(
        self, slot: Queried, selectors: RangeSelectors, part: str, plan: Plan, template: q.Template
    ) -> None:
        self._slot, self._selectors, self.template = slot, selectors, template
        self.plan, self.part = plan, part
        self.table = slot.log if part == "log" else slot.table
        routes = [plan.log_route] if part == "log" else plan.routes
        self.routes = [
            PreparedRoute(self.table, plan, route, selectors.of_route(route, template))
            for route in routes
        ]
        self.is_direct = plan.is_direct
        self.has_limit = plan.goal in ("page", "exists")
        self.has_groups = plan.groups is not None and part != "log"
        self.has_totals = plan.fold is not None and part != "log"
        has_ints = plan.layout.key == (q.INT_KEY,)
        self.key_rank: Callable[[str], Value] = slot.visible_key if has_ints else str

    def page(self, cursor: Cursor, most: int) -> Awaitable[list[Row]]:
        """Return the next rows of a cursor."""
        if preempt.due:
            preempt.poll()
        # Nothing validates the pages of an `[outside]` handler against each other.
        at_once = self.table.remote and type(CURRENT.get()) is ReadOnlyTransaction
        return fetched(cursor.read, None if at_once and not self.has_limit else most)

    def fetched_values(self, ranges: Ranges, most: int | None, skip: int = 0) -> list[Value] | None:
        """Return the values `[skip:most]` in ranges of the first route, without a cursor.

        That is possible only for straight-line code, whose statement has listed their keys.
        """
        route, snapshot = self.routes[0], CURRENT.get().snapshot
        if snapshot is None or not route.is_listed or self.part != "values":
            return None
        rows = snapshot[self._slot]
        if (listing := rows.listing(ranges.parts, route.order_of(ranges))) is None:
            return None
        if route.needs_key_sort:
            if not listing.is_complete or most is not None:
                return None
            keys = sorted(set(listing.keys), key=self.key_rank, reverse=self.plan.backwards)
            listing = Listing(keys, True)
        values: list[Value] = rows.first_rows(listing, most or len(listing.keys) + 1, skip)
        return values

    def items(self, rows: Sequence[Row]) -> list[Value]:
        """Return the values or keys of stored rows, as the program sees them."""
        if self.part == "keys":
            return [self._slot.visible_key(key) for key, _ in rows]
        return [entry.value for _, entry in self._slot.translated(rows, self.table)]

    def count(self, ranges: Ranges) -> int:
        """Return the number of rows in the table, or in ranges of one index, which may overlap."""
        transaction, table, parts = CURRENT.get(), self.table, ranges.parts
        if len(parts) == 1:
            return transaction.count(table) if parts == [ALL] else count(transaction, table, *parts)
        disjoint, end = [], b""
        for part in sorted(parts, key=attrgetter("low")):
            disjoint.append(part if part.low >= end else part._replace(low=min(end, part.high)))
            end = max(end, part.high)
        snapshot = transaction.snapshot
        total: int | None = None if snapshot is None else snapshot[self._slot].total(disjoint)
        if total is None:
            return sum(gather([partial(count, transaction, table, part) for part in disjoint]))
        return total

    @cached_property
    def counted_range(self) -> Callable[[Operands], IndexRange] | None:
        """The selector of the only range, if the result is the number of its entries."""
        route = self.plan.routes[0]
        if not (self.is_direct and self.routes[0].counts_entries and route.accesses):
            return None
        (access, *others), clause = route.accesses, self.template[0]
        if others or not (access.index and access.exact) or any(x.op == q.IN for x in clause):
            return None
        return self._selectors.of_index(access, clause)

    @cached_property
    def search_order_ranges(self) -> Selector:
        """The selector of the plan's `search_order`."""
        assert self.plan.search_order is not None
        return self._selectors.of_route(self.plan.search_order, self.template)

    # --- groups -----------------------------------------------------------------------------------

    @cached_property
    def _group_range(self) -> Callable[[Operands], IndexRange]:
        assert self.plan.groups is not None
        return self._selectors.of_index(self.plan.groups, self.template[0])

    @cached_property
    def _start_range(self) -> Callable[[Operands], IndexRange]:
        assert self.plan.group_starts is not None
        return self._selectors.of_index(self.plan.group_starts, self.template[0], -1)

    def groups(self, operands: Operands, counted: bool) -> list[Group]:
        """Return the distinct values of the plan's grouped column."""
        wanted = self._group_range(operands)
        if not wanted.exact:
            raise IndexUnusable
        return groups(CURRENT.get(), self.table, wanted, counted)

    def first_key(self, operands: Operands, value: Value) -> str:
        """Return the lowest Int key among the rows of one group."""
        wanted = self._start_range((*operands, value))
        for key, _ in Cursor(CURRENT.get(), self.table, [wanted], 1, values=False).read(1):
            return str(key)
        raise IndexUnusable  # the group has been deleted since it was read

    # --- folds ------------------------------------------------------------------------------------

    @cached_property
    def _fold_ranges(self) -> Selector:
        assert self.plan.fold is not None
        accesses = (self.plan.fold.access,) * len(self.template)
        return self._selectors.of_route(Route(accesses, None), self.template)

    def totals(
        self, operands: Operands, ranking: Ranking | None
    ) -> tuple[Packing | None, list[Total]]:
        """Return the layout of the plan's fold and its groups, in no useful order."""
        fold = self.plan.fold
        assert fold is not None
        clause, *others = (q.bound(clause, operands) for clause in self.template)
        if any(x[at] != clause[at] for x in others for at in (*fold.access.bounds, *fold.tested)):
            raise IndexUnusable  # the ranges may overlap
        selected: list[IndexRange] = self._fold_ranges(operands).parts
        ranges = list({part.low: part for part in selected}.values())
        tested = [clause[at] for at in fold.tested]
        if not all(one.exact for one in ranges) or not all(map(_has_plain_operand, tested)):
            raise IndexUnusable
        are_partial = bool(tested) or len(ranges) > 1
        questions = [FoldOf(wanted, None if are_partial else ranking) for wanted in ranges]
        results = gather([partial(CURRENT.get().read_index, self.table, x) for x in questions])
        if any(result.flags for result in results):
            raise IndexUnusable
        if not ranges or (packing := ranges[0].index.packing) is None:
            return None, []
        totals = [*result.value for result in results]
        if are_partial:
            totals = packing.merge(
                (packing.without_keys(total, len(tested)), size)
                for total, size in totals
                if all(map(_passes, packing.keys(total), tested))
            )
            totals = packing.leaders(totals, ranking)
        return packing, totals


def _has_plain_operand(comparison: q.Comparison[Value]) -> bool:
    column, op, value = comparison
    return op == q.PRESENT or type(value) is (int if column.endswith(":Int") else str)


def _passes(key: Value, comparison: q.Comparison[Value]) -> bool:
    return bool(key if comparison.op == q.PRESENT else key != comparison.operand)
