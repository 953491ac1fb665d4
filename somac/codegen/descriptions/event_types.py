"""Infers the events that a handler's stream can carry, for OpenAPI.

With `publish("board:{org}", card)` anywhere, `sse("board:{id}")` has `("board:*", "Card")`.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cached_property
from typing import NamedTuple

from ...frontend import nodes as n
from ...resolve.code.bodies import Body
from ...resolve.code.call_syntax import calls
from ...resolve.code.callgraph import CallGraph
from ...resolve.web.event_offers import Parts, literal_parts
from .inferred_results import alternatives, shapes_of

_STREAMED_BY = {"publish": "sse", "progress": "sse_progress"}
_ANY_NAME: Parts = ("", "")


class _Event(NamedTuple):
    """An event, and the `builtin` that streams it."""

    builtin: str
    name: Parts
    shapes: Sequence[object]


class EventAnalysis:
    """The events of one program."""

    def __init__(self, graph: CallGraph) -> None:
        self._graph = graph

    def streamed_by(self, handler: Body) -> tuple[tuple[str, object], ...]:
        """Return the `HandlerInfo.events` of a handler."""
        streamed = []
        for builtin, wanted in self._subscriptions(handler):
            for event in self._events:
                if event.builtin == builtin and _may_be_equal(event.name, wanted):
                    narrower = max(event.name, wanted, key=lambda parts: len("".join(parts)))
                    name = "*".join(narrower) if builtin == "sse" else "progress"
                    streamed += [(name, shape) for shape in event.shapes]
        return tuple({repr(event): event for event in streamed}.values())

    def _subscriptions(self, handler: Body) -> Iterator[tuple[str, Parts]]:
        resolution = self._graph.resolution
        for body in self._graph.reachable([handler]):
            for call in calls(resolution.nodes(body)):
                if call.name in _STREAMED_BY.values() and resolution.builtin(body, call):
                    names = [name for arg in call.args for name in self._names(body, arg)]
                    yield from ((call.name, name) for name in names or [_ANY_NAME])

    @cached_property
    def _events(self) -> list[_Event]:
        bodies = (body for body in self._graph.bodies if not body.is_test)
        return [event for body in bodies for event in self._sent_in(body)]

    def _sent_in(self, body: Body) -> Iterator[_Event]:
        program, resolution = self._graph.program, self._graph.resolution
        for node in resolution.nodes(body):
            if isinstance(node, n.Emit):
                shapes = shapes_of(program, node.args[0]) if len(node.args) == 1 else ["List"]
                yield _Event("sse", (node.name,), shapes)
        for call in calls(resolution.nodes(body)):
            if call.name in _STREAMED_BY and call.args[1:] and resolution.builtin(body, call):
                for name in self._names(body, call.args[0]):
                    yield _Event(_STREAMED_BY[call.name], name, shapes_of(program, call.args[1]))

    def _names(self, body: Body, node: n.Node) -> list[Parts]:
        return [literal_parts(value) for value in alternatives(self._graph.program, body, node)]


def _may_be_equal(first: Parts, second: Parts) -> bool:
    """Return whether two names can be equal, judging by their literal beginnings and ends."""
    if len(first) == 1 and len(second) == 1:
        return first == second
    if len(first) == 1 or len(second) == 1:
        (literal,), pattern = sorted((first, second), key=len)
        return literal.startswith(pattern[0]) and literal.endswith(pattern[-1])
    starts_alike = first[0].startswith(second[0]) or second[0].startswith(first[0])
    return starts_alike and (first[-1].endswith(second[-1]) or second[-1].endswith(first[-1]))
