"""`soma run` for programs with `interior` or `runtime` sections: state dump and signal log."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import nullcontext

from ..context.call_context import PYTHON, SYSTEM, Identity, call_scope
from ..errors import no_handler
from ..txn.cell import Cell, Handler
from ..txn.program import ProgramSpec
from ..values import Value
from .app import App


def first_child_handler(spec: ProgramSpec) -> tuple[str, str] | None:
    """Return the cell path and name of the child handler that gets the arguments of `run`."""
    chosen = next(cell for cell in spec.live if _has_interior(cell))
    handlers = (
        (f"{chosen.soma_name}.{child.soma_name}", name)
        for child in chosen.soma_children
        for name in child.soma_handlers
    )
    return next(handlers, None)


def call_at(
    app: App, path: str, handler: str, args: Sequence[Value], caller: Identity = SYSTEM
) -> Value:
    """Call a handler of the cell at `path`, which may be an interior cell such as "Shop.Till".

    The call is one transaction and is durable on return. All failures raise SomaError.
    """
    above, _, name = path.rpartition(".")
    if not above:
        return app.call(name, handler, args, caller)
    cells = app.top_level
    for step in above.split("."):
        cells = tuple(
            child for cell in cells if cell.soma_name == step for child in cell.soma_interior
        )
    found = next((cell.soma_find(handler) for cell in cells if cell.soma_name == name), None)
    if found is None:
        raise no_handler(handler, path)
    with nullcontext() if caller is SYSTEM else call_scope(path, handler, PYTHON, caller):
        return _call(app, found, args)


def _has_interior(cell: type[Cell]) -> bool:
    return bool(cell.soma_children) or cell.soma_runtime is not None


def _call(app: App, found: Handler, args: Sequence[Value]) -> Value:
    info, method = found
    info.check_count(len(args))
    return app.run_sync(method, args)
