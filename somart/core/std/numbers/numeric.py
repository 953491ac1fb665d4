"""Numeric builtins."""

import math
from collections.abc import Callable
from datetime import datetime
from decimal import Decimal
from functools import reduce

from ...base.pacing import walked
from ...errors import invalid_value, type_error
from ...ops import add
from ...values.argument_checks import require_args
from ...values.arithmetic import truncated_quotient
from ...values.dates import parse_date, parse_datetime
from ...values.decimals import is_exact_pair, mixed_with_float, rounded
from ...values.number_coercion import as_float, as_int, read_number
from ...values.numbers import I64_MAX, I64_MIN, int_to_float
from ...values.string_format import excerpt, number_text, text
from ...values.value_types import Value


def abs_(v: Value, *_: Value) -> Value:
    if type(v) is int:
        if v == I64_MIN:
            raise type_error("abs: integer overflow (i64::MIN has no positive equivalent)")
        return abs(v)
    if type(v) is float:
        return abs(v)
    if type(v) is Decimal:
        return v.copy_abs()
    raise type_error("abs expects a number")


def _to_integer(name: str, v: Value, rounding: Callable[[float], float]) -> int:
    if type(v) is not float:
        v = read_number(v, name)
    if type(v) is int:
        return v
    if type(v) is Decimal:
        return int(rounded(name, v, 0, None if name == "round" else name))
    if math.isfinite(v):
        n = int(rounding(v))
        if I64_MIN <= n <= I64_MAX + 1:  # the bound as a double is 2^63
            return n
    raise invalid_value(f"{name}: {number_text(v)} is out of integer range")


def _half_away(x: float) -> float:
    """Round half away from zero. Adding 0.5 would be wrong for 0.49999999999999994."""
    whole = math.trunc(x)
    return whole + math.copysign(1, x) if abs(x - whole) >= 0.5 else whole


def round_(v: Value, *digits: Value) -> int:
    """Round half away from zero to an Int. A digits argument is ignored for a Float."""
    if digits and type(v) is Decimal:
        raise type_error("round returns an Int: write decimal(x, places) to keep decimal places")
    return _to_integer("round", v, _half_away)


def round_places(v: Value, places: Value, *_: Value) -> Value:
    """Round halves away from zero, keeping the type. A Float rounds as it prints."""
    v = v if type(v) is float else read_number(v, "round")
    is_finite = type(v) is not float or math.isfinite(v)
    return type(v)(rounded("round", Decimal(text(v)), places)) if is_finite else v


def sum_(items: Value, *_: Value) -> Value:
    """Add up a List of numbers."""
    if type(items) is not list:
        raise type_error(f"sum expects a List, got {excerpt(items)}")
    return add_up(items)


def add_up(items: list[Value], start: Value = 0, seen: int = 0) -> Value:
    """Add numbers to `start`, which is the sum of the `seen` items before them."""
    for position, item in enumerate(walked(items), seen + 1):
        if type(item) not in (int, float, Decimal):
            raise invalid_value(f"sum: item {position} is not a number: {excerpt(item)}")
    return reduce(add, walked(items), start)


def floor(v: Value, *_: Value) -> int:
    return _to_integer("floor", v, math.floor)


def ceil(v: Value, *_: Value) -> int:
    return _to_integer("ceil", v, math.ceil)


def sqrt(v: Value, *_: Value) -> float:
    x = as_float(v, "sqrt")
    return math.sqrt(x) if x >= 0 else math.nan


def _logarithm(x: float, function: Callable[[float], float]) -> float:
    if x > 0:
        return function(x)
    return -math.inf if x == 0 else math.nan


def log(v: Value, *_: Value) -> float:
    """Return the natural logarithm: -inf at 0, and NaN for negative numbers."""
    return _logarithm(as_float(v, "log"), math.log)


def log10(v: Value, *_: Value) -> float:
    return _logarithm(as_float(v, "log10"), math.log10)


