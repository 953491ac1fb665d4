"""The storage side of a slot's queries: their plans, and the ranges that a route reads.

Every read may raise `IndexUnusable`, and can be repeated after `NotFetched`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache, partial
from typing import Any, NamedTuple, Protocol

from ..base import limits
from ..model.index_spec import IndexSpec, parse_index
from ..model.query import ABSENT, EQUAL, IN, PRESENT, UNEQUAL, Clauses, Columns, Comparison, Step
from ..model.query_plan import Access, Index, Layout, Plan, Route
from ..storage.cursor import Cursor, Group, count, groups
from ..storage.fetching import gather
from ..storage.index_ranges import IndexRange, IndexUnusable
from ..storage.interface import ALL, TableHandle
from ..values import Value
from .key_ranges import KeyBounds
from .slot_index import SlotIndex
from .transaction import CURRENT

_UNIT_TESTS = {PRESENT: UNEQUAL, ABSENT: EQUAL}


class Indexed(Protocol):
    """The part of `Slot` that its queries use."""

    @property
    def table(self) -> TableHandle: ...

    def declare(self, spec: IndexSpec) -> SlotIndex: ...

    def key_bounds(self, comparisons: Iterable[Comparison]) -> tuple[KeyBounds, bool]: ...


class Ranges(NamedTuple):
    """Index or key ranges. The rows of `exact` ones need no test.

    `may_fail` means that a comparison could not become a range, and may fail for any of the rows.
    """

    parts: list[Any]
    exact: bool
    may_fail: bool = False


class SlotQueries:
    """Plans queries over a slot's key and `indexes`."""

    def __init__(self, slot: Indexed, indexes: Sequence[str], key: Columns, sharded: bool) -> None:
        self._slot = slot
        self._indexes = {
            Index(*(tuple(map(str, part)) for part in spec)): slot.declare(spec)
            for spec in map(parse_index, indexes)
        }
        layout = Layout(key, tuple(self._indexes), sharded)
        self.plan = lru_cache(limits.QUERY_PLANS)(partial(Plan, layout))
        self.counter = lru_cache(limits.QUERY_PLANS)(self._counter)

    def _counter(self, column: str) -> SlotIndex | None:
        """Return the index in which the plan counts the rows with one value in a column."""
        plan = self.plan((Step("filter"), Step("count")), (((column, EQUAL),),))
        route = plan.routes[0]
        if not (route.accesses and plan.counts_entries(route)):
            return None
        index, equal, bounds, checked, *_ = route.accesses[0]
        return self._indexes[index] if index and equal and not (bounds or checked) else None

    def ranges(self, route: Route, clauses: Clauses) -> Ranges:
        """Return the ranges that a route selects with the operands in `clauses`."""
        if route.accesses is None:
            return Ranges([ALL], route.exact)
        parts: list[Any] = []
        exact, may_fail = route.exact, False
        for access, clause in zip(route.accesses, clauses, strict=True):
            for one in _alternatives(access, clause):
                if access.index is not None:
                    parts.append(self._select(access, one))
                    exact = exact and parts[-1].exact
                else:
                    bounds, complete = self._slot.key_bounds(filter(_is_key_bound, one))
                    parts += bounds.ranges()
                    exact, may_fail = exact and not one, may_fail or not complete
        return Ranges(parts, exact, may_fail)

    def _select(self, access: Access, clause: Sequence[Comparison], *more: Value) -> IndexRange:
        assert access.index is not None
        bounds = [clause[at][1:] for at in access.bounds]
        checked = [(EQUAL, None) if at < 0 else clause[at][1:] for at in access.checked]
        return self._indexes[access.index].select(
            [*[clause[at][2] for at in access.equal], *more],
            [(_UNIT_TESTS.get(op, op), value) for op, value in bounds],
            [(EQUAL if op == UNEQUAL else op, value) for op, value in checked],
        )

    def count(self, ranges: Ranges) -> int:
        """Return the number of rows in the table, or in ranges of one index, which may overlap."""
        transaction, table = CURRENT.get(), self._slot.table
        if ranges.parts == [ALL]:
            return transaction.count(table)
        reads, end = [], b""
        for one in sorted(ranges.parts, key=lambda one: one.low):
            unseen = one if one.low >= end else one._replace(low=min(max(one.low, end), one.high))
            reads.append(partial(count, transaction, table, unseen))
            end = max(end, one.high)
        return sum(gather(reads))

    def groups(self, plan: Plan, clause: Sequence[Comparison], counted: bool) -> list[Group]:
        """Return the distinct values of the plan's grouped column."""
        assert plan.groups is not None
        wanted = self._select(plan.groups, clause)
        if not wanted.exact:
            raise IndexUnusable
        return groups(CURRENT.get(), self._slot.table, wanted, counted)

    def first_key(self, access: Access, clause: Sequence[Comparison], value: Value) -> str:
        """Return the lowest Int key among the rows of one group."""
        wanted = self._select(access, clause, value)
        for key, _ in Cursor(CURRENT.get(), self._slot.table, [wanted], 1, values=False).read(1):
            return str(key)
        raise IndexUnusable  # the group has been deleted since it was read


def _is_key_bound(comparison: Comparison) -> bool:
    column, op, _ = comparison
    is_plain_key = column.startswith("|key") and column.count("|") == 1
    return is_plain_key and op not in (IN, UNEQUAL, PRESENT)


def _alternatives(access: Access, clause: tuple[Comparison, ...]) -> Iterator[Sequence[Comparison]]:
    """Yield the clause, once for each value of an IN that the access uses."""
    for at in access.equal:
        column, op, values = clause[at]
        if op == IN:
            yield from ((*clause[:at], (column, EQUAL, one), *clause[at + 1 :]) for one in values)
            return
    yield clause
