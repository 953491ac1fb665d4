"""Lets a query read only the rows that have a partner in a join (design/storage.md)."""

import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from decimal import Decimal
from typing import NamedTuple

from ..base import limits
from ..model import query as q
from ..model.query_joins import (
    JOIN_ROWS_PER_KEY,
    PARTNER_STEPS,
    is_narrower,
    partner_clauses,
    rejects_missing,
    shared_criteria,
)
from ..model.query_plan import Route
from ..model.row_fields import cell
from ..storage.cursor import Cursor
from ..storage.index_ranges import IndexRange, IndexUnusable
from ..storage.interface import ALL
from ..txn.slots.prepared_queries import PreparedQuery
from ..txn.slots.range_selectors import Operands
from ..txn.slots.slot import Slot
from ..txn.transaction import CURRENT, fetched
from ..values.string_format import text
from ..values.value_types import Value
from .conditions import UNUSABLE, normal_form, resolved
from .policies import Readable
from .streams import Items, Paged, Stream

_INT = re.compile("-?[0-9]+")
_FIRST_SHARED_KEYS = 128
"""The partners that an intersection reads before any row. Few rows tend to have several links."""


class Join(NamedTuple):
    """A filter passes only rows whose `column` is the key of a row of `slot` with a `condition`.

    Of a tuple key, it is the component at `position`. If it `is_exact`, the join is all that the
    filter's own condition leaves to its lambda. If it `intersects`, it needs several such rows.
    The filter may also pass the rows that satisfy `otherwise`.
    """

    column: str
    slot: Value
    position: int | None
    condition: q.Condition[Value]
    is_exact: bool = False
    intersects: bool = False
    otherwise: q.Condition[Value] = False


async def join_values(slot: Slot, column: str, others: Iterable[Value], field: str) -> Value:
    """Return the values of a column that `inner_join` matches with a field of `others`.

    The result is `UNUSABLE` if a scan of the slot is cheaper than their ranges.
    """
    texts = {text(value): None for row in others if (value := cell(row, field)) is not None}
    # The number of hidden rows must not decide for which rows a lambda runs.
    hides_rows = slot.policy is not None and slot.policy.hides_rows()
    if len(texts) > limits.QUERY_PROBE_KEYS and not (hides_rows or CURRENT.get().is_fetched):
        size = await fetched(CURRENT.get().count, slot.table)
        if size <= JOIN_ROWS_PER_KEY * len(texts):
            return UNUSABLE
    if column.endswith(":Int"):
        return [int(Decimal(digits)) for digits in texts if _INT.fullmatch(digits)]
    return list(texts)


class Partners:
    """The keys of a join that have been read, as `values` of its column.

    Unless they `are_exact`, some may not match, or be hidden.
    """

    def __init__(
        self, position: int | None, query: PreparedQuery, cursor: Cursor, are_exact: bool
    ) -> None:
        self._position, self._query, self._cursor = position, query, cursor
        self.are_exact = are_exact
        self._read = 0
        self.values: dict[Value, None] = {}

    async def are_at_most(self, most: int) -> bool:
        """Read up to `most` keys in all, and return whether those are all."""
        if (missing := most + 1 - self._read) <= 0:
            return False
        keys = self._query.items(await fetched(self._cursor.read, missing))
        self._read += len(keys)
        self.values.update(dict.fromkeys(keys if self._position is None else self._parts(keys)))
        return len(keys) < missing

    def _parts(self, keys: Items) -> Items:
        return [key[self._position] for key in keys]


def partners_of(slot: Slot, clauses: q.Clauses, position: int | None = None) -> Partners:
    """Return the keys that some clauses select, yet to be read. Raises IndexUnusable."""
    template, operands = q.template_of(clauses)
    query = slot.queries.prepared("keys", PARTNER_STEPS, template)
    slot.view()
    route = query.routes[0]
    ranges = route.ranges(operands)
    are_exact = ranges.exact and not (slot.policy and slot.policy.needs_rows())
    return Partners(position, query, route.cursor(ranges, values=False), are_exact)


class _Rival(NamedTuple):
    """The query for the rows of some `partners`. Its operand `values` is filled once they end."""

    partners: Partners
    query: PreparedQuery
    operands: Operands
    values: list[Value]


