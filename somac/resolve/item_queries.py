"""Extraction of queries by an item of a List field: `filter(a => contains(a.tags, tag))`."""

from __future__ import annotations

from collections.abc import Iterator

from ..frontend import nodes as n
from .bodies import Body
from .index_queries import STATE_OF, ColumnPredicate, QueryFinder, SlotQuery, conjuncts
from .name_resolution import FoundSlot, Resolution

CONTAINS = "contains"


def item_queries(resolution: Resolution, body: Body) -> Iterator[SlotQuery]:
    """Yield the queries of a body whose first condition is `contains`. They have no other."""
    if body.native or body.kind == "guard":
        return
    if any(isinstance(node, n.Call) and node.name == CONTAINS for node in resolution.nodes(body)):
        found = _ItemQueryFinder(resolution, body).find()
        yield from (query for query in found if isinstance(query, SlotQuery))


class _ItemQueryFinder(QueryFinder):
    """Finder of the queries by `contains` in one body."""

    def _conditions(
        self, condition: n.Expr, over: n.Lambda | n.For, slot: FoundSlot
    ) -> tuple[tuple[ColumnPredicate, ...], bool]:
        args = self._call(next(conjuncts(condition)), CONTAINS)
        if args is None or len(args) != 2 or not self._is_row_independent(args[1], over):
            return (), False
        column = self._column(args[0], over, slot)
        if column is None or column.startswith(STATE_OF):
            return (), False
        return (ColumnPredicate(column, CONTAINS, args[1]),), False
