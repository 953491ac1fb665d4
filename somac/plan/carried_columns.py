"""Extends the indexes of a list by the columns of its other filters (design/storage.md).

With optional filters on `status` and `region`, and an order by `total`:

    status            ->  status, region
    region            ->  region, status
    total desc, key   ->  total desc, key, region, status
    status, sum(paid) ->  status, region, sum(paid)
"""

from collections.abc import Iterable

from somart.core.model import query as q
from somart.core.model.index_spec import PACKED
from somart.core.model.query_plan import Index, Layout, Plan, is_testable
from somart.core.model.row_expression import GROUP_KEY, column_tree

from ..frontend.base.limits import QUERY_SPLITS


class CarriedColumns:
    """Collects the plans on one slot, and then extends the indexes of its `layout`."""

    def __init__(self, layout: Layout, declared: Iterable[Index]) -> None:
        self._layout = layout
        self._declared = [set(index.columns) for index in declared]
        self._wanted: dict[Index, set[q.Criterion]] = {}
        self._ordered: set[Index] = set()
        self._whole: set[Index] = set()

    def add_reader(self, plan: Plan) -> None:
        """Note what a plan needs of its indexes as they are."""
        if plan.groups or plan.fold or any(op == q.ALL_EQUAL for x in plan.clauses for _, op in x):
            self._whole.update(plan.indexes)  # these compare all that follows their range
        for route in (*plan.routes[: 1 + plan.routes[0].races], plan.search_order):
            if route and route.order is not None:
                self._ordered.update(route.indexes)

    def add_list(self, plans: list[Plan]) -> None:
        """Give the indexes of some plans of one query the columns that any of them compares."""
        criteria = {x for plan in plans for clause in plan.clauses for x in clause}
        for plan in plans:
            for index in plan.indexes:
                self._wanted.setdefault(index, set()).update(filter(is_testable, criteria))

    def extended(self) -> Layout:
        """Return the layout with as many indexes, some of which have further columns."""
        return self._layout._replace(indexes=tuple(sorted({*map(self._of, self._layout.indexes)})))

    def _of(self, index: Index) -> Index:
        own = set(map(q.undirected, index.columns))
        is_total = self._is_only_total(index)
        if (index in self._whole and not is_total) or own in self._declared or index.checked:
            return index
        if any(map(q.is_state, own)) or any(map(q.is_searched, own)):
            return index
        wanted = self._wanted.get(index, set())
        bounded = {column for column, op in wanted if op not in (q.EQUAL, q.IN)}
        # Equalities come first, since they can continue a range. Each index begins them at another
        # column, so that most pairs of filters are the beginning of one.
        *leading, last = index.columns[:-1] if is_total else index.columns
        carried = sorted(
            {column for column, _ in wanted} - own - q.WHOLE_KEYS,
            key=lambda column: (column in bounded, column < last, column),
        )
        if not carried:
            return index
        if is_total:  # a packed column must be the last
            return Index((*leading, last, *carried[:QUERY_SPLITS], index.columns[-1]))
        # Ties are in the order of their keys only if nothing comes between.
        needs_key = index in self._ordered and own.isdisjoint(q.WHOLE_KEYS)
        key = (q.KEY,) if needs_key else ()
        return Index((*index.columns, *key, *carried[:QUERY_SPLITS]))

    def _is_only_total(self, index: Index) -> bool:
        """Return whether an index holds one total, and no other can test filters in its ranges.

        Further columns would halve the speed of a fold that has group keys.
        """
        *leading, last = index.columns
        if not (leading and _is_packed(last)) or any(map(q.has_items, leading)):
            return False
        if any(cell[1] == GROUP_KEY for cell in column_tree(last)[1:]):
            return False
        others = (x.columns for x in self._wanted if not _is_packed(x.columns[-1]))
        return all(set(map(q.undirected, x[: len(leading)])) != set(leading) for x in others)


def _is_packed(column: str) -> bool:
    return column.endswith(f":{PACKED}")
