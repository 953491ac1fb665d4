"""Runs a prepared query that needs none of the program's lambdas (`Plan.is_direct`).

Generated code is `(planned(…) or [query])[0]`. It creates the lambdas only if they are needed after
all: under a read policy, while the index is unusable, or for an operand of an unexpected type.
"""

from __future__ import annotations

from types import FunctionType

from ..base import limits
from ..errors import FAILURES
from ..storage.cursor import Row
from ..storage.index_ranges import IndexUnusable
from ..txn.slots.prepared_queries import PreparedQuery
from ..txn.slots.range_selectors import Ranges
from ..txn.slots.slot import Slot
from ..txn.transaction import CURRENT, fetched
from ..values.value_types import Value
from .streams import without_waiting


async def planned_async(
    source: Value,
    part: str,
    shape: str,
    operands: tuple[Value, ...],
    most: Value = -1,
    is_single: bool = False,
) -> list[Value]:
    """Return the result in a List, or an empty one. An operand that may fail is a function."""
    slot = source if isinstance(source, Slot) else source.local
    query = slot.queries.named(part, shape)
    if not (query.is_direct and most and type(most) is int):
        return []
    if slot.policy is not None and slot.policy.needs_rows():
        return []
    slot.view()
    values = [None]
    try:
        for operand in operands:
            values.append(operand() if type(operand) is FunctionType else operand)
    except FAILURES:
        return []
    route = query.routes[0]
    try:
        if not (ranges := route.ranges(values)).exact:
            return []
        if route.counts_entries:
            return [await fetched(query.count, ranges)]
        if query.plan.goal == "exists":
            return [bool(await query.page(route.cursor(ranges, False), 1))]
        items = await _items(query, ranges, most)
    except IndexUnusable:
        return []
    return items or [None] if is_single else [items]


def planned(source: Value, part: str, shape: str, operands: Value, *limit: Value) -> Value:
    """Evaluate `planned_async` where reads do not wait."""
    snapshot = CURRENT.get().snapshot
    number = None if snapshot is None else snapshot[source].count(part, shape, operands)
    if number is not None:
        return [number]
    return without_waiting(planned_async(source, part, shape, operands, *limit))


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
