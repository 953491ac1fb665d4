"""Checks that `[deterministic]` handlers use no clocks, randomness, models, network or files."""

from __future__ import annotations

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.diagnostics import Diagnostic
from ...frontend.slot_operations import WRITES
from ...resolve.bodies import Body, handler_bodies
from ...resolve.call_syntax import calls
from ...resolve.name_resolution import HandlerCall, Resolution
from ..context import CheckContext, error

_NAMES = {
    "reads wall-clock time": "now now_ms timestamp today date_now",
    "reads a non-deterministic source": "random rand uuid next_id job_status",
    "calls the LLM (output is not a function of the prompt)": "think think_json",
    "reads the environment of its node": "env",
    "performs network I/O": """http_get http_post http_request http_put http_patch http_delete fetch
        fetch_json""",
    "performs file I/O": "read_file write_file append_file delete_file",
    "invokes another cell (state outside this handler)": "delegate",
}
REASONS = {name: why for why, names in _NAMES.items() for name in names.split()}
MUTATING = WRITES | {"clear"}


def check_determinism(cell: n.Cell, context: CheckContext) -> Iterator[Diagnostic]:
    """Report one error for each forbidden call."""
    for body in handler_bodies(cell):
        handler = body.handler
        if handler is None or "deterministic" not in handler.annotations:
            continue
        for name, why, node in _forbidden(context.resolution, body):
            yield error(
                "E190",
                "other",
                f"handler '{handler.name}' is [deterministic] but calls '{name}' — {why}",
                node,
                f"pass what '{name}' yields to handler '{handler.name}' of cell '{cell.name}' as a"
                " parameter, or remove [deterministic]",
            )


def _forbidden(resolution: Resolution, body: Body) -> Iterator[tuple[str, str, n.Node]]:
    """Yield the name, reason and node of each forbidden operation in `body`.

    Calls to user handlers that merely share a name with a forbidden function are allowed.
    """
    nodes = resolution.nodes(body)
    named = {
        id(node): (name, REASONS[name])
        for name, args, node in calls(nodes)
        if name in REASONS and not isinstance(resolution.call(body, node, name, args), HandlerCall)
    }
    for node in nodes:
        if id(node) in named:
            yield (*named[id(node)], node)
        elif isinstance(node, n.Emit):
            yield "emit", "raises a signal (cross-cell effect)", node
        elif isinstance(node, n.PythonCall) and not node.pure:
            yield node.target, "runs Python that is not marked `pure`", node
        elif isinstance(node, n.Later):
            yield "later", "stores a call", node
        elif isinstance(node, n.Method) and node.name in MUTATING:
            yield f".{node.name}", "mutates persistent storage", node
