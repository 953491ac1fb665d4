"""Reads and replaces the scalars in a call, including the name of its caller.

The inputs of `pay({"amount": 3}, "x")` as user `a` are `{(0, "amount"): 3, (1,): "x", CALLER:
"a"}`.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from decimal import Decimal
from typing import Any

from somart.core.model.stored_types import SUBMISSION
from somart.core.values import Variant

from ..model.trace_step import TraceEvent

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
    """Yield each scalar in `value`, which is at `position`, with its own position."""
    if isinstance(value, dict) and SUBMISSION in value:  # All else in a form follows its value.
        yield from _inputs((*position, "value"), value["value"])
    elif isinstance(value, dict | list):
        children = value.items() if isinstance(value, dict) else enumerate(value)
        for name_or_index, inner in children:
            yield from _inputs((*position, name_or_index), inner)
    elif is_input(value):
        yield position, value


def is_input(value: object) -> bool:
    """Return whether `inputs_of` lists values of this type."""
    if isinstance(value, Variant):
        return not (value.items or value.fields)
    return type(value) in (str, bool) or type(value) in NUMBERS


def distance(left: Any, right: Any) -> Any:
    """Return `right - left`, or None unless both are numbers of a size that clients send."""
    # NaN fails this test too.
    if not all(type(operand) in NUMBERS and abs(operand) < 10**15 for operand in (left, right)):
        return None
    return float(right) - float(left) if float in (type(left), type(right)) else right - left


def with_inputs(call: TraceEvent, values: Mapping[Position, Any]) -> TraceEvent:
    """Return `call` with other values at some positions. It may not be valid."""
    args = list(call.args)
    for position, value in values.items():
        if position != CALLER:
            args = _replaced(args, position, value)
    return replace(call, args=tuple(args), user=values.get(CALLER) or call.user)


def _replaced(whole: Any, position: Position, value: object) -> Any:
    """Return a copy of `whole` with `value` at `position`."""
    if not position:
        return value
    changed = whole.copy()
    changed[position[0]] = _replaced(whole[position[0]], position[1:], value)
    return changed
