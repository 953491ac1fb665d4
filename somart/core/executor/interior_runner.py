"""Calls the handlers of top-level and interior cells by their paths."""

from collections.abc import Sequence
from contextlib import nullcontext

from ..context.call_context import PYTHON, SYSTEM, Identity, call_scope
from ..errors import no_handler
from ..txn.cell import Handler
from ..txn.outcomes.error_responses import with_error_rollback
from ..values import Value
from .app import App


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
        cells = tuple(*cell.soma_interior for cell in cells if cell.soma_name == step)
    found = next((cell.soma_find(handler) for cell in cells if cell.soma_name == name), None)
    if found is None:
        raise no_handler(handler, path)
    with nullcontext() if caller is SYSTEM else call_scope(path, handler, PYTHON, caller):
        return _call(app, found, args)


def _call(app: App, found: Handler, args: Sequence[Value]) -> Value:
    info, method = found
    info.check_count(len(args))
    return app.run_sync(with_error_rollback(info, method), args)
