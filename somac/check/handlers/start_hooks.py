"""Detection of an `on init()` that never runs at startup."""

from __future__ import annotations

from collections.abc import Iterator

from ...frontend.diagnostics import Diagnostic
from ...frontend.program import handlers_of
from ...resolve.bodies import handler_body
from ...resolve.routes import served_cell
from ..context import CheckContext, warning


def check_start_hooks(context: CheckContext) -> Iterator[Diagnostic]:
    """Warn of each `on init()` outside the served cell that nothing calls."""
    program = context.program
    served = served_cell(program)
    hooks = [(cell, handlers_of(cell).get("init")) for cell in program.live if cell is not served]
    idle = [(cell, hook) for cell, hook in hooks if hook and not hook.params and not hook.routes]
    if served is None or not idle:
        return
    for cell, hook in idle:
        if not context.effects.graph.callers(handler_body(cell, hook)):
            message = f"`on init()` of '{cell.name}' does not run at startup: only that of the"
            message += f" served cell '{served.name}' does"
            fix = (
                f"call `{cell.name}.init()` in `on init()` of '{served.name}'; to change stored"
                " data once, use `[was old]` or `migrate`"
            )
            yield warning("W383", message, hook, fix)
