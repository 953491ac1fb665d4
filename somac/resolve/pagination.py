"""Detection of slot reads that need only the first or last entries.

Examples are `jobs.keys |> nth(0)`, `events.list |> bottom(20)` and `orders.keys |> filter(k => k >
after) |> top(100)`. The call that truncates the list still runs; the slot just returns no more than
it needs.
"""

from __future__ import annotations

from collections.abc import Iterator

from ..frontend import nodes as n
from ..frontend.lazy_dataclass import Frozen
from ..frontend.slot_operations import OPERATIONS
from .bodies import Body
from .call_syntax import calls, pipe_parts
from .name_resolution import BuiltinCall, FoundSlot, Resolution
from .scopes import Scopes

_LISTS = frozenset({"keys", "values", "list"})
_FIRST = frozenset({"top", "take"})
_ENDS = frozenset({"first", "last"})


class PagedRead(Frozen):
    """A `read` that needs only `most` entries, or one if `most` is None.

    These are the last entries if `last` is set, or else the first, optionally after the key
    `after`. With `skip`, the program drops so many entries first, which are needed too.
    """

    slot: FoundSlot
    read: n.Node
    most: n.Int | n.Name | None
    last: bool = False
    after: n.Name | n.Str | None = None
    skip: n.Expr | None = None


def paged_reads(resolution: Resolution, body: Body) -> Iterator[PagedRead]:
    """Yield the paged reads in a body."""
    if body.native:
        return
    finder = _PagedReadFinder(resolution, body)
    nodes = resolution.nodes(body)
    for name, args, node in calls(nodes):
        if name in _ENDS and len(args) == 1 and finder.is_builtin(node, name, args):
            yield from finder.part(args[0], None, last=name == "last")
        index = args[1] if len(args) == 2 else None
        if not isinstance(index, n.Int | n.Name) or not finder.is_builtin(node, name, args):
            continue
        if name in _FIRST or name == "bottom":
            yield from finder.part(args[0], index, last=name == "bottom")
        elif name == "nth" and isinstance(index, n.Int) and index.value == 0:
            yield from finder.part(args[0], None, last=False)
    for node in nodes:
        if isinstance(node, n.Field) and node.name in _ENDS:
            yield from finder.part(node.target, None, last=node.name == "last")


def is_offset(scopes: Scopes, count: n.Expr) -> bool:
    """Return whether the count of a `drop` can be evaluated a second time, before the rows."""
    if isinstance(count, n.Binary):
        return is_offset(scopes, count.left) and is_offset(scopes, count.right)
    if isinstance(count, n.Field):
        return is_offset(scopes, count.target)
    return isinstance(count, n.Int) or (isinstance(count, n.Name) and scopes.var(count) is not None)


class _PagedReadFinder:
    """Finder of the paged reads in one body."""

    def __init__(self, resolution: Resolution, body: Body) -> None:
        self.resolution = resolution
        self.body = body
        self.scopes = resolution.scopes(body)

    def is_builtin(self, node: n.Node, name: str, args: tuple[n.Expr, ...]) -> bool:
        return isinstance(self.resolution.call(self.body, node, name, args), BuiltinCall)

    def part(self, rows: n.Expr, most: n.Int | n.Name | None, last: bool) -> Iterator[PagedRead]:
        """Yield a paged read if `rows` comes from a slot, possibly reversed or filtered by key."""
        parts = pipe_parts(rows) if isinstance(rows, n.Pipe) else None
        if isinstance(rows, n.Call):
            parts = rows, rows.name, rows.args
        after: n.Name | n.Str | None = None
        skip = None
        if parts is not None and self.is_builtin(*parts):
            _, name, args = parts
            if name == "reverse" and len(args) == 1:
                rows, last = args[0], not last
            elif name == "drop" and len(args) == 2 and not last and is_offset(self.scopes, args[1]):
                rows, skip = args
            elif name == "filter" and len(args) == 2 and not last:
                after = self._after(args[1])
                rows = args[0] if after is not None else rows
        if not isinstance(rows, n.Field | n.Method):
            return
        operation = OPERATIONS.get(rows.name)
        slot = self.resolution.slot(self.body, rows.target)
        if slot is None or operation is None or operation.name not in _LISTS:
            return
        if after is None or operation.name == "keys":
            yield PagedRead(slot, rows, most, last, after, skip)

    def _after(self, test: n.Expr) -> n.Name | n.Str | None:
        """Return the `after` operand of `k => k > after`."""
        if not isinstance(test, n.Lambda) or not isinstance(test.body, n.Binary):
            return None
        left, op, right = test.body.left, test.body.op, test.body.right
        if op == "<":
            left, right = right, left
        key = self.scopes.var(test)
        if op not in "<>" or key is None or self.scopes.var(left) is not key:
            return None
        if self.scopes.functions[id(test)].copies or not isinstance(right, n.Name | n.Str):
            return None
        var = self.scopes.var(right)
        known = isinstance(right, n.Str) and not any(isinstance(p, n.Hole) for p in right.parts)
        return right if known or (var is not None and var is not key) else None
