"""Reports the calls of `slot.history(key)` that have no history to read, or may not read one."""

from collections.abc import Iterator

from ...frontend.catalogue.builtins import Effect
from ...frontend.catalogue.slot_operations import HISTORY
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import Program
from ...resolve.access.policies import policies_of, restricting
from ...resolve.annotations.slot_annotations import slot_annotations
from ...resolve.code.effects import Operation
from ..context import CheckContext, error

_KIND = "invalid_history"


def check_row_histories(context: CheckContext) -> Iterator[Diagnostic]:
    """Report each `history` of a slot that keeps none, and each that decides a condition."""
    effects = context.effects
    reads = [use for use in effects.in_bodies(context.bodies, Effect.READ_SLOT) if _is_history(use)]
    if not reads:
        return
    for read in reads:
        yield from _slot_errors(context.program, read)
        yield from _policies_of_today(context, read)
    conditions = [
        (body, body.name) for body in context.bodies if body.kind in ("rule", "invariant")
    ]
    conditions += [(x.body, f'policy "{x.node.name}"') for x in policies_of(context.program)]
    reported: set[int] = set()
    for body, title in conditions:
        for read, _ in effects.reached(body, Effect.READ_SLOT):
            if _is_history(read) and id(read.node) not in reported:
                reported.add(id(read.node))
                message = f"{title} cannot use `history`, which changes without a write"
                fix = "store what it needs in a field of the row, or use `for old -> new in slot`"
                yield error("E660", _KIND, message, read.node, fix)


def _is_history(use: Operation) -> bool:
    return use.slot is not None and use.name == HISTORY


def _slot_errors(program: Program, read: Operation) -> Iterator[Diagnostic]:
    assert read.slot is not None
    slot = read.slot[1]
    if slot.type.name != "Map":
        fix = f"declare `{slot.name}` as a Map with `[versioned]`"
        yield error("E660", _KIND, f"'{slot.name}' has no rows with a history", read.node, fix)
    elif not slot_annotations(program, slot).versioned:
        fix = f"add `[versioned]` or `[versioned(90d)]` to the slot `{slot.name}`"
        yield error("E660", _KIND, f"'{slot.name}' keeps no history", read.node, fix)


def _policies_of_today(context: CheckContext, read: Operation) -> Iterator[Diagnostic]:
    """A policy would judge an old version by today's state or time, and so reveal a draft later."""
    assert read.slot is not None
    for policy in restricting(context.program, read.slot[1]):
        if any(context.effects.reached(policy.body, Effect.READ_STATE | Effect.CLOCK)):
            message = (
                f'`history` would show the versions that policy "{policy.node.name}" has hidden'
            )
            fix = "let the policy test a field of the row, and neither a state nor the clock"
            yield error("E660", _KIND, message, read.node, fix)
