"""The events that each handler can stream, from which the runtime derives who may see them."""

import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from ...frontend import nodes as n
from ...frontend.program import Program, handlers_of, per_program
from ..annotations.access_control import EVENTS, enforced_access, names_of
from ..annotations.routes import served_cell
from ..code.bodies import Body, handler_bodies
from ..code.call_syntax import calls
from ..code.callgraph import CallGraph, call_graph
from ..code.jobs import internal_handlers

Parts = tuple[str, ...]

_UNKNOWN: Parts = ("", "")


class EventOffer(NamedTuple):
    """The fields of `somart.core.http.messages.event_access.EventOffer`."""

    cell: str
    handler: str
    parts: Parts
    is_personal: bool


def socket_handler(program: Program) -> n.Handler | None:
    """Return the served cell's `on ws`, if it has one."""
    served = served_cell(program)
    return None if served is None else handlers_of(served).get("ws")


def socket_events(program: Program) -> tuple[str, ...]:
    """Return the events that `[events(…)]` chooses for every WebSocket client."""
    handler = socket_handler(program)
    return () if handler is None else names_of(handler, EVENTS)


def may_stream(program: Program, event: str) -> bool:
    """Return whether any stream or WebSocket may deliver the events of one name."""
    patterns = (".*".join(map(re.escape, parts)) or ".*" for parts in _all_streamed(program))
    return event in socket_events(program) or any(re.fullmatch(x, event) for x in patterns)


@per_program
def _all_streamed(program: Program) -> list[Parts]:
    graph = call_graph(program)
    return [*_streamed(graph, body) for body in graph.bodies]


@per_program
def restricting_offers(program: Program) -> list[EventOffer]:
    """Return the offers of all reachable handlers, or none if all of them are open to everyone."""
    graph, internal = call_graph(program), internal_handlers(program)
    streamed = {id(body.root): list(_streamed(graph, body)) for body in graph.bodies}
    if not (any(streamed.values()) or socket_events(program)):
        return []
    offers, restricts = [], False
    for body in (*handler_bodies(cell) for cell in program.live):
        if body.handler is None or body.name.startswith("_") or id(body.root) in internal:
            continue
        reached = graph.reachable([body])
        is_guarded = enforced_access(program, body.handler) is not None
        is_personal = _examines_caller(graph, body, reached, is_guarded)
        named = {parts: is_personal for one in reached for parts in streamed[id(one.root)]}
        if body.name == "request":  # it reads the request for every path, not only for its streams
            named = {parts: is_personal and len(parts) > 1 for parts in named}
        named |= {(name,): False for name in names_of(body.handler, EVENTS)}
        offers += [EventOffer(body.cell.name, body.name, *offer) for offer in named.items()]
        restricts |= any(is_guarded or personal for personal in named.values())
    return offers if restricts else []


def _examines_caller(graph: CallGraph, body: Body, reached: Sequence[Body], guarded: bool) -> bool:
    """Return whether a handler reads its request, or adds a `require` to its guards."""
    assert body.handler is not None
    nodes, requests = graph.resolution.nodes, graph.program.requests(body.handler)
    if any(isinstance(node, n.Name) and node.name in requests for node in nodes(body)):
        return True
    return guarded and any(isinstance(node, n.Require) for one in reached for node in nodes(one))


def _streamed(graph: CallGraph, body: Body) -> Iterator[Parts]:
    nodes = graph.resolution.nodes(body)
    for node in calls(nodes):
        if node.name == "sse" and graph.resolution.builtin(body, node):
            yield from [literal_parts(_definition(graph, body, arg)) for arg in node.args] or [()]


def _definition(graph: CallGraph, body: Body, node: n.Expr) -> n.Expr:
    """Return the value of a variable that is set only by its `let`, and any other node as it is."""
    scopes = graph.resolution.scopes(body)
    var = scopes.var(node) if isinstance(node, n.Name) else None
    if var is None or var.origin != "let":
        return node
    nodes = graph.resolution.nodes(body)
    writes = [one for one in nodes if isinstance(one, n.Let | n.Assign) and scopes.var(one) is var]
    return writes[0].value if len(writes) == 1 else node


def literal_parts(node: n.Node) -> Parts:
    """Return the literal text around the computed parts of a name."""
    if isinstance(node, n.Binary) and node.op == "+":
        parts = [literal_parts(node.left), literal_parts(node.right)]
    elif isinstance(node, n.Str):
        parts = [(p,) if isinstance(p, str) else _UNKNOWN for p in node.parts or (node.value,)]
    else:
        return _UNKNOWN
    found: Parts = ("",)
    for first, *rest in parts:
        found = (*found[:-1], found[-1] + first, *rest)
    return found
