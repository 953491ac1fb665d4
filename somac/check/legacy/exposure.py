"""What a program may publish or lose by accident, and edition 2028 closes (design/serving.md)."""

from __future__ import annotations

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import Program, handlers_of, slots_of
from ...resolve.annotations.routes import START_HOOKS, is_imported, is_published, served_cell
from ...resolve.code.jobs import internal_handlers, job_calls
from ...resolve.web.event_offers import (
    literal_parts,
    restricting_offers,
    socket_events,
    socket_handler,
)
from ..context import CheckContext, advice


def check_exposure(context: CheckContext) -> Iterator[Diagnostic]:
    """Warn at each place of an older program that means something else in edition 2028."""
    if not context.program.has.closed_by_default:
        yield from _broadcast(context)
        yield from _imported_handlers(context.program)
        yield from _shared_job_keys(context.program)
        yield from _reserved_keys(context)


def _nodes(context: CheckContext) -> Iterator[n.Node]:
    bodies = (body for body in context.bodies if body.cell.kind != "test")
    return (node for body in bodies for node in context.nodes(body.root))


def _broadcast(context: CheckContext) -> Iterator[Diagnostic]:
    handler = socket_handler(context.program)
    if handler is None or socket_events(context.program):
        return
    if any(
        context.effects.summary(body) & (Effect.EMIT | Effect.PUBLISH) for body in context.bodies
    ):
        message = "every WebSocket client receives all emitted and published events"
        if restricting_offers(context.program):
            message += ", except those of restricted streams"
        fix = "list the events for clients, as in `on ws(message: String) [events(placed)]`"
        yield advice("A411", message, handler, fix)


def _imported_handlers(program: Program) -> Iterator[Diagnostic]:
    served, internal = served_cell(program), internal_handlers(program)
    if served is None:
        return
    # `on request` and routes take the paths at which other cells would be served.
    is_alone = any(one.routes or one.name == "request" for one in handlers_of(served).values())
    reachable_cells = (served,) if is_alone else program.live
    for cell in reachable_cells:
        exposed = [
            handler
            for name, handler in handlers_of(cell).items()
            if not (name.startswith("_") or id(handler.body) in internal or is_published(handler))
            and not (cell is served and name in START_HOOKS)
        ]
        if exposed and is_imported(program, cell):
            names = ", ".join(handler.name for handler in exposed)
            message = f"anyone can call these handlers of the imported cell '{cell.name}': {names}"
            fix = (
                "mark the endpoints `[public]`, `[user]` or `[role(…)]`, and set"
                ' `edition = "2028"`, which serves no others'
            )
            yield advice("A412", message, exposed[0], fix)


def _shared_job_keys(program: Program) -> Iterator[Diagnostic]:
    earlier: list[tuple[n.Node, str, n.Node]] = []
    for call in job_calls(program):
        key = next((one.value for one in call.node.options if one.word == "unique"), None)
        if key is None or call.callee is None:
            continue
        for handler, name, other in earlier:
            if handler is not call.callee.root and literal_parts(key) == literal_parts(other):
                message = (
                    f"this job of '{call.callee.name}' is dropped while a job of '{name}' with the"
                    " same `unique` key is pending"
                )
                fix = 'give each key its own prefix, or set `edition = "2028"` for keys per handler'
                yield advice("A413", message, call.node, fix)
                break
        earlier.append((call.callee.root, call.callee.name, key))


def _reserved_keys(context: CheckContext) -> Iterator[Diagnostic]:
    if not any(map(slots_of, context.program.all_cells)):
        return
    literals = (one for one in _nodes(context) if isinstance(one, n.Str))
    if reserved := next((one for one in literals if one.value.startswith("__")), None):
        message = (
            "slots do not list or count keys that begin with `__`, even if a client chose them"
        )
        fix = 'keep bookkeeping in a slot of its own, and set `edition = "2028"`'
        yield advice("A414", message, reserved, fix)
