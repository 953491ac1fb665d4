"""The slow paths of the arithmetic in `somart.ops`: mixed types, Floats and errors."""

import math
from decimal import Decimal

from ..errors import SomaError, type_error
from .debug_format import debug
from .decimals import calculate, is_exact_pair, mixed_with_float
from .markup import is_markup, sum_of
from .numbers import I64_MAX, I64_MIN, int_to_float
from .string_format import text
from .value_types import Value, operand_type_name

_PLURALS: dict[type, str] = {str: "strings", list: "lists", bool: "bools"}


def invalid_operands(verb: str, op: str, a: Value, b: Value) -> SomaError:
    """Return the error for an operator that does not support its operands."""
    ka, kb = type(a), type(b)
    if {ka, kb} == {Decimal, float}:
        return mixed_with_float()
    if ka is float:
        return type_error(f"expected Float, got {debug(b)}")
    if kb is float:
        return type_error(f"expected Float, got {debug(a)}")
    if ka is kb and ka in _PLURALS:
        return type_error(f"invalid op for {_PLURALS[ka]}")
    left, right = operand_type_name(a), operand_type_name(b)
    return type_error(f"cannot {verb} {left} and {right}: {text(a)} {op} {text(b)}")


def float_pair(verb: str, op: str, a: Value, b: Value) -> tuple[float, float]:
    """Return both operands as Floats. Raises SomaError unless one is a Float and the other a
    number.
    """
    ka, kb = type(a), type(b)
    if ka is float:
        if kb is float:
            return a, b
        if kb is int:
            return a, int_to_float(b)
    elif kb is float and ka is int:
        return int_to_float(a), b
    raise invalid_operands(verb, op, a, b)


def add_slow(a: Value, b: Value) -> Value:
    if type(a) is type(b) and type(a) in (list, bytes):
        return a + b
    if (is_markup(a) or is_markup(b)) and (both := sum_of(a, b)) is not None:
        return both
    if is_exact_pair(a, b):
        return calculate("+", a, b)
    x, y = float_pair("add", "+", a, b)
    return x + y


def subtract_slow(a: Value, b: Value) -> Value:
    if is_exact_pair(a, b):
        return calculate("-", a, b)
    x, y = float_pair("subtract", "-", a, b)
    return x - y


def multiply_slow(a: Value, b: Value) -> Value:
    if is_exact_pair(a, b):
        return calculate("*", a, b)
    x, y = float_pair("multiply", "*", a, b)
    return x * y


def divide_slow(a: Value, b: Value) -> Value:
    if is_exact_pair(a, b):
        return calculate("/", a, b)
    x, y = float_pair("divide", "/", a, b)
    return divide_floats(x, y)


def modulo_slow(a: Value, b: Value) -> Value:
    if is_exact_pair(a, b):
        return calculate("%", a, b)
    x, y = float_pair("modulo", "%", a, b)
    return modulo_floats(x, y)


def divide_floats(x: float, y: float) -> float:
    """Divide as in IEEE 754: division by zero gives infinity or NaN."""
    if y:
        return x / y
    if x != x or y != y or x == 0:
        return math.nan
    return math.copysign(math.inf, x) * math.copysign(1.0, y)


def modulo_floats(x: float, y: float) -> float:
    """Return the remainder with the sign of `x`, or NaN if `y` is zero or `x` is infinite."""
    if y == 0 or math.isinf(x):
        return math.nan
    return math.fmod(x, y)


def truncated_quotient(a: int, b: int) -> int:
    """Return the quotient of two Ints, rounded toward zero."""
    if a >= 0 and b > 0:
        return a // b
    if b == 0:
        raise type_error("division by zero")
    quotient = abs(a) // abs(b)
    return quotient if (a < 0) == (b < 0) else -quotient


def truncated_remainder(a: int, b: int) -> int:
    """Return the remainder of two Ints, with the sign of the left operand."""
    if a >= 0 and b > 0:
        return a % b
    if b == 0:
        raise type_error("modulo by zero")
    remainder = abs(a) % abs(b)
    return remainder if a >= 0 else -remainder


def divide_ints(a: int, b: int) -> int | float:
    """Divide two Ints, giving an Int if exact and else a Float. BigInt operands truncate."""
    if b == 0:
        raise type_error("division by zero")
    if I64_MIN <= a <= I64_MAX and I64_MIN <= b <= I64_MAX:
        quotient, remainder = divmod(a, b)
        return a / b if remainder else quotient
    return truncated_quotient(a, b)
