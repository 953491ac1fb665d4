"""W294 and A450: seconds from `now()` are mixed with durations or instants, in milliseconds."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Iterator, Mapping
from dataclasses import replace
from enum import Enum

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import builtins_marked
from ...frontend.diagnostics import Diagnostic
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import calls, literal_string
from ...resolve.code.name_resolution import BuiltinCall, HandlerCall
from ..context import CheckContext, advice, warning


class _Unit(Enum):
    SECONDS = "seconds from `now()`"
    INSTANT = "an instant in milliseconds"
    DURATION = "a duration in milliseconds"
    MILLISECONDS = "milliseconds"
    """An instant or a duration."""


_RESULTS = {"now": _Unit.SECONDS, "now_ms": _Unit.INSTANT, "parse_time": _Unit.INSTANT}
_SAME_UNIT = frozenset({"+", "-", "+=", "-=", "<", "<=", ">", ">=", "==", "!="})
_USE_NOW_MS = "write `now_ms()` instead of `now()`"

_TAKE_MILLISECONDS = builtins_marked("milliseconds")
_ROUNDS = 3
"""How many fields and calls a unit is followed through."""

_MAX_DEPTH = 40
"""How many operators and variables a unit is followed through. This also ends cycles."""

_WRONG_OPTIONS = {
    ("in", _Unit.SECONDS): _USE_NOW_MS + ", and `at` for an instant",
    ("in", _Unit.INSTANT): "write `at` for an instant",
    ("at", _Unit.DURATION): "write `in` for a delay",
}


def check_time_units(context: CheckContext) -> Iterator[Diagnostic]:
    """Warn about code like `now() + 2s`, which is 33 minutes ahead."""
    nodes = (node for body in context.bodies for node in context.nodes(body.root))
    names = {node.name for node in nodes if type(node) is n.Call or type(node) is n.Name}
    shared = _shared_units(context) if names & {"now", "format_date"} else {}
    for body in context.bodies:
        own = context.nodes(body.root)
        if not (shared or any(type(node) is n.Duration or _is_clock_call(node) for node in own)):
            continue
        local = {
            finding.span: finding for finding in _findings(context, body, _Units(context, body, {}))
        }
        yield from local.values()
        if shared:
            for finding in _findings(context, body, _Units(context, body, shared)):
                if finding.span not in local:
                    yield replace(finding, code="A450", counted=False)


def _findings(context: CheckContext, body: Body, units: _Units) -> Iterator[Diagnostic]:
    nodes = context.nodes(body.root)
    for node in nodes:
        yield from _check(node, units)
    for node in calls(nodes):
        if node.name not in (*_TAKE_MILLISECONDS, "format_date") or not (
            node.args and units.is_builtin(node)
        ):
            continue
        unit = units.of(node.args[0])
        if node.name in _TAKE_MILLISECONDS and unit is _Unit.SECONDS:
            message = f"`{node.name}` takes milliseconds, not {unit.value}"
            yield warning("W294", message, node.args[0], _USE_NOW_MS)
        elif node.name == "format_date" and unit is not None and unit is not _Unit.SECONDS:
            message = f"`format_date` takes seconds, not {unit.value}"
            yield advice("A450", message, node.args[0], "write `date(…)`, which takes milliseconds")


def _shared_units(context: CheckContext) -> dict[Hashable, _Unit]:
    """Return the units of the fields, slots, parameters and results whose known values agree."""
    shared: dict[Hashable, _Unit] = {}
    for _ in range(_ROUNDS):
        found: defaultdict[Hashable, set[_Unit]] = defaultdict(set)
        for body in context.bodies:
            units = _Units(context, body, shared)
            for place, value in _flows(context, body):
                if (unit := units.of(value)) is not None:
                    found[place].add(unit)
        before, shared = shared, {place: one.pop() for place, one in found.items() if len(one) == 1}
        if shared == before:
            break
    return shared


def _flows(context: CheckContext, body: Body) -> Iterator[tuple[Hashable, n.Node]]:
    """Yield each value that leaves a body, with the field, slot, parameter or result it becomes."""
    nodes = context.nodes(body.root)
    for node in nodes:
        if isinstance(node, n.Record):
            yield from node.fields
        elif isinstance(node, n.Method) and node.name == "set" and node.args:
            slot = context.resolution.slot(body, node.target)
            if slot is not None:
                yield id(slot[1]), node.args[-1]
    if body.handler:
        for last in body.block.statements[-1:]:
            if isinstance(last, n.ExprStmt | n.Return):
                yield id(body.root), last.value
    for node in calls(nodes):
        target = context.resolution.call(body, node)
        if isinstance(target, HandlerCall):
            places = ((id(target.body.root), param) for param in target.body.params)
            yield from zip(places, node.args, strict=False)
        elif node.name in ("map", "with"):
            pairs = node.args[node.name == "with" :]
            yield from zip(map(literal_string, pairs[::2]), pairs[1::2], strict=False)


def _is_clock_call(node: n.Node) -> bool:
    return isinstance(node, n.Call | n.Name) and node.name in _RESULTS


def _check(node: n.Node, units: _Units) -> Iterator[Diagnostic]:
    if isinstance(node, n.Binary) and node.op in _SAME_UNIT:
        yield from _mixed(node, units.of(node.left), units.of(node.right))
    elif isinstance(node, n.Assign) and node.op in _SAME_UNIT:
        yield from _mixed(node, units.of_variable(node.name), units.of(node.value))
    elif isinstance(node, n.Option) and (unit := units.of(node.value)) is not None:
        fix = _WRONG_OPTIONS.get((node.word, unit))
        if fix is not None:
            wanted = _Unit.DURATION if node.word == "in" else _Unit.INSTANT
            message = f"`{node.word}` takes {wanted.value}, not {unit.value}"
            yield warning("W294", message, node, fix)


def _mixed(node: n.Node, left: _Unit | None, right: _Unit | None) -> Iterator[Diagnostic]:
    if left is not None and right is not None and _is_mixed(left, right):
        other = right if left is _Unit.SECONDS else left
        message = f"{_Unit.SECONDS.value} are mixed with {other.value}"
        yield warning("W294", message, node, _USE_NOW_MS)


def _is_mixed(left: _Unit, right: _Unit) -> bool:
    return (left is _Unit.SECONDS) != (right is _Unit.SECONDS)


class _Units:
    """Infers the time units in one body. A variable has one if all of its values agree on it."""

    def __init__(self, context: CheckContext, body: Body, shared: Mapping[Hashable, _Unit]) -> None:
        self._shared = shared
        self._resolution = context.resolution
        self._body = body
        self._known: dict[str, _Unit | None] = {
            name: shared.get((id(body.root), name)) for name in body.params
        }
        self._values: defaultdict[str, list[n.Node]] = defaultdict(list)
        for node in context.nodes(body.root):
            if isinstance(node, n.Let) or (isinstance(node, n.Assign) and node.op == "="):
                self._values[node.name].append(node.value)
            elif isinstance(node, n.For | n.Binding | n.Assign):
                if not (isinstance(node, n.Assign) and node.op in _SAME_UNIT):
                    self._known[node.name] = None
            elif isinstance(node, n.Lambda):
                self._known[node.param] = None

    def is_builtin(self, node: n.Call) -> bool:
        return isinstance(self._resolution.call(self._body, node), BuiltinCall)

    def of_variable(self, name: str, depth: int = 0) -> _Unit | None:
        if name not in self._known:
            self._known[name] = None
            found = {self.of(value, depth + 1) for value in self._values[name]}
            self._known[name] = found.pop() if len(found) == 1 else None
        return self._known[name]

    def of(self, node: n.Node, depth: int = 0) -> _Unit | None:
        """Return the unit of an expression, or None if it is unknown."""
        if depth > _MAX_DEPTH:
            return None
        if isinstance(node, n.Duration):
            return _Unit.DURATION
        if isinstance(node, n.Name):
            return self.of_variable(node.name, depth)
        if isinstance(node, n.Field):
            return self._shared.get(node.name)
        if isinstance(node, n.Method) and node.name == "get":
            slot = self._resolution.slot(self._body, node.target)
            return None if slot is None else self._shared.get(id(slot[1]))
        if isinstance(node, n.Binary) and node.op == "??" and self._shared:
            return self.of(node.left, depth + 1)
        if isinstance(node, n.Binary):
            return _combined(node, self.of(node.left, depth + 1), self.of(node.right, depth + 1))
        if isinstance(node, n.Call) and node.name in _RESULTS and self.is_builtin(node):
            return _RESULTS[node.name]
        callee = self._resolution.callee(self._body, node)
        return self._shared.get(id(callee.root)) if callee else None


def _combined(node: n.Binary, left: _Unit | None, right: _Unit | None) -> _Unit | None:
    """Return the unit of an operator's result. A mix has none, so that it is reported once."""
    both = {left, right}
    if node.op == "*":
        is_scaled = isinstance(node.left, n.Float) or isinstance(node.right, n.Float)
        return _Unit.DURATION if both == {_Unit.DURATION, None} and not is_scaled else None
    if node.op not in ("+", "-") or both == {None} or (left and right and _is_mixed(left, right)):
        return None
    if _Unit.SECONDS in both:
        return _Unit.SECONDS
    if both == {_Unit.DURATION} or (both == {_Unit.INSTANT} and node.op == "-"):
        return _Unit.DURATION
    is_shifted = left is _Unit.INSTANT and right is _Unit.DURATION
    if is_shifted or (node.op == "+" and _Unit.INSTANT in both):
        return _Unit.INSTANT
    return _Unit.MILLISECONDS
