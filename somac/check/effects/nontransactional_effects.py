"""Advice A333 and A334: external effects that may survive a rollback or happen twice."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence

from ...frontend import nodes as n
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import LIVE_KINDS
from ...frontend.slot_operations import WRITES
from ...resolve.bodies import Body
from ...resolve.call_syntax import calls, literal_string
from ...resolve.callgraph import CallGraph
from ...resolve.jobs import is_outside, job_calls
from ...resolve.name_resolution import BuiltinCall, Resolution
from ...resolve.scale_settings import consistency_of
from ..context import CheckContext, advice

SENDING = ("http_post", "http_request", "ws_send")
"""Builtins with an effect on an external system, which may receive it twice."""
KEY = "call_key"
BEGINNINGS = ("handler", "every", "after")

_MOVES = ("transition", "forget")


def check_idempotency(context: CheckContext) -> Iterator[Diagnostic]:
    """Advise on transactions that send and write, and on jobs that send no idempotency key."""
    if not any(_may_send(context.resolution.nodes(body)) for body in context.bodies):
        return
    graph = CallGraph(context.program)
    callees = {
        id(call.callee.root): call.callee for call in job_calls(context.program) if call.callee
    }
    for body in filter(is_outside, callees.values()):
        yield from _without_key(body, graph)
    for body in context.bodies:
        if body.cell.kind in LIVE_KINDS and body.kind in BEGINNINGS and not is_outside(body):
            yield from _in_transaction(body, graph)


def _may_send(nodes: Sequence[n.Node]) -> bool:
    return any(name in SENDING for name, _, _ in calls(nodes)) or any(impure_python(nodes))


def impure_python(nodes: Sequence[n.Node]) -> Iterator[n.PythonCall]:
    """Yield the Python calls among `nodes` that are not marked `pure`."""
    return (node for node in nodes if isinstance(node, n.PythonCall) and not node.pure)


def _first_external_effect(found: Sequence[tuple[str, n.Node]]) -> tuple[str, n.Node] | None:
    """Return the first of the `found` calls that affects an external system, or None."""
    is_sent = (one for one in found if one[0] in SENDING or isinstance(one[1], n.PythonCall))
    return next(is_sent, None)


def _without_key(body: Body, graph: CallGraph) -> Iterator[Diagnostic]:
    found = [
        site for part in reachable_bodies(body, graph) for site in _builtins(part, graph.resolution)
    ]
    sent = _first_external_effect(found)
    if sent is not None and all(name != KEY for name, _ in found):
        yield advice(
            "A334",
            f"'{body.name}' may be carried out twice, and `{sent[0]}` sends nothing by which the"
            " other side could know that",
            sent[1],
            f"send `{KEY}()` along: it is the same at each try",
        )


def _in_transaction(body: Body, graph: CallGraph) -> Iterator[Diagnostic]:
    parts = [part for part in reachable_bodies(body, graph) if not is_outside(part)]
    if any(consistency_of(part.cell) == "strong" for part in parts):
        return  # covered by the more specific A311
    resolution = graph.resolution
    found = [site for part in parts for site in _builtins(part, resolution)]
    sent = _first_external_effect(found)
    moves = any(name in _MOVES for name, _ in found)
    if sent is not None and (moves or any(_writes(part, resolution) for part in parts)):
        who = f"handler '{body.name}'" if body.kind == "handler" else f"`{body.kind}`"
        yield advice(
            "A333",
            f"{who} of cell '{body.cell.name}' reaches '{sent[0]}' before its commit: what is sent"
            " stays if it fails then",
            sent[1],
            f"{effect_hint(sent[1])}move it into an `[outside]` handler, and have that"
            " called after the"
            " commit: `later f(…)`",
        )


def effect_hint(node: n.Node) -> str:
    """Return the prefix for a fix that suggests `pure`, or "" if `node` is not a Python call."""
    return "say `pure` if it does nothing outside; else " if isinstance(node, n.PythonCall) else ""


def reachable_bodies(body: Body, graph: CallGraph) -> list[Body]:
    """Return `body` and all bodies that it may run in its transaction.

    A `delegate` with a computed name is skipped, because it could run any handler.
    """
    found = {id(body.root): body}
    queue = [body]
    for current in queue:
        steps = list(graph.steps(current))
        delegated = Counter(id(step.node) for step in steps if step.way == "delegate")
        for step in steps:
            if id(step.callee.root) not in found and delegated[id(step.node)] <= 1:
                found[id(step.callee.root)] = step.callee
                queue.append(step.callee)
    return queue


def _builtins(body: Body, resolution: Resolution) -> Iterator[tuple[str, n.Node]]:
    yield from ((node.target, node) for node in impure_python(resolution.nodes(body)))
    for name, args, node in calls(resolution.nodes(body)):
        if name not in (*SENDING, KEY, *_MOVES) or _is_read_only_request(name, args):
            continue
        if isinstance(resolution.call(body, node, name, args), BuiltinCall):
            yield name, node


def _is_read_only_request(name: str, args: Sequence[n.Node]) -> bool:
    method = literal_string(args[0]) if name == "http_request" and args else None
    return method is not None and method.upper() in ("GET", "HEAD", "OPTIONS")


def _writes(body: Body, resolution: Resolution) -> bool:
    """Return whether `body` writes a slot or enqueues a job."""
    return any(
        isinstance(node, n.Later)
        or (
            isinstance(node, n.Method)
            and node.name in WRITES
            and resolution.slot(body, node.target)
        )
        for node in resolution.nodes(body)
    )
