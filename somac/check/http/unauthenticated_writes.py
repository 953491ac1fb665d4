"""Advice A314: unauthenticated handlers that write, in a program that uses authentication.

A program with no access annotations is assumed to be open on purpose, for example behind a gateway
or on an isolated machine.
"""

from __future__ import annotations

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import handlers_of
from ...frontend.slot_operations import WRITES
from ...resolve.access_control import PUBLIC, access_of, uses_authentication
from ...resolve.bodies import Body
from ...resolve.call_syntax import calls, is_irrevocable
from ...resolve.callgraph import CallGraph
from ...resolve.jobs import internal_handlers
from ...resolve.name_resolution import BuiltinCall
from ...resolve.routes import START_HOOKS
from ..context import CheckContext, advice

_LEAVE_SOMETHING = {"transition", "forget", "next_id", "publish", "progress"}


def check_unauthenticated_writes(context: CheckContext) -> Iterator[Diagnostic]:
    """Advise on each handler that writes and that anyone may call."""
    if not uses_authentication(context.program):
        return
    writing = writing_bodies(context)
    inner = internal_handlers(context.program)
    for cell in context.program.live:
        for handler in handlers_of(cell).values():
            hook = handler.name in START_HOOKS and not handler.params
            decided = access_of(handler) is not None or PUBLIC in handler.annotations
            hidden = handler.name.startswith("_") or id(handler.body) in inner
            if hook or decided or hidden or id(handler.body) not in writing:
                continue
            yield advice(
                "A314",
                f"everybody may call handler '{handler.name}' of cell '{cell.name}', and it writes",
                handler,
                "say who may: `[user]`, `[role(…)]`, `[signed(…)]`, or `[public]` if that is meant",
            )


def writing_bodies(context: CheckContext) -> set[int]:
    """Return the root ids of the bodies that may have a side effect, directly or indirectly."""
    graph = CallGraph(context.program)
    callers: dict[int, list[int]] = {}
    for body in context.bodies:
        for step in graph.steps(body):
            callers.setdefault(id(step.callee.root), []).append(id(body.root))
    found = [id(body.root) for body in context.bodies if _writes(context, body)]
    known = set(found)
    for root in found:
        fresh = [caller for caller in callers.get(root, ()) if caller not in known]
        known.update(fresh)
        found += fresh
    return known


def _writes(context: CheckContext, body: Body) -> bool:
    """Return whether `body` has a side effect of its own, ignoring its callees."""
    resolution = context.resolution
    nodes = resolution.nodes(body)
    for node in nodes:
        if isinstance(node, n.Emit | n.Later) or (isinstance(node, n.PythonCall) and not node.pure):
            return True
        target = node.target if isinstance(node, n.Method) and node.name in WRITES else None
        if target is not None and resolution.slot(body, target) is not None:
            return True
    return any(
        (name in _LEAVE_SOMETHING or is_irrevocable(name, args))
        and isinstance(resolution.call(body, node, name, args), BuiltinCall)
        for name, args, node in calls(nodes)
    )
