"""Exact decimal numbers and their rounding."""

from __future__ import annotations

import decimal
from decimal import Context, Decimal

from ..base import limits
from ..errors import invalid_value
from .string_format import excerpt
from .value_types import Value

ROUNDINGS = {
    "half_up": decimal.ROUND_HALF_UP,
    "half_even": decimal.ROUND_HALF_EVEN,
    "half_down": decimal.ROUND_HALF_DOWN,
    "up": decimal.ROUND_UP,
    "down": decimal.ROUND_DOWN,
    "ceil": decimal.ROUND_CEILING,
    "floor": decimal.ROUND_FLOOR,
}
_UNLIMITED = Context(prec=decimal.MAX_PREC, Emin=decimal.MIN_EMIN, Emax=decimal.MAX_EMAX)


def rounded(name: str, number: Decimal, places: Value, rounding: Value = None) -> Decimal:
    """Return `number` with exactly `places` decimal places. `name` is the calling builtin."""
    if type(places) is not int or not 0 <= places <= limits.DECIMAL_DIGITS:
        most = limits.DECIMAL_DIGITS
        raise invalid_value(f"{name}: places is an Int from 0 to {most}, got {excerpt(places)}")
    rounding = "half_up" if rounding is None else rounding
    if type(rounding) is not str or rounding not in ROUNDINGS:
        known = ", ".join(ROUNDINGS)
        raise invalid_value(f"{name}: the rounding is one of {known}, got {excerpt(rounding)}")
    result = number.quantize(Decimal((0, (1,), -places)), ROUNDINGS[rounding], _UNLIMITED)
    return result or result.copy_abs()
