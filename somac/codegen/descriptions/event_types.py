"""Infers the events that a handler's stream can carry, for OpenAPI.

With `publish("board:{org}", card)` anywhere, `sse("board:{id}")` has `("board:*", "Card")`.
With `publish("moved", card) [to "board:{org}"]`, it has `("moved", "Card")`.
"""

from collections.abc import Iterator
from functools import cached_property

from ...frontend import nodes as n
from ...resolve.access.audiences import channels_of
from ...resolve.access.channels import builtin_calls, may_be_equal, names_in, sent_events
from ...resolve.code.bodies import Body
from ...resolve.code.callgraph import CallGraph
from ...resolve.web.event_offers import Parts
from .inferred_results import shapes_of

_ANY_NAME: Parts = ("", "")


class EventAnalysis:
    """The events of one program."""

    def __init__(self, graph: CallGraph) -> None:
        self._graph, self._program = graph, graph.program

    def streamed_by(self, handler: Body) -> tuple[tuple[str, object], ...]:
        """Return the `HandlerInfo.events` of a handler."""
        streamed: list[tuple[str, object]] = []
        for wanted in self._subscriptions(handler, "sse"):
            streamed += self._events_on(wanted)
        for wanted in self._subscriptions(handler, "sse_progress"):
            values = (value for name, value in self._progress if may_be_equal(name, wanted))
            streamed += (("progress", x) for v in values for x in shapes_of(self._program, v))
        return tuple({repr(event): event for event in streamed}.values())

    def _subscriptions(self, handler: Body, builtin: str) -> Iterator[Parts]:
        for body in self._graph.reachable([handler]):
            for call in builtin_calls(self._program, body, builtin):
                names = [*names_in(self._program, body, arg) for arg in call.args]
                yield from names or [_ANY_NAME]

    def _events_on(self, wanted: Parts) -> Iterator[tuple[str, object]]:
        for event in sent_events(self._program):
            names = [channel for channel in event.channels if may_be_equal(channel, wanted)]
            if channels_of(event.node) is None:
                names = [max(name, wanted, key=lambda parts: len("".join(parts))) for name in names]
            elif names:
                names = event.names
            for name in names:
                yield from (("*".join(name), shape) for shape in self._shapes(event.node))

    def _shapes(self, node: n.Call | n.Emit) -> list[object]:
        if isinstance(node, n.Call):
            return shapes_of(self._program, node.args[1])
        return shapes_of(self._program, node.args[0]) if len(node.args) == 1 else ["List"]

    @cached_property
    def _progress(self) -> list[tuple[Parts, n.Expr]]:
        """The stream and the value of each call of `progress`."""
        return [
            (name, call.args[1])
            for body in self._graph.bodies
            for call in builtin_calls(self._program, body, "progress")
            if call.args[1:] and not body.is_test
            for name in names_in(self._program, body, call.args[0])
        ]
