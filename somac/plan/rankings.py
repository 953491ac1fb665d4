"""Finds the reports of which only the first groups are used.

After `agg("customer", "total:sum") |> sort_by("total_sum", "desc") |> take(10)`, a store may skip
each group whose sum is below the tenth. The sort and the `take` still run, and settle the ties.
"""

from collections.abc import Callable
from typing import NamedTuple

from ..frontend import nodes as n
from ..resolve.code.bodies import Body
from ..resolve.code.call_syntax import literal_string
from ..typecheck.rules.orders import DIRECTIONS, SortKey, sort_keys, typed_fields
from .code import Code
from .folds import StoredFold


class GroupRanking(NamedTuple):
    """The first `size` groups by `field`. See `somart.core.storage.index_folds.Ranking`."""

    field: str
    measure: int | None
    descending: bool
    size: n.Expr


class RankingReader:
    """Reads what follows a report in `body`. `consumer` gives the only use of a node's value."""

    def __init__(self, code: Code, body: Body, consumer: Callable[[n.Node], n.Node | None]) -> None:
        self._code = code
        self._body = body
        self._consumer = consumer

    def read(self, report: n.Node, fold: StoredFold) -> GroupRanking | None:
        """Return the ranking of the `agg` at `report`, if the store can apply it."""
        sort = self._consumer(report)
        limit = sort and self._consumer(sort)
        if sort is None or limit is None or fold.regroups:
            return None
        name, args = self._code.builtin(self._body, sort)
        types = self._code.types
        if name != "sort_by" or any(map(types.conversion, (report, args[0], sort))):
            return None
        # Any other key may fail for a skipped group, or let that group affect the order.
        fields = typed_fields(types.declarations, types.of(args[0]).element)
        orders = [self._order(key) for key in sort_keys(types.declarations, args, types.of)]
        if not orders or any(field not in fields for field, _ in orders):
            return None
        field, descending = orders[0]
        measures = _rankable_measures(fold)
        size = self._size(limit, sort if args[0] is report else None)
        if size is None or field not in measures:
            return None
        return GroupRanking(field, measures[field], descending, size)

    def _order(self, key: SortKey) -> tuple[str, bool]:
        """Return the field of a sort key, or "" if it has none, and whether it descends."""
        direction = "" if key.direction is None else literal_string(key.direction)
        if direction not in DIRECTIONS:
            return "", False
        match key.by:
            case n.Lambda(body=n.Field(n.Name() as group, field)):
                parameter = self._code.variable(self._body, key.by)
                if self._code.variable(self._body, group) is parameter:
                    return field, DIRECTIONS[direction]
        return literal_string(key.by) or "", DIRECTIONS[direction]

    def _size(self, limit: n.Node, chained_sort: n.Node | None) -> n.Expr | None:
        """Return how many groups a call takes, if that can be evaluated before the report."""
        match self._code.builtin(self._body, limit):
            case "first", _:
                return n.Int(1)
            case "take", (_, n.Int() as literal):
                return literal
            case "take", (rows, n.Name() as name):
                var = self._code.variable(self._body, name)
                if var is None or var.origin == "assigned" or self._code.types.conversion(name):
                    return None  # reading it may fail
                if rows is chained_sort or (var.origin == "param" and var.writes == 1):
                    return name
        return None


def _rankable_measures(fold: StoredFold) -> dict[str, int | None]:
    """Return the position of each sum among the totals, and None for the size of a group."""
    measures: dict[str, int | None] = {"count": None}
    position = 0
    for name, function in fold.measures:
        if function == "count":
            measures[name] = None
            continue
        if function == "sum":
            measures[name] = position
        position += 2 if function == "avg" else 1
    return measures
