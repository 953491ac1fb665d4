"""Extraction of key ranges from pipelines over a slot's keys.

These are the queries of `index_queries` with the key as their column: `k >= a && k < b`,
`starts_with(k, p)`, or `k[0] == w` for a component of a tuple key. They need no index.
"""

from __future__ import annotations

from collections.abc import Iterator

from ..frontend import nodes as n
from ..frontend.program import Program, slots_of
from .bodies import Body
from .index_queries import ColumnPredicate, QueryFinder, SlotQuery, TopNQuery
from .name_resolution import FoundSlot, Resolution
from .pagination import paged_reads

PREFIX = "starts_with"


def key_queries(resolution: Resolution, body: Body) -> Iterator[SlotQuery | TopNQuery]:
    """Yield the reads of a body that need only a range of keys, other than its paged reads."""
    if body.native or body.kind == "guard" or not any(map(reads_keys, resolution.nodes(body))):
        return
    paged = {id(page.read) for page in paged_reads(resolution, body)}
    for found in _KeyQueryFinder(resolution, body).find():
        if isinstance(found, SlotQuery | TopNQuery) and id(found.read) not in paged:
            yield found


def reads_keys(node: n.Node) -> bool:
    """Return whether `node` is `….keys`."""
    return isinstance(node, n.Field | n.Method) and node.name == "keys"


def tuple_key(slot: n.Slot) -> tuple[str, ...]:
    """Return the types of the components of a slot's key; none unless it is a tuple."""
    key = slot.type.args[0] if slot.type.args else None
    return tuple(part.name for part in key.args) if key and key.name == n.TUPLE else ()


def has_tuple_keys(program: Program) -> bool:
    """Return whether any slot of the program has tuple keys."""
    return any(tuple_key(slot) for cell in program.all_cells for slot in slots_of(cell).values())


class _KeyQueryFinder(QueryFinder):
    """Finder of the queries over `slot.keys` in one body."""

    def _values(self, node: n.Expr) -> FoundSlot | None:
        if not isinstance(node, n.Field | n.Method) or node.name != "keys":
            return None
        return self.resolution.slot(self.body, node.target)

    def _order(self, rows: n.Expr) -> tuple[n.Expr | None, str, bool]:
        return rows, "", False

    def _condition(
        self, part: n.Expr, over: n.Lambda | n.For, slot: FoundSlot
    ) -> ColumnPredicate | None:
        args = self._call(part, PREFIX)
        if args is None or len(args) != 2:
            return super()._condition(part, over, slot)
        column = self._column(args[0], over, slot)
        if column is None or not self._is_row_independent(args[1], over):
            return None
        return ColumnPredicate(column, PREFIX, args[1])

    def _column(self, node: n.Expr, over: n.Lambda | n.For, slot: FoundSlot) -> str | None:
        """Return "" for the key itself, or the position of one of its components."""
        column, args = "", self._call(node, "nth")
        if isinstance(node, n.Method) and node.name == n.INDEX:
            args = (node.target, *node.args)
        if args is not None:
            if len(args) != 2 or not isinstance(args[1], n.Int) or args[1].value < 0:
                return None
            node, column = args[0], str(args[1].value)
        var = self.scopes.var(node) if isinstance(node, n.Name) else None
        return column if var is not None and var is self.scopes.var(over) else None
