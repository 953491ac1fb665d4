"""The query planner: reduces a pipeline to ranges and an order, given a slot's indexes.

The compiler calls it to derive indexes and cost verdicts, and puts its choices in the package
(design/storage.md).
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cached_property, lru_cache
from itertools import takewhile
from typing import Literal, NamedTuple

from ..base import limits
from .query import (
    ALL_EQUAL,
    ALL_PREFIXES,
    BOUNDS,
    DESCENDING,
    EQUAL,
    IN,
    INT_KEY,
    KEY,
    PREFIX,
    PRESENT,
    RESIDUAL,
    TUPLE_KEY,
    UNEQUAL,
    Clauses,
    Columns,
    Criteria,
    Criterion,
    Shape,
    Step,
    StepName,
    has_items,
    head_length,
    is_computed,
    is_searched,
    is_state,
    is_untyped,
    opposite,
    ordering_columns,
    undirected,
)
from .row_expression import GROUP_KEY, column_tree, packed_column

Goal = Literal["count", "exists", "page", "fold", "rows"]
Positions = tuple[int, ...]


class Index(NamedTuple):
    """The columns of an `IndexSpec`, as text."""

    columns: Columns
    checked: Columns = ()

    def __str__(self) -> str:
        return "; ".join(", ".join(part) for part in self if part)


class Layout(NamedTuple):
    """The columns of a slot's key, its indexes, and whether `shard` lists it."""

    key: Columns
    indexes: tuple[Index, ...] = ()
    sharded: bool = False


class Access(NamedTuple):
    """The range that one clause selects from an index, or from the table if `index` is None.

    `equal`, `bounds` and `checked` are positions in the clause; -1 is a checked column that it does
    not compare. An `exact` range has only rows that satisfy the clause. `hides_errors` means that
    an untyped comparison could fail for a row outside the range. If it bounds the items of a List,
    it `repeats` a row for each of them that is in the range. The store skips the entries that fail
    the `tested` comparisons, which are of later columns.
    """

    index: Index | None  # type: ignore[assignment]
    equal: Positions = ()
    bounds: Positions = ()
    checked: Positions = ()
    exact: bool = False
    hides_errors: bool = False
    repeats: bool = False
    tested: Positions = ()

    @property
    def used(self) -> set[int]:
        return {*self.equal, *self.bounds}

    @property
    def searches(self) -> bool:
        """Whether it selects rows by the words of a `text_search`."""
        return bool(
            self.repeats and self.index and is_searched(self.index.columns[len(self.equal)])
        )

    @property
    def merit(self) -> tuple[bool, int, bool]:
        """How well it narrows the rows down. More is better.

        Without the index of its words, a search must load and split each row, so they matter most.
        """
        return self.searches, len(set(self.equal)), bool(self.bounds)


class Route(NamedTuple):
    """One way to read the rows: an access per clause, or a scan if `accesses` is None.

    `order` are the trailing columns by which the ranges are merged, or None if rows come in no
    useful order. `sorts` means that this replaces the query's sorts. If it `races`, the next route
    has narrower ranges, and takes over as soon as they prove to be shorter than the rows read.
    `backwards` reverses the order, except in its last `ties` columns and among equal index keys.
    """

    accesses: tuple[Access, ...] | None
    order: Columns | None
    sorts: bool = False
    races: bool = False
    exact: bool = False
    backwards: bool = False
    ties: int = 0

    @property
    def indexes(self) -> tuple[Index, ...]:
        return tuple(dict.fromkeys(one.index for one in self.accesses or () if one.index))

    @property
    def repeats(self) -> bool:
        """Whether one of its ranges may have several entries of a row."""
        return any(access.repeats for access in self.accesses or ())

    @property
    def tests_entries(self) -> bool:
        """Whether the store may visit more entries than it returns."""
        return any(access.tested for access in self.accesses or ())

    @property
    def searches(self) -> bool:
        """Whether the words of a `text_search` select all its ranges, so that keys come first."""
        return bool(self.accesses) and all(access.searches for access in self.accesses or ())


