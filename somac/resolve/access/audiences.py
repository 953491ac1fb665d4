"""The audiences that jobs, events and slots declare (design/serving.md)."""

from ...frontend import nodes as n
from ...frontend.program import Program
from ..annotations.slot_annotations import written_annotations
from ..code.bodies import Body
from ..code.name_resolution import FoundSlot, resolve


def is_public_slot(slot: n.Slot) -> bool:
    """Return whether a slot is declared to need no policy."""
    return written_annotations(slot).public


def audience_of(node: n.Node) -> tuple[n.Audience, ...]:
    """Return the audiences after a `later`, an `emit` or a call, without its channels."""
    return tuple(option for option in options_of(node) if option.kind != n.CHANNELS)


def channel_options(node: n.Node) -> list[n.Audience]:
    """Return each `to …` after an `emit` or a call. A valid program has at most one."""
    return [option for option in options_of(node) if option.kind == n.CHANNELS]


def channels_of(node: n.Node | None) -> n.Expr | None:
    """Return the value of the `to` of an event, or None if its name is its channel."""
    return next((option.value for option in options_of(node) if option.kind == n.CHANNELS), None)


def options_of(node: n.Node | None) -> tuple[n.Audience, ...]:
    """Return the audiences and the channels after a `later`, an `emit` or a call."""
    return node.audience if isinstance(node, n.Later | n.Emit | n.Call) else ()


def named_row(
    program: Program, body: Body, audience: n.Audience
) -> tuple[FoundSlot, n.Expr] | None:
    """Return the slot and the key of `[row slot[key]]`, or None for another audience."""
    match audience:
        case n.Audience(_, n.Method(target, "get", (key,)), ""):
            slot = resolve(program).slot(body, target)
            return None if slot is None else (slot, key)
    return None


def named_slot(program: Program, body: Body, audience: n.Audience) -> FoundSlot | None:
    """Return the slot of `[row slot[key]]` or `[row value of slot]`."""
    row = named_row(program, body, audience)
    return row[0] if row else resolve(program).find_slot(body.cell, audience.slot)
