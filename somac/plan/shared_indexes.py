"""Removes each index whose readers get the same ranges from another one (design/storage.md).

    org, key            org, id desc, key      ->  org, id desc, key       for a count by `org`
    statement           org, statement, day    ->  statement, org, day     for a foreign key
    org                 unique(name, org)      ->  org, name

Indexes are derived query by query, so the first does not know what a later one will add.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain

from somart.core.model import query as q
from somart.core.model.query_plan import Access, Index, Layout, Plan, Route, intersected_column

Planner = Callable[[Layout, q.Shape], Plan]


def begins_with(index: Index, columns: q.Columns) -> bool:
    """Return whether an index has one entry per row, and finds the rows by some columns."""
    is_computed = any(q.is_computed(x) or q.has_items(x) for x in index.columns)
    return not (index.checked or is_computed) and index.columns[: len(columns)] == columns


class SharedIndexes:
    """Reduces the indexes of one slot, which queries of some `shapes` read.

    Its rules need an index that `begins_with` each of the `prefixes`.
    """

    def __init__(
        self,
        planner: Planner,
        layout: Layout,
        shapes: Iterable[q.Shape],
        prefixes: Iterable[q.Columns],
    ) -> None:
        self._planner, self._original = planner, layout
        self._indexes = set(layout.indexes)
        # An index that is needed usually has a simple reader, and the others then need no plan.
        self._shapes = sorted(shapes, key=lambda shape: max(map(len, shape.clauses), default=0))
        self._prefixes = set(prefixes)
        self._replanned: dict[q.Shape, Plan] = {}

    def reduced(self, declared: Sequence[Index], unique: Sequence[Index]) -> Layout:
        """Return the layout without the indexes that others replace. `declared` ones stay."""
        fixed = {index.columns for index in declared}
        # A `unique` uses any index on its columns, and otherwise the runtime adds one.
        constraints = [set(index.columns) for index in unique]
        for index in sorted(self._indexes, key=lambda x: (len(x.columns), x)):
            is_required = index.columns in fixed or set(index.columns) in constraints
            if is_required or index not in self._indexes or self._replace({index}, set()):
                continue
            present = [set(other.columns) for other in self._indexes]
            hosts = [x for x in sorted(self._indexes - {index}) if x.columns not in fixed]
            hosts += (x for x in unique if set(x.columns) not in present and _is_scalar(x))
            for host, reordered in _reordered(hosts, index):
                if self._replace({index, host}, {reordered}):
                    break
        return self._layout(self._indexes)

    def _layout(self, indexes: set[Index]) -> Layout:
        return self._original._replace(indexes=tuple(sorted(indexes)))

    def _replace(self, removed: set[Index], added: set[Index]) -> bool:
        """Exchange some indexes if no rule and no query loses by it, and return whether it did."""
        indexes = self._indexes - removed | added
        if not all(any(begins_with(x, prefix) for x in indexes) for prefix in self._prefixes):
            return False
        layout, replanned = self._layout(indexes), {}
        leading = {index.columns[0] for index in added}
        for shape in self._shapes:
            old = self._replanned.get(shape) or self._planner(self._original, shape)
            may_use_added = any(x.column in leading for x in chain(*shape.clauses))
            if may_use_added or not removed.isdisjoint(_read_indexes(old)):
                replanned[shape] = self._planner(layout, shape)
                if _work(replanned[shape]) != _work(old):
                    return False
        self._indexes = indexes
        self._replanned |= replanned
        return True


def _reordered(hosts: Iterable[Index], index: Index) -> Iterator[tuple[Index, Index]]:
    """Yield each host that has the columns of an index, and its form that begins with those."""
    leading = [column for column in index.columns if column not in q.WHOLE_KEYS]
    if not leading or not all(map(_is_movable, leading)):
        return
    for host in hosts:
        # States must come first, and the place of a List's items decides which groups are locked.
        is_rigid = any(q.is_state(x) or q.has_items(x) for x in host.columns)
        if not is_rigid and set(leading) <= set(host.columns):
            columns = dict.fromkeys((*leading, *host.columns))
            yield host, host._replace(columns=tuple(columns))


def _is_scalar(index: Index) -> bool:
    """Return whether an index finds any value of its columns, as that of a `unique` must."""
    return all(column.endswith((":Int", ":String")) for column in index.columns)


def _is_movable(column: str) -> bool:
    return column == q.undirected(column) and not q.is_computed(column)


def _routes(plan: Plan) -> list[Route]:
    """Return the routes that a plan reads as long as their indexes are usable."""
    if plan.groups or plan.fold:
        return []
    routes = list(plan.routes[: 1 + plan.routes[0].races])
    if any(route.searches for route in routes) and plan.search_order:
        routes.append(plan.search_order)
    return routes


def _read_indexes(plan: Plan) -> list[Index]:
    return [*plan.indexes, *(*route.indexes for route in _routes(plan))]


def _work(plan: Plan) -> object:
    """Return what decides the cost of a plan, without the indexes that it reads."""
    if plan.groups:
        return plan.groups, plan.group_starts
    if plan.fold:
        access = plan.fold.access
        assert access.index is not None
        # A fold is slower for each column between the fixed ones and the packed one.
        return _access_work(access, plan.clauses[0]), plan.fold.tested, len(access.index.columns)
    return [
        (
            # Sorting the keys is little beside loading all their rows, and so derives no index.
            route._replace(accesses=None, order=None if plan.goal == "rows" else route.order),
            route.accesses and list(map(_access_work, route.accesses, plan.clauses)),
            len(route.indexes),
        )
        for route in _routes(plan)
    ]


def _access_work(access: Access, clause: q.Criteria) -> object:
    selection = access._replace(index=None, equal=tuple(sorted(access.equal)))
    return selection, access.index is None, intersected_column(access, clause) is None