class Fold(NamedTuple):
    """The range over which the store evaluates sums, extremes and groups.

    It also groups by the columns of the `tested` comparisons, which then select among the groups.
    """

    access: Access
    tested: Positions


class AccessPaths(NamedTuple):
    """What the planner has chosen among a slot's indexes. `Plan` documents the fields."""

    routes: tuple[Route, ...]
    groups: Access | None = None
    group_starts: Access | None = None
    fold: Fold | None = None


PackagedPaths = Mapping[Shape, Callable[[], AccessPaths]]
"""The compiler's choice for each normalized shape of a slot's queries, yet to be decoded."""


def shape_of(clauses: Clauses) -> tuple[Criteria, ...]:
    """Return clauses without their operands."""
    return tuple([tuple([x.criterion for x in clause]) for clause in clauses])


class Plan:
    """The plan of a pipeline whose leading filters are equivalent to `clauses`.

    * `goal` is "count", "exists", "page" (only the first rows are needed), "fold" or "rows".
    * `order` are the columns of its sorts, or None if an index cannot have them. `tie` follows.
    * `leading_order` are those of them that precede the first which an index cannot have.
    * `key_order` are trailing columns of an index that has the selected rows in the order of `tie`.
    * A download without a limit `streams_all` rows of its ranges, so it reads the narrowest ones.
    * `routes` are tried in turn while indexes are unusable. The last one is a scan.
    * `groups` is a range whose distinct keys give the result without reading rows.
    * `fold` gives the result from index entries.
    """

    def __init__(
        self,
        layout: Layout,
        steps: Sequence[Step],
        clauses: tuple[Criteria, ...],
        paths: AccessPaths | None = None,
    ) -> None:
        self.layout, self.clauses = layout, clauses
        self.head = head_length(steps)
        self.tail = steps[self.head :]
        self._steps = steps
        self.goal = _goal([step.name for step in self.tail])
        is_opaque = any(not op for clause in clauses for _, op in clause)
        self.any_order = (self.goal in ("count", "exists") and not is_opaque) or (
            self.goal == "fold"
            and self.tail[-1].any_order
            and all(step.name in ("map", "flatten", "filter") for step in self.tail[:-1])
        )
        self.stops_early = self.goal in ("page", "exists") and not self.any_order
        # The order of an untyped sort depends on all values, so it cannot be applied to keys.
        self.streams_all = Step("stream") in self.tail and not any(
            step.name == "take" or step.untyped for step in steps
        )
        self.ignores_sorts = self.any_order or self.goal in ("count", "exists")
        self._read_order(() if self.ignores_sorts else steps[: self.head])
        self.grouped = self._grouped_column()
        self.paths = paths or self._choose_paths()
        self.routes, self.groups, self.group_starts, self.fold = self.paths

    def _choose_paths(self) -> AccessPaths:
        starts = self._group_access(self.tie) if self._needs_starts else None
        groups = None if self._needs_starts and starts is None else self._group_access(())
        return AccessPaths(tuple(self._routes()), groups, starts, self._fold())

    def _read_order(self, head: Sequence[Step]) -> None:
        key = INT_KEY if self.layout.key == (INT_KEY,) else KEY
        order: Columns = (key,)
        for step in head:
            if step.name == "reverse":
                order = opposite(order)
            elif step.name == "sort":  # a stable sort leaves the earlier order to its ties
                order = (*(step.columns or ("",)), *order)
        first = {undirected(column): column for column in reversed(order)}
        distinct = list(dict.fromkeys(first[undirected(column)] for column in order))
        sorted_by = tuple(distinct[: distinct.index(first[key])])
        self.order = None if "" in map(undirected, sorted_by) else sorted_by
        self.leading_order = tuple(takewhile(undirected, sorted_by))
        self.backwards = first[key] != key
        self.tie: Columns = () if first[key] == KEY else (first[key],)
        if self.order == () and self.stops_early and len(self.clauses) == 1:
            leading = _cursor_component(self.layout.key, self.clauses[0])
            self.key_order = (*(opposite(leading) if self.backwards else leading), *self.tie)
        else:
            self.key_order = self.tie

    # --- routes -----------------------------------------------------------------------------------

    def _routes(self) -> Iterator[Route]:
        narrowest = self._route(None)
        if self.order and self.stops_early and (found := self._sorted_route()):
            races = _is_wider(found, narrowest)
            if not (races and self.streams_all):
                yield found._replace(sorts=True, races=races)
            if races and narrowest:
                yield narrowest
        if self.key_order != self.tie and (found := self._route(self.key_order)):
            yield found
        if not self.any_order and (found := self._route(self.tie)):
            races = _is_wider(found, narrowest)
            if not races or (self.order == () and self.stops_early and not self.streams_all):
                yield found._replace(races=races)
        if narrowest is not None:
            yield narrowest
        in_order = self.layout.key != (INT_KEY,)
        yield Route(None, self.tie if in_order else None, exact=self.clauses == ((),))

    def _sorted_route(self) -> Route | None:
        """Return the narrowest ranges in the query's order, or else in the reverse order."""
        order, tie = self.leading_order, self.tie
        best = self._route((*order, *tie))
        for last, ties in (tie, len(tie)), (opposite(tie or (KEY,)), 0):
            route = self._route((*opposite(order), *last))
            if route and (best is None or _is_wider(best, route)):
                best = route._replace(backwards=True, ties=ties)
        return best

    def _route(self, order: Columns | None) -> Route | None:
        """Return the best ranges in an order. Without one, each must narrow the rows down."""
        found = tuple(filter(None, (self._best(clause, order) for clause in self.clauses)))
        if len(found) < len(self.clauses) or (order and len({not x.index for x in found}) > 1):
            return None
        if order is None and not all(one.used for one in found):
            return None
        return Route(found, order, exact=all(one.exact for one in found))

    def _best(self, clause: Criteria, order: Columns | None) -> Access | None:
        indexes = () if self._is_pinned(clause) else sorted(self.layout.indexes)
        options = [
            _table_access(self.layout.key, clause, order),
            *(_index_access(index, clause, order) for index in indexes),
        ]

        def rank(one: Access) -> tuple[object, ...]:
            can_count = self.goal == "count" and one.index is not None
            few_values = sum(clause[at].column.endswith((":Bool", ":Variant")) for at in one.equal)
            size = sum(map(len, one.index or ()))
            return one.merit, not one.hides_errors, len(one.tested), can_count, -few_values, -size

        return max(filter(None, options), key=rank, default=None)

    def _is_pinned(self, clause: Criteria) -> bool:
        """Return whether a clause selects keys on one shard. An index would involve them all."""
        return (
            self.layout.sharded
            and Criterion(self.layout.key[0], EQUAL) in clause
            and not self._has_ints
        )

    @property
    def _has_ints(self) -> bool:
        return self.layout.key == (INT_KEY,)

    @property
    def indexes(self) -> list[Index]:
        """The indexes that the query reads as long as they are usable."""
        if self.groups is not None:
            return [one.index for one in (self.groups, self.group_starts) if one and one.index]
        if self.fold is not None and self.fold.access.index:
            return [self.fold.access.index]
        return [*one.indexes for one in self.routes[: 1 + self.routes[0].races]]

    @property
    def is_direct(self) -> bool:
        """Whether index ranges give the result, without any lambda of the program."""
        route, tail = self.routes[0], [step.name for step in self.tail]
        is_indexed = route.accesses and all(one.index for one in route.accesses)
        if route.races or not (is_indexed and route.exact and (route.sorts or self.order == ())):
            return False
        if tail == ["count"]:
            return self.counts_entries(route)
        return tail in ([], ["exists"]) or (tail == ["take"] and route.order is not None)

    @property
    def probe_keys(self) -> int:
        """The least number of keys that a race reads from the second route."""
        return limits.QUERY_RIVAL_KEYS if self.routes[0].tests_entries else limits.QUERY_PROBE_KEYS

    def sorts_keys(self, route: Route) -> bool:
        """Return whether a download lists the keys of a route, and sorts them instead of rows."""
        return self.streams_all and route.order is None and not route.searches

    @property
    def log_route(self) -> Route:
        """The route over appended records. They have no index, but the store knows their number."""
        is_size = self.counts_entries(self.routes[0]) and [*self.clauses] == [()]
        return Route(None, (), exact=is_size)

    def counts_entries(self, route: Route) -> bool:
        """Return whether the store can count the rows of a route without sending them."""
        if self.goal != "count" or not route.exact or route.accesses is None:
            return self.goal == "count" and route.exact
        if (
            len({access.index for access in route.accesses}) > 1
            or not route.indexes
            or route.repeats
            or (route.tests_entries and len(self.clauses) > 1)  # their overlap is no range
        ):
            return False
        is_single = len(self.clauses) == 1 and all(op != IN for _, op in self.clauses[0])
        return is_single or not any(map(has_items, route.indexes[0].columns))

    # --- searches ---------------------------------------------------------------------------------

    @cached_property
    def search_order(self) -> Route | None:
        """The ranges that have a search's keys in `leading_order`, if it needs only a page of them.

        Their index is the one that serves the same query without words.
        """
        limits = [step.name for step in self.tail if step.name not in ("map", "drop")]
        if not self.leading_order or limits[:1] != ["take"] or any(x.untyped for x in self._steps):
            return None
        # A store cannot narrow a range of states.
        indexes = tuple(x for x in self.layout.indexes if not is_state(x.columns[0]))
        layout = self.layout._replace(indexes=indexes)
        return Plan(layout, self._steps, self.clauses, self.paths)._sorted_route()

    def has_one_range(self, route: Route) -> bool:
        """Return whether a route reads a single range of an index, whatever the operands."""
        access, *others = route.accesses or [Access(None)]
        is_listed = any(self.clauses[0][at][1] == IN for at in access.equal)
        return access.index is not None and not (others or is_listed)

    def searches_one_range(self, route: Route) -> bool:
        """Return whether a handler's single statement finds the keys of a search first."""
        is_plain = route.searches and not is_state(route.indexes[0].columns[0])
        return is_plain and self.has_one_range(route)

    def tests_only_words(self, route: Route) -> bool:
        """Return whether a route `searches`, and its ranges serve all conditions but that one."""
        for access, clause in zip(route.accesses or (), self.clauses, strict=False):
            unused = [op for at, (_, op) in enumerate(clause) if at not in access.used]
            if unused != [ALL_EQUAL, ALL_PREFIXES, RESIDUAL]:
                return False
        return route.searches

    # --- groups -----------------------------------------------------------------------------------

    def _grouped_column(self) -> str:
        names = [step.name for step in self.tail]
        if names not in (["tally"], ["map", "distinct"], ["map", "flatten", "distinct"]):
            return ""
        if self.order != () or self.backwards or len(self.clauses) != 1:
            return ""
        column, clause = "".join(self.tail[0].columns), self.clauses[0]
        fixed = _fixed(clause)
        if len(fixed) < len(clause) or any(op != EQUAL for _, op in clause) or column in fixed:
            return ""
        if self._is_pinned(clause) or sum(map(has_items, (*fixed, column))) > 1:
            return ""
        return column if has_items(column) == ("flatten" in names) else ""

    @property
    def _needs_starts(self) -> bool:
        """Whether a second index must tell where each group first appears in numeric key order."""
        return bool(self.grouped and self.tie) and not self.any_order

    def _group_index(self, tie: Columns) -> Index:
        return Index((*_fixed(self.clauses[0]), self.grouped, *tie))

    def _group_access(self, tie: Columns) -> Access | None:
        if not self.grouped or self._group_index(tie) not in self.layout.indexes:
            return None
        return Access(self._group_index(tie), tuple(_fixed(self.clauses[0]).values()), exact=True)

    # --- folds ------------------------------------------------------------------------------------

    def _fold_index(self) -> tuple[Index, Positions] | None:
        """Return the best index for a fold in the store, and the comparisons that it leaves."""
        if not (self.tail and self.tail[-1].packed) or self.grouped or len({*self.clauses}) != 1:
            return None
        clause = self.clauses[0]
        if self.order != () or self.backwards or self._is_pinned(clause):
            return None
        is_union = len(self.clauses) > 1 or any(op == IN for _, op in clause)
        for column, op in clause:
            if not op or is_state(column) or is_untyped(column):
                return None
            if has_items(column) and (is_union or op != EQUAL):
                return None  # several items of a List may belong to one row
        columns = _ideal_index(clause, (), ()).columns
        equal, bounds = _range(columns, clause)
        tested = tuple(at for at in range(len(clause)) if at not in equal + bounds)
        cells = []
        for column, op in (clause[at] for at in tested):
            if op not in (UNEQUAL, PRESENT):
                return None
            tree = column_tree(column)
            cells.append(
                ["cell", GROUP_KEY, "", ["call", PRESENT, tree] if op == PRESENT else tree]
            )
        cells += column_tree(self.tail[-1].packed)[1:]
        return Index((*columns, packed_column(cells))), tested

    def _fold(self) -> Fold | None:
        if (ideal := self._fold_index()) is None:
            return None
        clause, tested = self.clauses[0], ideal[1]
        for index in sorted(self.layout.indexes, key=lambda one: (len(one.columns), one)):
            access = _index_access(index, clause, None)
            is_alike = index.columns[-1] == ideal[0].columns[-1]
            if is_alike and access and len({*access.used, *tested}) == len(clause):
                return Fold(access._replace(tested=()), tested)
        return None

    # --- the indexes that would help --------------------------------------------------------------

    def missing_indexes(self, declared: Sequence[Index] = ()) -> Iterator[Index]:
        """Yield the indexes that would serve the query better than those of the layout.

        A query that returns all its rows makes do with a `declared` index on its equalities.
        """
        if self.grouped:
            ties = ((), self.tie) if self._needs_starts else ((),)
            yield from (self._group_index(tie) for tie in ties if not self._group_access(tie))
            return
        if ideal := self._fold_index():
            yield from () if self.fold else ideal[:1]
            return
        route = self.routes[0]
        for at, clause in enumerate(self.clauses):
            if self._is_pinned(clause):
                continue
            for order in self._wanted_orders(clause):
                index = _ideal_index(clause, order or (), declared if self.goal == "rows" else ())
                new, old = _index_access(index, clause, order), self._best(clause, order)
                if order and route.backwards and route.accesses:
                    old = route.accesses[at]
                if index.columns and new is not None and self._improves(new, old):
                    yield index

    def _wanted_orders(self, clause: Criteria) -> Iterator[Columns | None]:
        has_bounds = any(op in BOUNDS for _, op in clause)
        if self.order and self.stops_early:
            yield *self.order, *self.tie
        elif self.key_order != self.tie:
            yield self.key_order
        elif not self.any_order:
            if has_bounds:
                is_wanted = self.stops_early and bool(self.tie)
            else:
                is_wanted = self.goal != "rows" or not _fixed(clause)
            if is_wanted:
                yield self.tie
        yield None

    def _improves(self, new: Access, old: Access | None) -> bool:
        if old is None or new.merit != old.merit:
            return old is None or new.merit > old.merit
        return old.hides_errors or (self.goal == "count" and new.exact and old.index is None)


