"""Fetches the ranges that a query's plan will read."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from ....core.base import limits
from ....core.model import query as q
from ....core.model.query_plan import Access, Plan, Route, intersected_column, shape_of
from ....core.storage.index_folds import ALL_GROUPS, ranking_of
from ..cached.folds import RankingSql
from ..layout.table import PostgresTable
from .bounds import Bounds, BoundSlot, Given, has_given_tests
from .facts import RangeFacts, Ranges
from .given import Call
from .scopes import Parameters, Scope
from .searches import SearchFacts

_WHOLE = Access(None)
_SPARE_ROWS = 8
_NARROWED_ROWS = 64
_SEARCHED_ROWS = 20
"""A statement sends all rows of a search with fewer matches, or in several ranges entries."""


class Keys(NamedTuple):
    """An array of keys. If it `is_exact`, it has those of the query's items, in their order.

    If it `is_listed` too, it comes from an index, and straight-line code reads it as a `Listing`.
    If it `has_ties`, the query needs further keys to decide its last item.
    """

    array: str
    is_exact: bool = False
    is_listed: bool = False
    has_ties: bool = False


class Demand(NamedTuple):
    """What a query needs: a number of items or else all, and whether policies test each row.

    If the clauses leave them anything to decide, a count or a total `needs_rows` too.
    """

    items: Given | None
    hides_rows: bool
    needs_rows: bool
    is_narrowed: bool
    ranked_by: tuple[int | None, bool] | None


class QueryFetch:
    """One query in a scope. A range is read only if `test` holds, and for `most` rows at most."""

    def __init__(
        self, bound: BoundSlot, scope: Scope, parameters: Parameters, test: str, most: int
    ) -> None:
        self._bound, self._scope, self._parameters = bound, scope, parameters
        self._bounds, self._test, self._most = Bounds(bound, scope, parameters), test, most

    def _facts(self, access: Access, table: PostgresTable | None = None) -> RangeFacts:
        subject = table or self._bound.table, self._bound.index_of(access)
        return RangeFacts(self._scope, subject)

    def first_key(self, table: PostgresTable) -> Keys:
        """Fetch whether a table has any row."""
        return Keys(self._facts(_WHOLE, table).page(self._ranges(_WHOLE, ()), "1"))

    def _ranges(self, access: Access, clause: q.Clause) -> Ranges:
        return self._bounds.ranges(access, clause, self._test)

    def scan(self) -> Keys:
        """Fetch the keys of the whole table."""
        return self._whole(_WHOLE, (), str(self._most))

    def _whole(self, access: Access, clause: q.Clause, limit: str) -> Keys:
        return _if_complete(self._facts(access).page(self._ranges(access, clause), limit), limit)

    def keys(self, steps: tuple[q.Step, ...], clauses: q.Clauses, demand: Demand) -> Iterator[Keys]:
        """Fetch what the plan reads, and yield the keys of the rows that it needs."""
        plan = self._bound.slot.queries.plan(steps, shape_of(clauses))
        routes = [plan.log_route] if self._bound.table.log else plan.routes
        uses_entries = not (demand.needs_rows or self._bound.table.log)
        if plan.groups is not None and uses_entries:
            yield from self._groups(plan, plan.groups, clauses[0])
        elif plan.fold is not None and uses_entries:
            access = plan.fold.access
            ranges = self._ranges(access, clauses[0])
            are_partial = bool(plan.fold.tested or ranges.source)
            ranking = None if are_partial else self._ranking(demand)
            self._facts(access).totals(ranges, len(access.equal), ranking)
        elif plan.counts_entries(routes[0]) and not demand.needs_rows:
            for access, clause in _accesses(routes[0], clauses):
                if access.index is None:
                    self._facts(access).size()
                elif access.tested and not has_given_tests(access, clause):
                    self._facts(access).page(self._ranges(access, clause), str(self._most))
                else:
                    self._facts(access).count(self._ranges(access, clause))
        elif plan.searches_one_range(routes[0]):
            yield from self._search(plan, clauses, demand)
        else:
            yield from self._pages(plan, routes, clauses, demand)

    def _pages(
        self, plan: Plan, routes: Sequence[Route], clauses: q.Clauses, demand: Demand
    ) -> Iterator[Keys]:
        """Fetch a page of the first route, and the rows of its rival if those are few."""
        fetch, sizes = self, []
        rivals = _accesses(routes[1], clauses) if routes[0].races else []
        for access, clause in rivals:
            limit = self._limit(demand, plan.probe_keys)
            keys = self._facts(access).page(self._ranges(access, clause), limit)
            sizes.append(f"coalesce(cardinality({keys}), 0)")
            yield _if_complete(keys, limit)
        if sizes and routes[0].tests_entries:  # few matches would take it through the whole index
            has_many = f"{' + '.join(sizes)} >= {min(plan.probe_keys, self._most)}"
            test = " and ".join(filter(None, [self._test, has_many]))
            fetch = QueryFetch(self._bound, self._scope, self._parameters, test, self._most)
        for access, clause in _accesses(routes[0], clauses):
            yield fetch._page(plan, routes[0], access, clause, demand)

    def _search(self, plan: Plan, clauses: q.Clauses, demand: Demand) -> Iterator[Keys]:
        """Fetch what `Execution._search` reads first."""
        bound, route, order = self._bound, plan.routes[0], plan.search_order
        ((access, clause),) = _accesses(route, clauses)
        words = SearchFacts(self._scope, (bound.table, bound.index_of(access)))
        keys = array, _ = words.key_set(*self._bounds.words(access, clause, self._test))
        are_items = plan.tests_only_words(route) and not demand.needs_rows
        if plan.goal in ("count", "exists") and are_items:
            return
        if order is None or demand.items is None or not plan.has_one_range(order):
            most = min(self._most, limits.SEARCH_RARE_ENTRIES)
            yield Keys(f"case when cardinality({array}) <= {most} then {array} end")
            return
        ((access, clause),) = _accesses(order, clauses)
        limit = self._limit(demand, 0 if are_items else _SPARE_ROWS)
        entries = SearchFacts(self._scope, (bound.table, bound.index_of(access)))
        ranges = self._ranges(access, clause)
        # Few matches get all their rows, since any of them may tie with the page's last one.
        few = f"case when cardinality({array}) < {_SEARCHED_ROWS} then cardinality({array}) end"
        size = self._scope.bind(f"greatest({few}, {limit})")
        # One more entry shows whether the last row has ties.
        first = entries.ordered(words, keys, ranges, f"{size} + 1", order.backwards)
        yield Keys(f"{first}[:{size}]", are_items, are_items, has_ties=True)

    def _ranking(self, demand: Demand) -> RankingSql | None:
        if demand.ranked_by is None or (items := demand.items) is None:
            return None
        measure, descending = demand.ranked_by

        def size(call: Call) -> int:
            ranking = ranking_of(measure, descending, items.of(call))
            return ranking.size if ranking else ALL_GROUPS

        return RankingSql(measure, descending, self._parameters.number((items, "groups"), size))

    def _page(
        self,
        plan: Plan,
        route: Route,
        access: Access,
        clause: q.Clause,
        demand: Demand,
    ) -> Keys:
        is_ordered = route.order is not None and (route.sorts or plan.order == ())
        has_end = plan.goal in ("page", "exists") and demand.items is not None
        # A statement skips no rows of a range, so a long page costs more than a narrowed read.
        is_intersected = intersected_column(access, shape_of([clause])[0]) is not None
        is_narrowed = is_intersected or (demand.is_narrowed and not route.exact)
        if access.searches:
            return self._whole(access, clause, str(min(self._most, _SEARCHED_ROWS)))
        if not (has_end and (is_ordered or plan.any_order)):
            most = min(self._most, _NARROWED_ROWS) if is_narrowed else self._most
            return self._whole(access, clause, str(most))
        backwards = route.backwards or (plan.backwards and access.index is None)
        rejects = demand.hides_rows or any(step.name in ("filter", "flatten") for step in plan.tail)
        # A range of keys may start just before its first one, so the query tests them too.
        is_exact = route.exact and not rejects and not (access.index is None and access.used)
        is_exact = is_exact and not route.backwards  # which leaves ties in the other order
        ranges = self._ranges(access, clause)
        is_exact = is_exact and bool(ranges.passes or not access.tested)
        limit = self._limit(demand, 0 if is_exact else _SPARE_ROWS, grows=not is_narrowed)
        is_listed = is_exact and access.index is not None and not access.tested
        if ranges.source and not backwards and _is_one_merge(plan, route, access):
            return Keys(self._facts(access).merged(ranges, limit), is_exact, is_listed)
        keys = self._facts(access).page(ranges, limit, backwards)
        return Keys(f"{keys}[:{self._most}]") if ranges.source else Keys(keys, is_exact, is_listed)

    def _limit(self, demand: Demand, spare: int, grows: bool = True) -> str:
        """Return the length of a page. With `spare` rows, it allows for rejected ones.

        If it `grows`, it does so after each miss.
        """

        def length(call: Call) -> int:
            items = demand.items and demand.items.of(call)
            if type(items) is not int or not 0 <= items < self._most:
                return self._most
            if not spare:
                return items
            reach = call.reach if grows else 1
            return min(int((items + items // 4 + spare) * reach), self._most)

        self._parameters.has_reach |= bool(spare) and grows
        return self._parameters.number((demand.items, spare, grows, self._most), length)

    def _groups(self, plan: Plan, access: Access, clause: q.Clause) -> Iterator[Keys]:
        form = "groups" if plan.tail[-1].name == "tally" else "distinct"
        firsts = self._facts(access).groups(self._ranges(access, clause), form, self._most)
        keys = f"array(select substr(owner, 9) from {firsts})"
        if plan.group_starts is not None:
            prefix = "substr(entry, 9, length(entry) - length(owner) - 1)"
            source = f"(select {prefix} as prefix from {firsts} offset 0) r"
            ranges = Ranges(r"(prefix || '\x02')", r"(prefix || '\xff')", "prefix", source)
            keys += " || " + self._facts(plan.group_starts).page(ranges, "1")
        is_decoded = plan.grouped.endswith((":String", ":Bool"))
        if not is_decoded or (q.has_items(plan.grouped) and not plan.any_order):
            yield Keys(keys)


def _if_complete(keys: str, limit: str) -> Keys:
    return Keys(f"case when cardinality({keys}) < {limit} then {keys} end")


def _is_one_merge(plan: Plan, route: Route, access: Access) -> bool:
    """Return whether a route's rows are those of one access, merged by what follows its values."""
    if access.index is None or plan.any_order or len(route.accesses or ()) != 1:
        return False
    columns = access.index.columns
    is_in_order = len(access.equal) + len(route.order or ()) == len(q.ordering_columns(columns))
    return is_in_order and not access.tested and not any(map(q.has_items, columns))


def _accesses(route: Route, clauses: q.Clauses) -> list[tuple[Access, q.Clause]]:
    if route.accesses is None:
        return [(_WHOLE, ())]
    return list(zip(route.accesses, clauses, strict=True))
