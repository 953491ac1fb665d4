"""Finds the writes that may give a field of a stored row another value.

    orders.set(next_id(), order)            inserts a row
    orders.set(id, { ...orders[id], note }) changes only `note`
    orders.set(id, order)                   may change every field

This decides a cost, and no guarantee. So a row that was read from a slot is taken to be written
back under its own key.
"""

from collections.abc import Callable, Iterator

from ..flow.terms import Origin, Path
from ..frontend import nodes as n
from ..frontend.ast_walk import children, walk
from ..frontend.program import Program
from ..resolve.annotations.slot_annotations import slot_annotations
from ..resolve.code.bodies import Body
from ..resolve.code.call_syntax import written_fields
from ..resolve.code.effects import Operation, effects_of
from ..resolve.data_flow.fresh_keys import inserting_handlers
from .written_values import MAX_CALLS, Calls, is_served, written_values

_IsSource = Callable[[Operation, Path], bool]


def changing_write(program: Program, slot: n.Slot, field: str) -> Operation | None:
    """Return a write that may change a field of a stored row, or with "", any part of the row."""
    if slot_annotations(program, slot).immutable:
        return None
    for write in effects_of(program).on_slot(slot):
        is_set = write.name == "set" and len(write.args) == 2 and is_served(program, write.body)
        if is_set and _Write(program, write, (field,) if field else ()).may_change():
            return write
    return None


def _draws_id(call: Operation, path: Path) -> bool:
    return call.name in ("next_id", "uuid") and not path


class _Write:
    """One `set`, and the part of its row that is in question."""

    def __init__(self, program: Program, write: Operation, part: Path) -> None:
        self._program, self._write, self._part = program, write, part
        self._effects = effects_of(program)

    def may_change(self, calls: Calls = ()) -> bool:
        """Return whether the part may change when these calls, outermost first, lead here."""
        entry = calls[0].caller if calls else self._write.body
        if self._inserts(entry, calls) or self._keeps_part(calls):
            return False
        edges = self._effects.graph.callers(entry)
        callers = [edge for edge in edges if is_served(self._program, edge.caller)]
        if not callers or len(calls) == MAX_CALLS or (entry.handler and entry.handler.routes):
            return True
        return any(self.may_change((edge, *calls)) for edge in callers)

    def _is_always(
        self, is_source: _IsSource, calls: Calls, body: Body, node: n.Node, path: Path = ()
    ) -> bool:
        """Return whether a part of an expression always comes from such an operation."""
        pieces = written_values(self._program).pieces(calls, body, node, path)
        return bool(pieces) and all(
            isinstance(piece, Origin)
            and (use := self._effects.at(piece.mark.body, piece.mark.node))
            and is_source(use, piece.path)
            for piece in pieces
        )

    def _keeps_part(self, calls: Calls) -> bool:
        def is_stored(read: Operation, path: Path) -> bool:
            is_item = read.name == "values" and bool(path) and not isinstance(path[0], str)
            is_part = (
                path[1:] == self._part if is_item else read.name == "get" and path == self._part
            )
            return self._is_on_slot(read) and is_part

        return self._is_always(is_stored, calls, self._write.body, self._write.args[1], self._part)

    def _is_on_slot(self, read: Operation) -> bool:
        return bool(read.slot and self._write.slot and read.slot[1] is self._write.slot[1])

    def _inserts(self, entry: Body, calls: Calls) -> bool:
        key = self._write.args[0]
        handlers = inserting_handlers(self._program, key)
        if handlers == () or entry.name in (handlers or ()):
            return True
        if self._is_always(_draws_id, calls, self._write.body, key):
            return True
        sites = [
            *((call.caller, call.node) for call in calls),
            (self._write.body, self._write.node),
        ]
        return any(
            self._shows_absence(calls[:depth], body, condition, outcome)
            for depth, (body, site) in enumerate(sites)
            for condition, outcome in _conditions(body.root, site)
        )

    def _keys(self) -> Iterator[n.Node]:
        """Yield the key, and for `order.id` also the `id` of `let order = { id }`."""
        yield (key := self._write.args[0])
        if isinstance(key, n.Field):
            for let in self._effects.resolution.nodes(self._write.body):
                if isinstance(let, n.Let) and n.Name(let.name) == key.target:
                    yield written_fields(let.value).get(key.name, key)

    def _shows_absence(self, calls: Calls, body: Body, condition: n.Node, outcome: bool) -> bool:
        """Return whether the outcome of a condition means that the written key has no row."""

        def reads_key(read: Operation, path: Path) -> bool:
            # Another body has its own name for the key.
            is_same = read.body is not self._write.body or any(x in read.args for x in self._keys())
            return self._is_on_slot(read) and read.name in ("get", "has") and is_same and not path

        match condition:
            case n.Not(operand) | n.Unary("!", operand):
                return self._shows_absence(calls, body, operand, not outcome)
            case n.Binary("&&" | "||" as op, left, right) if outcome == (op == "&&"):
                return any(
                    self._shows_absence(calls, body, side, outcome) for side in (left, right)
                )
            case n.Binary("==" | "!=" as op, row, n.Unit()):
                is_unit = outcome == (op == "==")
                return is_unit and self._is_always(reads_key, calls, body, row)
        return not outcome and self._is_always(reads_key, calls, body, condition)


def _conditions(node: n.Node, site: n.Node) -> Iterator[tuple[n.Node, bool]]:
    """Yield the conditions in `node` whose outcome is known when `site` runs, with that outcome."""
    for child in children(node):
        if any(inner is site for inner in walk(child)):
            if isinstance(node, n.If) and child is not node.condition:
                yield node.condition, child is node.then
            yield from _conditions(child, site)
            return
        match child:
            case n.Require(constraint):
                yield constraint, True
            case n.If(condition, n.Block((*_, n.Return() | n.Fail() | n.Continue()))):
                yield condition, False