def equality_ranges(layout: Layout, clause: Criteria) -> Iterator[Positions]:
    """Yield the equalities of the clause that the table or an index serves, for each that has any.

    Unless this yields nothing, the narrowest route of every plan uses one of the longest.
    """
    fixed = _fixed(clause)
    indexes = (index for index in layout.indexes if undirected(index.columns[0]) in fixed)
    accesses = [_index_access(index, clause, None) for index in indexes]
    for access in (_table_access(layout.key, clause, None), *accesses):
        if access and access.equal:
            yield tuple(dict.fromkeys(access.equal))


def intersected_column(access: Access, clause: Criteria) -> tuple[int, Positions] | None:
    """Return the number of a column whose ranges the store intersects, and its comparisons.

    The first of those selects the range of the access.
    """
    if access.index is None:
        return None
    columns = access.index.columns
    # Links are compared by the remaining columns, so those must be just the key that is joined.
    is_of_links = len(columns) == len(access.equal) + 1 and not any(map(has_items, columns))
    selecting = *access.equal, *access.bounds[:1]
    for number, own in enumerate(selecting):
        column = clause[own].column
        if has_items(column):
            ops = {EQUAL, PREFIX, ALL_EQUAL, ALL_PREFIXES}
        elif is_of_links and access.bounds and own in access.equal:
            ops = {ALL_EQUAL}
        else:
            continue
        others = [
            at for at, (x, op) in enumerate(clause) if x == column and op in ops and at != own
        ]
        if others:
            return number, (own, *others)
    return None


