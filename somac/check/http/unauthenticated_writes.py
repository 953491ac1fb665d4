"""Advice A314: unauthenticated handlers that write, in a program that uses authentication.

A program with no access annotations is assumed to be open on purpose, for example behind a gateway
or on an isolated machine.
"""

from __future__ import annotations

from collections.abc import Iterator

from ...frontend.builtins import Effect
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import handlers_of
from ...resolve.access_control import PUBLIC, enforced_access, uses_authentication
from ...resolve.jobs import internal_handlers
from ...resolve.routes import START_HOOKS
from ..context import CheckContext, advice


def check_unauthenticated_writes(context: CheckContext) -> Iterator[Diagnostic]:
    """Advise on each handler that writes and that anyone may call."""
    if not uses_authentication(context.program):
        return
    writing = writing_bodies(context)
    inner = internal_handlers(context.program)
    for cell in context.program.live:
        for handler in handlers_of(cell).values():
            hook = handler.name in START_HOOKS and not handler.params
            decided = (
                enforced_access(context.program, handler) is not None
                or PUBLIC in handler.annotations
            )
            hidden = handler.name.startswith("_") or id(handler.body) in inner
            if hook or decided or hidden or id(handler.body) not in writing:
                continue
            yield advice(
                "A314",
                f"handler '{handler.name}' of cell '{cell.name}' writes data but requires no"
                " authentication",
                handler,
                "add `[user]`, `[role(…)]` or `[signed(…)]`, or `[public]` if this is intended",
            )


def writing_bodies(context: CheckContext) -> set[int]:
    """Return the root ids of the bodies that may have a side effect, directly or indirectly."""
    wanted = Effect.CHANGES & ~Effect.SESSION  # signing in is necessarily unauthenticated
    return {id(body.root) for body in context.bodies if context.effects.summary(body) & wanted}
