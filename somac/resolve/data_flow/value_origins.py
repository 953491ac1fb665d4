"""Follows a part of a value back to where it is made, through variables, records and helpers."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.catalogue.builtins import BUILTINS, Items
from ...frontend.program import Program
from ..code.bodies import Body
from ..code.call_syntax import literal_string, written_entries, written_fields
from ..code.effects import Operation, effects_of

Path = tuple[str, ...]
"""The fields that lead to a part of a value. `ITEM` stands for each item of a List."""

ITEM = "[]"
MAX_CALLS = 4
_MAX_PATH = 6


class Frame(NamedTuple):
    """A running body. Its `args` are expressions of the `caller`, if that is known."""

    body: Body
    args: tuple[n.Node, ...] = ()
    caller: Frame | None = None
    depth: int = 0

    def calling(self, callee: Body, args: tuple[n.Node, ...]) -> Frame:
        """Return the frame of a call that this one makes."""
        return Frame(callee, args, self, self.depth + 1)


class Origin(NamedTuple):
    """The part at `path` of a node that makes a value, which may be an `operation`."""

    frame: Frame
    node: n.Node
    path: Path
    operation: Operation | None = None


def is_served(program: Program, body: Body) -> bool:
    """Return whether code runs on a node, other than in a migration."""
    return not body.is_test and body.root.span.source not in program.migration_files


def leads_to(
    program: Program,
    is_source: Callable[[Operation, Path], bool],
    frame: Frame,
    node: n.Node,
    path: Path = (),
) -> bool:
    """Return whether the part of a value at `path` always comes from a source."""
    ends = origins(program, frame, node, path)
    return all(end.operation is not None and is_source(end.operation, end.path) for end in ends)


def origins(program: Program, frame: Frame, node: n.Node, path: Path = ()) -> Iterator[Origin]:
    """Yield all that the part of a value at `path` may come from."""
    return _Tracer(program).follow(frame, node, path)


class _Tracer:
    def __init__(self, program: Program) -> None:
        self._effects = effects_of(program)
        self._resolution = self._effects.resolution
        self._visited: dict[tuple[int, int, Path], Frame] = {}

    def follow(self, frame: Frame, node: n.Node, path: Path) -> Iterator[Origin]:
        if (id(frame), id(node), path) in self._visited:  # as in `row = { ...row, note }`
            return
        self._visited[id(frame), id(node), path] = frame
        operation = self._effects.at(frame.body, node)
        is_too_deep = len(path) > _MAX_PATH or frame.depth > 2 * MAX_CALLS
        steps = None if operation or is_too_deep else self._steps(frame, node, path)
        if steps is None:
            yield Origin(frame, node, path, operation)
        for step in steps or ():
            yield from self.follow(*step)

    def _steps(
        self, frame: Frame, node: n.Node, path: Path
    ) -> list[tuple[Frame, n.Node, Path]] | None:
        """Return the parts of other values that a part may be, or None if it is new."""
        if isinstance(node, n.Call) and (callee := self._resolution.callee(frame.body, node)):
            inner = frame.calling(callee, node.args)
            exits = (x for x in self._resolution.nodes(callee) if isinstance(x, n.Return))
            return [(inner, result, path) for result in (callee.root, *exits)]
        if isinstance(node, n.Name) and (argument := self._argument(frame, node)):
            assert frame.caller is not None
            assigned = [(frame, value, path) for value in self._assigned(frame.body, node)]
            return [(frame.caller, argument, path), *assigned]
        own = self._origins(frame.body, node, path)
        return None if own is None else [(frame, *origin) for origin in own]

    def _argument(self, frame: Frame, name: n.Name) -> n.Node | None:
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
                return [(items, (ITEM, *path))]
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
                    return [(items, path if kept is Items.SOME else (ITEM, *path))]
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
                    return [*origins, (items, (ITEM, *path))]
                case n.Call(_, (items, n.Lambda() as function)) if scopes.var(function) is var:
                    return [*origins, (items, (ITEM, *path))]
                case n.Each(_, items, step) if scopes.var(step) is var:
                    return [(items, path)]
                case n.Match(subject, arms):
                    bindings = (x for arm in arms for x in arm.patterns if isinstance(x, n.Binding))
                    if any(scopes.var(binding) is var for binding in bindings):
                        return [*origins, (subject, path)]
        return origins if var.origin in ("let", "assigned") else None