def _goal(names: Sequence[StepName]) -> Goal:
    match names:
        case [*earlier, "count" | "exists" as last] if set(earlier) <= {"map"}:
            return last
    for name in names:
        if name in ("take", "exists", "search", "stream"):
            return "page"
        if name not in ("map", "filter", "flatten", "drop"):
            return "fold"
    return "rows"


def _is_wider(route: Route, other: Route | None) -> bool:
    pairs = zip(route.accesses or (), (other and other.accesses) or (), strict=False)
    return any(one.merit < narrow.merit for one, narrow in pairs)


@lru_cache(maxsize=1024)  # A clause is compared with each index, in each order.
def _fixed(clause: Criteria) -> Mapping[str, int]:
    """Return the equalities that one index can serve together, in the order of its columns."""
    found: dict[str, int] = {}
    for at in sorted(range(len(clause)), key=lambda at: clause[at].op == IN):
        column, op = clause[at]
        is_second = any(
            test(column) and any(map(test, found)) for test in (has_items, is_state)
        ) or (op == IN and any(clause[other].op == IN for other in found.values()))
        if op in (EQUAL, IN) and column != TUPLE_KEY and not is_second:
            found.setdefault(column, at)
    return dict(sorted(found.items(), key=lambda one: (not is_state(one[0]), one[0])))


