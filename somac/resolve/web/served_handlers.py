"""Decides which handlers clients can call, and by which methods (design/serving.md)."""

from collections.abc import Iterator

from ...frontend import nodes as n
from ...frontend.catalogue.builtins import Effect
from ...frontend.program import Program, handlers_of, per_program, sections
from ..annotations.routes import START_HOOKS, routed_handlers, served_cell
from ..code.bodies import Body
from ..code.effects import effects_of
from ..code.jobs import internal_handlers

CATCH_ALL, SOCKET = "request", "ws"


def is_served(program: Program, handler: n.Handler) -> bool:
    """Return whether clients can call a handler, over HTTP or WebSocket.

    That takes a route, or the name `request` or `ws`. In a program without routes, a `signal` in
    the face of its cell does too.
    """
    return id(handler.body) in _served_bodies(program)


@per_program
def _served_bodies(program: Program) -> frozenset[int]:
    routed = [handler for _, handler in routed_handlers(program)]
    main, internal = served_cell(program), internal_handlers(program)
    served = {id(handler.body) for handler in routed}
    for cell in program.live:
        names = set() if routed else set(_signals(cell))
        if cell is main:
            names = (names | {CATCH_ALL, SOCKET}) - {_start_hook(cell)}
        for name, handler in handlers_of(cell).items():
            if name in names and not name.startswith("_") and id(handler.body) not in internal:
                served.add(id(handler.body))
    return frozenset(served)


def _signals(cell: n.Cell) -> Iterator[str]:
    for face in sections(cell, n.Face):
        for declaration in face.declarations:
            if isinstance(declaration, n.Signature) and declaration.kind == "signal":
                yield declaration.name


def _start_hook(cell: n.Cell) -> str:
    handlers = handlers_of(cell)
    hooks = (name for name in START_HOOKS if name in handlers and not handlers[name].params)
    return next(hooks, "")


def only_fetches(program: Program, body: Body) -> bool:
    """Return whether a handler neither writes nor sends, though it may request a resource."""
    effects = effects_of(program)
    if effects.summary(body) & Effect.CHANGES:
        return False
    connections = effects.reached(body, Effect.NETWORK)
    return all(operation.name.startswith("http_") for operation, _ in connections)
