"""Numeric builtins for `[native]` handlers, where types are static and integers unbounded."""

import math

from ...errors import type_error
from ...values import number_coercion
from ...values.arithmetic import divide_floats, modulo_floats
from ...values.arithmetic import truncated_quotient as int_div
from ...values.arithmetic import truncated_remainder as int_mod
from ...values.numbers import int_to_float
from ...values.value_types import Value
from ..containers import lists
from ..numbers.numeric import ceil, exp, floor, log, log10, power, round_, sqrt
from ..numbers.randomness import unit

__all__ = [
    "abs_",
    "as_bool",
    "as_float",
    "as_int",
    "ceil",
    "clamp",
    "cos",
    "div",
    "exp",
    "float_div",
    "float_mod",
    "floor",
    "int_div",
    "int_mod",
    "log",
    "log10",
    "max_",
    "min_",
    "mod",
    "nth",
    "pow_",
    "random",
    "range_",
    "round_",
    "sin",
    "sqrt",
]


float_div = divide_floats
float_mod = modulo_floats


def div(a: float, b: float) -> float:
    """Evaluate `a / b`: truncating for Ints, IEEE 754 if either operand is a Float."""
    if type(a) is int and type(b) is int:
        return int_div(a, b)
    return divide_floats(as_float(a), as_float(b))


def mod(a: float, b: float) -> float:
    """Evaluate `a % b`. The result has the sign of the left operand."""
    if type(a) is int and type(b) is int:
        return int_mod(a, b)
    return modulo_floats(as_float(a), as_float(b))


def as_int(v: Value) -> int:
    """Convert a value that is stored in an Int variable. Floats are truncated."""
    return v if type(v) is int else number_coercion.as_int(v, "conversion to Int")


def as_float(v: Value) -> float:
    """Convert a value that is stored in a Float variable."""
    if type(v) is float:
        return v
    return int_to_float(v) if type(v) is int else number_coercion.as_float(v, "conversion to Float")


def as_bool(v: Value) -> bool:
    """Convert a condition, a Bool or an Int, to a Bool. Any Int but 0 is true."""
    return bool(v)


def abs_[N: (int, float)](v: N) -> N:
    return abs(v)


def min_[N: (int, float)](a: N, b: N) -> N:
    return b if b < a else a


def max_[N: (int, float)](a: N, b: N) -> N:
    return b if b > a else a


def clamp[N: (int, float)](v: N, low: N, high: N) -> N:
    return min_(max_(v, low), high)


def pow_(a: float, b: float) -> float:
    """Return the power, always as a Float."""
    return power(as_float(a), as_float(b))


def sin(v: float) -> float:
    x = as_float(v)
    return math.sin(x) if math.isfinite(x) else math.nan


def cos(v: float) -> float:
    x = as_float(v)
    return math.cos(x) if math.isfinite(x) else math.nan


def random(*_: Value) -> float:
    """Return a random Float in [0, 1)."""
    return unit()


def nth[Item](xs: list[Item], i: int) -> Item:
    """Return the item at a zero-based index. Raises SomaError if it is out of range."""
    if 0 <= i < len(xs):
        return xs[i]
    raise type_error(f"nth: index {i} out of range for list of length {len(xs)}")


def range_(a: int, b: int) -> list[int]:
    """Return the Ints from `a` to `b - 1`, for a `range` that is not the subject of a `for`."""
    return lists.range_(as_int(a), as_int(b))