def _range(columns: Columns, clause: Criteria) -> tuple[Positions, Positions]:
    """Return the comparisons that fix the leading columns, and those that bound the next one."""
    fixed, equal = _fixed(clause), list[int]()
    for column in map(undirected, columns):
        if column not in fixed:
            bounds = [
                at for at, term in enumerate(clause) if term.column == column and term.op in BOUNDS
            ]
            # Each bound on the items of a List may hold for another item.
            return tuple(equal), tuple(bounds[:1] if has_items(column) else bounds)
        equal.append(fixed[column])
    return tuple(equal), ()


def _cursor_component(key: Columns, clause: Criteria) -> Columns:
    """Return the bounded component that orders tuple keys of which a later one is fixed."""
    equal, bounds = _range(key, clause)
    is_ordered = bounds and all(clause[at].op == EQUAL for at in equal)
    return (key[len(equal)],) if is_ordered and _fixed(clause).keys() & key[len(equal) :] else ()


def _fallible(clause: Criteria, used: Positions) -> list[int]:
    """Return the other comparisons, of untyped values, that may fail for some row."""
    return [
        at
        for at, (column, op) in enumerate(clause)
        if at not in used and is_untyped(column) and op not in (IN, PRESENT)
        if not has_items(column)
    ]


def _table_access(key: Columns, clause: Criteria, order: Columns | None) -> Access | None:
    if key == (INT_KEY,) or order not in (None, (), (KEY + DESCENDING,)):
        return None
    if any(column in key and op == ALL_EQUAL for column, op in clause):
        return None  # a store intersects only the ranges of an index
    equal, bounds = _range(key, clause)
    bounds += tuple(at for at, (column, _) in enumerate(clause) if column == TUPLE_KEY)
    return Access(None, equal, bounds, exact=len(equal + bounds) == len(clause))


