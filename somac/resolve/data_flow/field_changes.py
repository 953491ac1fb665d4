"""Finds the writes that may give a field of a stored row another value.

    orders.set(next_id(), order)            inserts a row
    orders.set(id, { ...orders[id], note }) changes only `note`
    orders.set(id, order)                   may change every field

This decides a cost, and no guarantee. So a row that was read from a slot is taken to be written
back under its own key.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.ast_walk import children, walk
from ...frontend.catalogue.builtins import BUILTINS, Items
from ...frontend.program import Program
from ..annotations.slot_annotations import slot_annotations
from ..code.bodies import Body
from ..code.call_syntax import literal_string, written_entries, written_fields
from ..code.callgraph import CallEdge
from ..code.effects import Operation, effects_of
from .fresh_keys import inserting_handlers

Path = tuple[str, ...]
"""The fields that lead to a part of a value. `_ITEM` stands for each item of a List."""

_ITEM = "[]"
_MAX_CALLS = 4
_MAX_PATH = 6


class _Frame(NamedTuple):
    """A running body. Its `args` are expressions of the `caller`, if that is known."""

    body: Body
    args: tuple[n.Node, ...] = ()
    caller: _Frame | None = None
    depth: int = 0

    def calling(self, callee: Body, args: tuple[n.Node, ...]) -> _Frame:
        return _Frame(callee, args, self, self.depth + 1)


def changing_write(program: Program, slot: n.Slot, field: str) -> Operation | None:
    """Return a write that may change a field of a stored row, or with "", any part of the row."""
    if slot_annotations(program, slot).immutable:
        return None
    for write in effects_of(program).on_slot(slot):
        is_set = write.name == "set" and len(write.args) == 2 and _is_served(program, write.body)
        if is_set and _Write(program, write, (field,) if field else ()).may_change():
            return write
    return None


def _is_served(program: Program, body: Body) -> bool:
    return not body.is_test and body.root.span.source not in program.migration_files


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
        frames = [_Frame(entry)]
        for call in calls:
            frames.append(frames[-1].calling(call.callee, call.args))
        if self._inserts(frames, calls) or self._keeps_part(frames[-1]):
            return False
        edges = self._effects.graph.callers(entry)
        callers = [edge for edge in edges if _is_served(self._program, edge.caller)]
        if not callers or len(calls) == _MAX_CALLS or (entry.handler and entry.handler.routes):
            return True
        return any(self.may_change((edge, *calls)) for edge in callers)

    def _keeps_part(self, frame: _Frame) -> bool:
        def is_stored(read: Operation, path: Path) -> bool:
            steps = {"get": self._part, "values": (_ITEM, *self._part)}
            return self._is_on_slot(read) and path == steps.get(read.name)

        return _Tracer(self._program, is_stored).leads(frame, self._write.args[1], self._part)

    def _is_on_slot(self, read: Operation) -> bool:
        return bool(read.slot and self._write.slot and read.slot[1] is self._write.slot[1])

    def _inserts(self, frames: list[_Frame], calls: tuple[CallEdge, ...]) -> bool:
        key = self._write.args[0]
        handlers = inserting_handlers(self._program, key)
        if handlers == () or frames[0].body.name in (handlers or ()):
            return True
        if _Tracer(self._program, _draws_id).leads(frames[-1], key):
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

    def _shows_absence(self, frame: _Frame, condition: n.Node, outcome: bool) -> bool:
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
                return is_unit and _Tracer(self._program, reads_key).leads(frame, row)
        return not outcome and _Tracer(self._program, reads_key).leads(frame, condition)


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


class _Tracer:
    """Follows a value back to the operations from which it may come."""

    def __init__(self, program: Program, is_source: Callable[[Operation, Path], bool]) -> None:
        self._effects, self._is_source = effects_of(program), is_source
        self._resolution = self._effects.resolution
        self._visited: dict[tuple[int, int, Path], _Frame] = {}

    def leads(self, frame: _Frame, node: n.Node, path: Path = ()) -> bool:
        """Return whether the part of a value at `path` always comes from a source."""
        if (id(frame), id(node), path) in self._visited:  # as in `row = { ...row, note }`
            return True
        self._visited[id(frame), id(node), path] = frame
        if operation := self._effects.at(frame.body, node):
            return self._is_source(operation, path)
        if isinstance(node, n.Call) and (callee := self._resolution.callee(frame.body, node)):
            return self._returns(frame.calling(callee, node.args), path)
        if isinstance(node, n.Name) and (argument := self._argument(frame, node)):
            assert frame.caller is not None
            origins = [(value, path) for value in self._assigned(frame.body, node)]
            return self.leads(frame.caller, argument, path) and self._all_lead(frame, origins)
        return self._all_lead(frame, self._origins(frame.body, node, path))

    def _all_lead(self, frame: _Frame, origins: list[tuple[n.Node, Path]] | None) -> bool:
        return origins is not None and all(
            len(path) <= _MAX_PATH and self.leads(frame, node, path) for node, path in origins
        )

    def _returns(self, callee: _Frame, path: Path) -> bool:
        exits = (x for x in self._resolution.nodes(callee.body) if isinstance(x, n.Return))
        results = [(result, path) for result in (callee.body.root, *exits)]
        return callee.depth <= 2 * _MAX_CALLS and self._all_lead(callee, results)

    def _argument(self, frame: _Frame, name: n.Name) -> n.Node | None:
        var = self._resolution.scopes(frame.body).var(name)
        is_parameter = var is not None and var.origin == "param"
        arguments = dict(zip(frame.body.params, frame.args, strict=False))
        return arguments.get(name.name) if is_parameter else None

    def _origins(self, body: Body, node: n.Node, path: Path) -> list[tuple[n.Node, Path]] | None:
        """Return the parts of other values of its body that a part may be, or None if it is new."""
        match node:
            case n.Name():
                return self._variable(body, node, path)
            case n.Field(target, name):
                return [(target, (name, *path))]
            # The default of `orders[id] ?? { … }` or `old?.note ?? ""` belongs to a new row.
            case n.Binary("??", value, _) if path or isinstance(value, n.Match):
                return [(value, path)]
            case n.Block((*_, value)) | n.ExprStmt(value) | n.Return(value) | n.Propagate(value):
                return [(value, path)]
            case n.If(_, then, otherwise) if otherwise:
                return [(then, path), (otherwise, path)]
            case n.Match(_, arms):
                is_unit = isinstance(arms[0].body, n.Unit) and node.sugar  # `old?.note`
                results = arms[1:] if is_unit else arms
                return [(arm.body, path) for arm in results]
            case n.Fail():
                return []
            case n.Unit() if path:  # a helper's result for a missing row
                return []
            case n.Method(items, n.INDEX, (n.Int(),)):
                return [(items, (_ITEM, *path))]
            case n.Record() | n.RecordBuilder() if path:
                if any(name is None for name, _ in written_entries(node)):
                    return None
                if written := written_fields(node).get(path[0]):
                    return [(written, path[1:])]
                return [(node.base, path)] if isinstance(node, n.Update) else None
            case n.Merge(args=(base, spread)) if path:
                return [(base if self._lacks(body, spread, path[0]) else spread, path)]
            case n.Call(name, (items, *_)) if name in BUILTINS:
                if (kept := BUILTINS[name].items) in (Items.SOME, Items.ONE):
                    return [(items, path if kept is Items.SOME else (_ITEM, *path))]
        return None

    def _lacks(self, body: Body, spread: n.Node, field: str) -> bool:
        """Return whether the literals and parameters that `spread` is made of lack a field."""
        match spread:
            case n.Update(base=base) if field not in written_fields(spread):
                return self._lacks(body, base, field)
            case n.Call("without", (record, *names)):
                strings = (x for name in names for x in walk(name) if isinstance(x, n.Str))
                return field in map(literal_string, strings) or self._lacks(body, record, field)
            case n.MapLit():
                return all(name not in (None, field) for name, _ in written_entries(spread))
        params = body.handler.params if body.handler else ()
        types = (param.type.name for param in params if n.Name(param.name) == spread)
        records = filter(None, map(self._resolution.program.records.get, types))
        return any(all(member.name != field for member in record.fields) for record in records)

    def _assigned(self, body: Body, name: n.Name) -> list[n.Node]:
        """Return the values of a variable's `let` and assignments. That of `+=` is a new one."""
        scopes = self._resolution.scopes(body)
        return [
            node if isinstance(node, n.Assign) and node.op != "=" else node.value
            for node in self._resolution.nodes(body)
            if isinstance(node, n.Let | n.Assign) and scopes.var(node) is scopes.var(name)
        ]

    def _variable(self, body: Body, name: n.Name, path: Path) -> list[tuple[n.Node, Path]] | None:
        scopes = self._resolution.scopes(body)
        if (var := scopes.var(name)) is None:
            return None
        origins = [(value, path) for value in self._assigned(body, name)]
        for node in self._resolution.nodes(body):
            match node:
                case n.For(_, items) if scopes.var(node) is var:
                    return [*origins, (items, (_ITEM, *path))]
                case n.Call(_, (items, n.Lambda() as function)) if scopes.var(function) is var:
                    return [*origins, (items, (_ITEM, *path))]
                case n.Each(_, items, step) if scopes.var(step) is var:
                    return [(items, path)]
                case n.Match(subject, arms):
                    bindings = (x for arm in arms for x in arm.patterns if isinstance(x, n.Binding))
                    if any(scopes.var(binding) is var for binding in bindings):
                        return [*origins, (subject, path)]
        return origins if var.origin in ("let", "assigned") else None