class JoinRace:
    """Reads the partners of a query's joins in step with its rows, to find out if they are few.

    The `winner` is then the same query for just their rows, with its operands. `own` are the
    query's clauses without those of its policies.
    """

    def __init__(
        self,
        slot: Slot,
        steps: tuple[q.Step, ...],
        joins: Sequence[Join],
        own: q.Clauses,
        readable: Readable,
    ) -> None:
        self._slot, self._steps, self._joins = slot, steps, joins
        self._own, self._readable = own, readable
        self.winner: tuple[PreparedQuery, Operands] | None = None

    def beside(self, rows: Stream, query: PreparedQuery, route: Route) -> Stream:
        """Return the stored rows of a route. A read raises IndexUnusable once there is a winner."""
        rivals: list[_Rival] | None = None
        seen, clauses = 0, len(self._own)

        async def race(upcoming: int) -> None:
            nonlocal rivals
            if rivals is None:
                rivals = await self._rivals(query, route)
            for rival in [*rivals]:
                try:
                    if await rival.partners.are_at_most(upcoming // (JOIN_ROWS_PER_KEY * clauses)):
                        rival.values.extend(rival.partners.values)
                        self.winner = rival.query, rival.operands
                        break
                except IndexUnusable:
                    rivals = [other for other in rivals if other is not rival]
            if self.winner:
                raise IndexUnusable

        async def read(most: int) -> Items:
            # A query that ends within its first rows, or has unique keys, reads nothing else.
            nonlocal seen
            if rivals is None and any(join.intersects for join in self._joins):
                await race(_FIRST_SHARED_KEYS * JOIN_ROWS_PER_KEY)
            free = min(most, max(clauses, limits.QUERY_PROBE_KEYS) + 1) if seen <= clauses else 0
            page = await rows.read(free) if free else []
            if len(page) == free < most:
                await race(seen + most)
                page += await rows.read(most - free)
            seen += len(page)
            return page

        return Paged(read)

    async def count(self, query: PreparedQuery, operands: Operands) -> int | None:
        """Return the result of a count from index entries alone, if its one join allows that.

        Raises IndexUnusable.
        """
        (join, *others), (clause, *alternatives) = self._joins, query.template
        own = tuple(comparison for comparison in clause if comparison.column != q.OPAQUE.column)
        if others or alternatives or not join.is_exact or len(own) != len(clause) - 1:
            return None
        if any(step.name != "count" for step in query.plan.tail):
            return None
        partners = await self._partners(join)
        size = await fetched(self._size, query, operands)
        if not (partners and partners.are_exact and await partners.are_at_most(size)):
            return None
        template = ((*own, q.Comparison(join.column, q.IN, len(operands))),)
        narrowed = self._slot.queries.prepared(query.part, self._steps, template)
        route = narrowed.routes[0]
        ranges = route.ranges([*operands, list(partners.values)])
        if not (ranges.exact and route.counts_entries):
            return None
        return await fetched(narrowed.count, ranges)

    def _size(self, query: PreparedQuery, operands: Operands) -> int:
        """Return about how many rows a query would read without its join."""
        route = query.routes[0]
        ranges = route.ranges(operands)
        if route.has_index and all(type(part) is IndexRange for part in ranges.parts):
            return query.count(ranges)
        return CURRENT.get().count(query.table) if ranges.parts == [ALL] else 0

    async def _rivals(self, query: PreparedQuery, route: Route) -> list[_Rival]:
        """Return a rival for each join that narrows a route."""
        own = {comparison.criterion for clause in self._own for comparison in clause}
        required = shared_criteria(query.plan, route) & own
        rivals = []
        for join in self._joins:
            values: list[Value] = []
            among = [(q.Comparison(join.column, q.IN, values),), *await _clauses(join.otherwise)]
            clauses = q.both(self._own, among)
            template, operands = q.template_of(q.within(clauses, self._readable.beside(clauses)))
            narrowed = self._slot.queries.prepared(query.part, self._steps, template)
            columns = {comparison.column for clause in among for comparison in clause}
            with suppress(IndexUnusable):
                if is_narrower(narrowed.plan, columns, required) and (
                    partners := await self._partners(join)
                ):
                    rivals.append(_Rival(partners, narrowed, operands, values))
        return rivals

    async def _partners(self, join: Join) -> Partners | None:
        slot = join.slot if isinstance(join.slot, Slot) else join.slot.local
        clauses = partner_clauses(await _clauses(join.condition), rejects_missing)
        return None if clauses is None else partners_of(slot, clauses, join.position)


async def _clauses(condition: q.Condition[Value]) -> q.Clauses:
    """Return the clauses of a condition, with the values of its operands."""
    operands: list[Value] = [None]
    template = normal_form(await resolved(condition, operands))
    return [q.bound(clause, operands) for clause in template]