def _index_access(index: Index, clause: Criteria, order: Columns | None) -> Access | None:
    if order is None:
        return _range_access(index, clause)
    ordering = ordering_columns(index.columns)
    start = len(ordering) - len(order)
    if start < 0 or ordering[start:] != order:
        return None
    access = _range_access(index, clause)
    return access if access and start <= len(access.equal) else None


@lru_cache(maxsize=4096)  # Plans with other orders, steps or indexes compare the same pairs.
def _range_access(index: Index, clause: Criteria) -> Access | None:
    equal, bounds = _range(index.columns, clause)
    free = index.columns[len(equal) :]
    repeats = bool(bounds) and has_items(free[0])
    unbounded = free[1:] if repeats else free
    if any(has_items(column) or is_state(column) for column in unbounded):
        return None
    rest = _fallible(clause, equal + bounds)
    checked = []
    for column in index.checked:
        checked.append(next((at for at in rest if clause[at].column == column), -1))
        rest = [at for at in rest if at != checked[-1]]
    tested = () if rest else _tested(index.columns, clause, equal, bounds)
    exact = len({*equal, *bounds, *tested}) == len(clause)
    return Access(index, equal, bounds, tuple(checked), exact, bool(rest), repeats, tested)


def is_testable(criterion: Criterion) -> bool:
    """Return whether a store can make a comparison on an index entry that has its column."""
    column, op = criterion
    is_plain = not (is_untyped(column) or has_items(column) or is_state(column))
    is_stored = column != TUPLE_KEY and not is_computed(column)
    return op in (EQUAL, UNEQUAL, IN, *BOUNDS) and is_plain and is_stored


