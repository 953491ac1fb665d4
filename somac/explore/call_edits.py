"""Reads and replaces the scalars in a call, including the name of its caller."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from decimal import Decimal
from typing import Any

from somart.core.values import Variant

from .trace_step import TraceEvent

NUMBERS = (int, float, Decimal)
Position = tuple[Any, ...]
"""The index of an argument, and the fields and indexes that lead to a value in it."""
CALLER: Position = ("caller",)


def inputs_of(call: TraceEvent) -> dict[Position, Any]:
    """Return the scalars and the variants without fields that a client chooses in a call."""
    if not call.handler:
        return {}
    return dict(_inputs((), list(call.args))) | ({CALLER: call.user} if call.user else {})


def _inputs(position: Position, value: object) -> Iterator[tuple[Position, object]]:
    if isinstance(value, dict | list):
        for at, inner in value.items() if isinstance(value, dict) else enumerate(value):
            yield from _inputs((*position, at), inner)
    elif is_input(value):
        yield position, value


def is_input(value: object) -> bool:
    """Return whether `inputs_of` lists values of this kind."""
    if isinstance(value, Variant):
        return not (value.items or value.fields)
    return type(value) in (str, bool) or type(value) in NUMBERS


def distance(left: Any, right: Any) -> Any:
    """Return `right - left`, or None unless both are numbers of a size that clients send."""
    if not all(type(x) in NUMBERS and abs(x) < 10**15 for x in (left, right)):  # NaN fails too.
        return None
    return float(right) - float(left) if float in (type(left), type(right)) else right - left


def with_inputs(call: TraceEvent, values: Mapping[Position, Any]) -> TraceEvent:
    """Return `call` with other values at some positions. It may not be valid."""
    args = list(call.args)
    for position, value in values.items():
        args = args if position == CALLER else _replaced(args, position, value)
    return replace(call, args=tuple(args), user=values.get(CALLER) or call.user)


def _replaced(whole: Any, position: Position, value: object) -> Any:
    if not position:
        return value
    changed = whole.copy()
    changed[position[0]] = _replaced(whole[position[0]], position[1:], value)
    return changed
