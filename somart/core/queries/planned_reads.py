"""Runs a prepared query that needs none of the program's lambdas (`Plan.is_direct`).

The lambdas are created only if they are needed after all: under a read policy, while the index is
unusable, or for an operand of an unexpected type.
"""

from collections.abc import Callable, Sequence
from typing import NamedTuple

from ..base import limits
from ..errors import FAILURES
from ..model.query import Shape
from ..storage.cursor import Row
from ..storage.index_ranges import IndexUnusable
from ..txn.slots.prepared_queries import PreparedQuery
from ..txn.slots.range_selectors import Ranges
from ..txn.slots.slot import Slot
from ..txn.transaction import CURRENT, fetched
from ..values.value_types import Value
from .streams import without_waiting


class DirectQuery(NamedTuple):
    """A query whose `operands` give a value for each criterion of its `shape`.

    It gives `most` items unless that is negative, or if it `is_single` the first one or `()`.
    """

    slot: Slot
    part: str
    shape: Shape
    operands: Callable[[], Sequence[Value]]
    fallback: Callable[[], Value]
    most: Value = -1
    is_single: bool = False

    async def run_async(self) -> Value:
        """Return the result, from the index alone if that is possible."""
        slot = self.slot
        query = slot.queries.shaped(self.part, self.shape)
        if not query.is_direct or (slot.policy is not None and slot.policy.needs_rows()):
            return await self.fallback().run_async()
        slot.view()
        route = query.routes[0]
        try:
            try:
                operands = [None, *self.operands()]
            except FAILURES:
                raise IndexUnusable from None  # the lambda raises the error, if a row reaches it
            if (ranges := route.ranges(operands)).exact:
                if route.counts_entries:
                    return await fetched(query.count, ranges)
                if query.plan.goal == "exists":
                    return bool(await query.page(route.cursor(ranges, False), 1))
                if self.most and type(self.most) is int:
                    items = await _items(query, ranges, self.most)
                    return next(iter(items), None) if self.is_single else items
        except IndexUnusable:
            pass  # the fallback has further routes
        return await self.fallback().run_async()

    def run(self) -> Value:
        """Return the result where reads do not wait."""
        if (snapshot := CURRENT.get().snapshot) is not None:
            number = snapshot[self.slot].count(self.part, self.shape, self.operands)
            if number is not None:
                return number
        return without_waiting(self.run_async())


async def _items(query: PreparedQuery, ranges: Ranges, most: int) -> list[Value]:
    """Return the first `most` items of exact ranges, or all if that is negative."""
    if query.table.remote:
        values = query.fetched_values(ranges, None if most < 0 else most)
        if values is not None:
            return values
    route = query.routes[0]
    cursor = route.cursor(ranges, query.part == "values")
    rows: list[Row] = []
    while len(rows) != most:
        size = limits.ROWS_PER_PAGE if most < 0 else min(most - len(rows), limits.ROWS_PER_PAGE)
        rows += (page := await query.page(cursor, size))
        if len(page) < size:
            break
    if route.needs_key_sort:
        rank, backwards = query.key_rank, query.plan.backwards
        rows = sorted(dict(rows).items(), key=lambda row: rank(row[0]), reverse=backwards)
    return query.items(rows)