def _tested(columns: Columns, clause: Criteria, equal: Positions, bounds: Positions) -> Positions:
    """Return the comparisons that a range leaves, and that the store can make on its entries."""
    free = set(map(undirected, columns[len(equal) :]))
    unused = [at for at, x in enumerate(clause) if x.column in free and at not in equal + bounds]
    # The stores read ranges of states, and the keys of a search, in ways that have no tests.
    if not unused or is_state(columns[0]) or any(is_searched(x.column) for x in clause):
        return ()
    return tuple(at for at in unused if is_testable(clause[at]))


def _ideal_index(clause: Criteria, order: Columns, declared: Sequence[Index]) -> Index:
    """Return the index with the clause's equalities, and then `order` or a bounded column."""
    fixed = _fixed(clause)
    leading = list(map(undirected, order[: len(_range(order, clause)[0])]))
    bounded = [x for x in clause if x.op in BOUNDS and x.column not in (*fixed, TUPLE_KEY)]
    # Of `starts < b && ends > a`, the lower bound leaves out the history, which is what grows.
    bounded.sort(
        key=lambda term: (not is_searched(term.column), term.op == PRESENT, term.op in ("<", "<="))
    )
    if not order and bounded and is_searched(bounded[0].column):
        # An index has the items of only one List, and a store cannot intersect ranges of states.
        fixed = {x: at for x, at in fixed.items() if not (has_items(x) or is_state(x))}
    elif any(map(has_items, fixed)):
        bounded = [x for x in bounded if not has_items(x.column)]
    last = order or [column for column, _ in bounded[:1]]
    columns = (*(column for column in fixed if column not in leading), *last)
    if Index(columns) not in declared:
        fitting = (one.columns for one in declared if set(one.columns) <= set(fixed))
        columns = max(fitting, key=len, default=columns)
    equal, bounds = _range(columns, clause)
    return Index(
        columns, tuple(sorted(clause[at].column for at in _fallible(clause, equal + bounds)))
    )
