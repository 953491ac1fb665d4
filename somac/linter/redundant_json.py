"""Lint rules for needless `to_json` and `from_json` around slots, which store any value."""

from __future__ import annotations

from collections.abc import Iterator

from ..frontend import nodes as n
from ..frontend.slot_operations import OPERATIONS
from .findings import WARNING, Lint, LintContext

KEEPS = [name for name, one in OPERATIONS.items() if one.name in ("set", "append")]


def redundant_to_json(place: LintContext) -> Iterator[Lint]:
    """Report `slot.set(k, to_json(v))`, also piped. Slots store lists, maps and records as is."""
    for node in place.nodes:
        slot = place.slot_call(node, *KEEPS)
        if slot is None or not isinstance(node, n.Method) or not node.args:
            continue
        if place.converted(node.args[-1], "to_json") is not None:
            yield Lint(
                "redundant_to_json",
                WARNING,
                node.args[-1].span.line,
                f"redundant to_json(): slot '{slot}' can store values of any type",
                f"pass the value itself to {slot}.{node.name}()",
            )


def redundant_from_json(place: LintContext) -> Iterator[Lint]:
    """Report `from_json(slot.get(k))`, also piped or with a default."""
    for node in place.nodes:
        value = place.converted(node, "from_json")
        if isinstance(value, n.Binary) and value.op == "??":
            value = value.left
        slot = place.slot_call(value, "get") if value is not None else None
        if slot is not None:
            yield Lint(
                "redundant_from_json",
                WARNING,
                node.span.line,
                f"redundant from_json(): {slot}.get() returns the stored value",
                f"use {slot}.get() directly",
            )
