"""Finds the writes that may give a field of a stored row another value.

    orders.set(next_id(), order)            inserts a row
    orders.set(id, { ...orders[id], note }) changes only `note`
    orders.set(id, order)                   may change every field

This decides a cost, and no guarantee. So a row that was read from a slot is taken to be written
back under its own key.
"""

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.ast_walk import children, walk
from ...frontend.program import Program
from ..annotations.slot_annotations import slot_annotations
from ..code.call_syntax import written_fields
from ..code.callgraph import CallEdge
from ..code.effects import Operation, effects_of
from .fresh_keys import inserting_handlers
from .value_origins import ITEM, MAX_CALLS, Frame, Path, is_served, leads_to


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

    def may_change(self, calls: tuple[CallEdge, ...] = ()) -> bool:
        """Return whether the part may change when these calls, outermost first, lead here."""
        entry = calls[0].caller if calls else self._write.body
        frames = [Frame(entry)]
        for call in calls:
            frames.append(frames[-1].calling(call.callee, call.args))
        if self._inserts(frames, calls) or self._keeps_part(frames[-1]):
            return False
        edges = self._effects.graph.callers(entry)
        callers = [edge for edge in edges if is_served(self._program, edge.caller)]
        if not callers or len(calls) == MAX_CALLS or (entry.handler and entry.handler.routes):
            return True
        return any(self.may_change((edge, *calls)) for edge in callers)

    def _keeps_part(self, frame: Frame) -> bool:
        def is_stored(read: Operation, path: Path) -> bool:
            steps = {"get": self._part, "values": (ITEM, *self._part)}
            return self._is_on_slot(read) and path == steps.get(read.name)

        return leads_to(self._program, is_stored, frame, self._write.args[1], self._part)

    def _is_on_slot(self, read: Operation) -> bool:
        return bool(read.slot and self._write.slot and read.slot[1] is self._write.slot[1])

    def _inserts(self, frames: list[Frame], calls: tuple[CallEdge, ...]) -> bool:
        key = self._write.args[0]
        handlers = inserting_handlers(self._program, key)
        if handlers == () or frames[0].body.name in (handlers or ()):
            return True
        if leads_to(self._program, _draws_id, frames[-1], key):
            return True
        sites = [*(call.node for call in calls), self._write.node]
        return any(
            self._shows_absence(frame, condition, outcome)
            for frame, site in zip(frames, sites, strict=True)
            for condition, outcome in _conditions(frame.body.root, site)
        )

    def _keys(self) -> Iterator[n.Node]:
        """Yield the key, and for `order.id` also the `id` of `let order = { id }`."""
        yield (key := self._write.args[0])
        if isinstance(key, n.Field):
            for let in self._effects.resolution.nodes(self._write.body):
                if isinstance(let, n.Let) and n.Name(let.name) == key.target:
                    yield written_fields(let.value).get(key.name, key)

    def _shows_absence(self, frame: Frame, condition: n.Node, outcome: bool) -> bool:
        """Return whether the outcome of a condition means that the written key has no row."""

        def reads_key(read: Operation, path: Path) -> bool:
            # Another body has its own name for the key.
            is_same = read.body is not self._write.body or any(x in read.args for x in self._keys())
            return self._is_on_slot(read) and read.name in ("get", "has") and is_same and not path

        match condition:
            case n.Not(operand) | n.Unary("!", operand):
                return self._shows_absence(frame, operand, not outcome)
            case n.Binary("&&" | "||" as op, left, right) if outcome == (op == "&&"):
                return any(self._shows_absence(frame, side, outcome) for side in (left, right))
            case n.Binary("==" | "!=" as op, row, n.Unit()):
                is_unit = outcome == (op == "==")
                return is_unit and leads_to(self._program, reads_key, frame, row)
        return not outcome and leads_to(self._program, reads_key, frame, condition)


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
