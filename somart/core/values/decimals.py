"""The Decimal type: exact decimal numbers, represented by Python's `decimal.Decimal`.

A Decimal is finite, keeps its trailing zeros and has no positive exponent or negative zero. No
operation depends on the thread's decimal context, which Python handlers may change. Like Bytes, it
is stored as a variant of a type that no program can declare.
"""

import decimal
from decimal import Context, Decimal

from ..base import limits
from ..base.lazy_pattern import lazy_pattern
from ..errors import SomaError, invalid_value, type_error
from .string_format import excerpt
from .value_types import Value

TYPE = "application/decimal"
NAME = "decimal"

QUOTIENT_DIGITS = 28
"""The significant digits of a quotient, in addition to those of its integer part."""

PATTERN = r"[+-]?(?:[0-9]+(?:\.[0-9]*)?|\.[0-9]+)(?:[eE][+-]?[0-9]{1,3})?"
_NUMBER = lazy_pattern(PATTERN)

ROUNDINGS = {
    "half_up": decimal.ROUND_HALF_UP,
    "half_even": decimal.ROUND_HALF_EVEN,
    "half_down": decimal.ROUND_HALF_DOWN,
    "up": decimal.ROUND_UP,
    "down": decimal.ROUND_DOWN,
    "ceil": decimal.ROUND_CEILING,
    "floor": decimal.ROUND_FLOOR,
}
_EXACT = Context(
    decimal.MAX_PREC, decimal.ROUND_HALF_EVEN, decimal.MIN_EMIN, decimal.MAX_EMAX, traps=[]
)
_OPERATORS = {"+": _EXACT.add, "-": _EXACT.subtract, "*": _EXACT.multiply, "%": _EXACT.remainder}


def checked(number: Decimal) -> Decimal:
    """Return a number in the form that all Decimals have. Raises SomaError if it has none."""
    exponent, most = number.as_tuple().exponent, limits.DECIMAL_DIGITS
    if not isinstance(exponent, int):
        raise invalid_value(f"a Decimal must be finite, got {number}")
    if number.adjusted() >= most:
        raise invalid_value(f"a Decimal has at most {most:,} digits before its point")
    if exponent < -most:
        raise invalid_value(f"a Decimal has at most {most:,} places: round with decimal(x, places)")
    if exponent > 0:
        number = _EXACT.quantize(number, 1)
    return number or number.copy_abs()


def parse_decimal(digits: str) -> Decimal | None:
    """Return the Decimal that a String spells, or None if it is invalid or too long."""
    if len(digits) > 2 * limits.DECIMAL_DIGITS + 2 or _NUMBER.fullmatch(digits) is None:
        return None
    try:
        return checked(Decimal(digits))
    except SomaError:
        return None


def is_exact_pair(a: Value, b: Value) -> bool:
    """Return whether one value is a Decimal, and the other a Decimal or an Int."""
    if type(a) is Decimal:
        return type(b) is Decimal or type(b) is int
    return type(b) is Decimal and type(a) is int


def mixed_with_float() -> SomaError:
    """Return the error for an operation on a Decimal and a Float."""
    return type_error("cannot mix Decimal and Float: convert one with decimal(x) or to_float(x)")


def calculate(op: str, a: Decimal | int, b: Decimal | int) -> Decimal:
    """Apply `+`, `-`, `*`, `/` or `%`. Only `/` rounds, half to even."""
    if not b and op in "/%":
        raise type_error("division by zero" if op == "/" else "modulo by zero")
    if op != "/":
        return checked(_OPERATORS[op](a, b))
    context = _EXACT.copy()
    context.prec = QUOTIENT_DIGITS + max(0, Decimal(a).adjusted() - Decimal(b).adjusted() + 1)
    return checked(context.divide(a, b))


def rounded(name: str, number: Decimal, places: Value, rounding: Value = None) -> Decimal:
    """Return `number` with exactly `places` decimal places. `name` is the calling builtin."""
    if type(places) is not int or not 0 <= places <= limits.DECIMAL_DIGITS:
        most = limits.DECIMAL_DIGITS
        raise invalid_value(f"{name}: places is an Int from 0 to {most:,}, got {excerpt(places)}")
    rounding = "half_up" if rounding is None else rounding
    if type(rounding) is not str or rounding not in ROUNDINGS:
        known = ", ".join(ROUNDINGS)
        message = f"{name}: the rounding is one of {known}, got {excerpt(rounding)}"
        raise invalid_value(message, rounding)
    result = number.quantize(Decimal((0, (1,), -places)), ROUNDINGS[rounding], _EXACT)
    return result or result.copy_abs()