def exp(v: Value, *_: Value) -> float:
    try:
        return math.exp(as_float(v, "exp"))
    except OverflowError:
        return math.inf


def pow_(*args: Value) -> float:
    """Return the power, always as a Float."""
    require_args(args, 2, "pow expects (base, exponent)")
    return power(as_float(args[0], "pow"), as_float(args[1], "pow"))


def power(x: float, y: float) -> float:
    """Return the IEEE 754 power, including the edge cases for which Python raises an error."""
    try:
        return math.pow(x, y)
    except OverflowError:
        odd = y.is_integer() and y % 2 == 1
        return -math.inf if x < 0 and odd else math.inf
    except ValueError:  # negative base with fractional exponent, or zero with negative exponent
        if x != 0:
            return math.nan
        return math.copysign(math.inf, x) if y.is_integer() and y % 2 == 1 else math.inf


def _extreme(name: str, args: tuple[Value, ...]) -> Value:
    a = args[0]
    if len(args) == 1:
        return None if a is None else read_number(a, name)
    b = args[1]
    if type(a) is not int or type(b) is not int:
        if a is None or b is None:  # skipped, as by SQL's LEAST and GREATEST
            other = b if a is None else a
            return other if _are_times(other, other) else _extreme(name, (other,))
        if _are_times(a, b):
            return (min if name == "min" else max)(a, b, key=datetime.fromisoformat)
        a, b = _same_type(name, a, b)
        if a != a or b != b:
            return b if a != a else a
    return b if (b < a) == (name == "min") and a != b else a


def _are_times(a: Value, b: Value) -> bool:
    """Return whether two values are both Dates or both DateTimes."""
    if type(a) is not str or type(b) is not str:
        return False
    return any(parse(a) == a and parse(b) == b for parse in (parse_date, parse_datetime))


def min_(*args: Value) -> Value:
    """Return the smaller of two numbers or times. `()` and NaN lose; a third is ignored."""
    return _extreme("min", args)


def max_(*args: Value) -> Value:
    return _extreme("max", args)


def min_item(items: Value) -> Value:
    """Evaluate `min(items)`, which is `()` for an empty List."""
    return _extreme_item("min", items)


def max_item(items: Value) -> Value:
    return _extreme_item("max", items)


def _extreme_item(name: str, items: Value) -> Value:
    if type(items) is not list:
        raise type_error(f"{name} expects a List or two values, got {excerpt(items)}")
    extreme = None
    for item in walked(items):
        extreme = _extreme(name, (extreme, item))
    return extreme


def clamp(*args: Value) -> Value:
    require_args(args, 3, "clamp expects (value, min, max)")
    return _clamped(*_same_type("clamp", *args[:3]))


def _same_type(name: str, *values: Value) -> list[int | float]:
    """Read numbers, all as Floats if one of them is a Float."""
    numbers = [read_number(v, name) for v in values]
    if float not in map(type, numbers):
        return numbers
    if Decimal in map(type, numbers):
        raise mixed_with_float()
    return [int_to_float(x) if isinstance(x, int) else x for x in numbers]


def _clamped(v: float, low: float, high: float) -> float:
    if low > high or low != low or high != high:
        least, most = _bound(low), _bound(high)
        raise type_error(f"clamp: min ({least}) must be <= max ({most})")
    if v < low:
        return low
    return high if v > high else v


def _bound(v: float) -> str:
    return number_text(v) if type(v) is float else text(v)


def idiv(*args: Value) -> int:
    """Return the integer quotient, rounded toward zero."""
    require_args(args, 2, "idiv(a, b) requires 2 args")
    if is_exact_pair(*args[:2]):
        (a, scale_a), (b, scale_b) = args[0].as_integer_ratio(), args[1].as_integer_ratio()
        return truncated_quotient(a * scale_b, b * scale_a)
    return truncated_quotient(as_int(args[0], "idiv"), as_int(args[1], "idiv"))
