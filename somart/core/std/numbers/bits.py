"""Bit operations and number theory.

Functions that take a bit position work on 64-bit integers, with the position modulo 64.
"""

import math

from ...errors import invalid_value, type_error
from ...values.number_coercion import as_int
from ...values.numbers import is_big, wrap
from ...values.string_format import excerpt
from ...values.value_types import Value

_MASK = 2**64 - 1


def band(a: Value, b: Value, *_: Value) -> int:
    return as_int(a, "band") & as_int(b, "band")


def bor(a: Value, b: Value, *_: Value) -> int:
    return as_int(a, "bor") | as_int(b, "bor")


def bxor(a: Value, b: Value, *_: Value) -> int:
    return as_int(a, "bxor") ^ as_int(b, "bxor")


def bnot(a: Value, *_: Value) -> int:
    return ~as_int(a, "bnot")


def _word_and_position(name: str, a: Value, n: Value) -> tuple[int, int]:
    word = as_int(a, name)
    if is_big(word):
        raise invalid_value(f"{name}: {excerpt(word)} does not fit in 64 bits")
    return word, as_int(n, name) & 63


def shl(a: Value, n: Value, *_: Value) -> int:
    """Shift left within 64 bits."""
    word, position = _word_and_position("shl", a, n)
    return wrap(word << position)


def shr(a: Value, n: Value, *_: Value) -> int:
    """Shift right, keeping the sign."""
    word, position = _word_and_position("shr", a, n)
    return word >> position


def bit_test(a: Value, n: Value, *_: Value) -> int:
    word, position = _word_and_position("bit_test", a, n)
    return word >> position & 1


def bit_set(a: Value, n: Value, *_: Value) -> int:
    word, position = _word_and_position("bit_set", a, n)
    return wrap(word | 1 << position)


def bit_clr(a: Value, n: Value, *_: Value) -> int:
    word, position = _word_and_position("bit_clr", a, n)
    return wrap(word & ~(1 << position))


def bit_next(a: Value, n: Value, *_: Value) -> int:
    """Return the position of the lowest set bit from `n` on, or -1."""
    word, start = _word_and_position("bit_next", a, n)
    rest = (word & _MASK) >> start
    return start + (rest & -rest).bit_length() - 1 if rest else -1


def bit_len(a: Value, *_: Value) -> int:
    """Return the number of bits in the absolute value."""
    return as_int(a, "bit_len").bit_length()


def gcd(a: Value, b: Value, *_: Value) -> int:
    return math.gcd(as_int(a, "gcd"), as_int(b, "gcd"))


def sqrt_int(n: Value, *_: Value) -> int:
    """Return the truncated square root."""
    value = as_int(n, "sqrt_int")
    if value < 0:
        raise type_error("sqrt_int: negative argument")
    return math.isqrt(value)


def pow_mod(b: Value, e: Value, m: Value, *_: Value) -> int:
    """Return b^e mod m. A negative exponent is a power of the modular inverse."""
    return modular_power(as_int(b, "pow_mod"), as_int(e, "pow_mod"), as_int(m, "pow_mod"))


def modular_power(base: int, exponent: int, modulus: int) -> int:
    if modulus == 0:
        raise type_error("pow_mod: modulus is zero")
    try:
        return pow(base, exponent, abs(modulus))
    except ValueError:
        problem = f"{excerpt(base)} has no inverse modulo {excerpt(modulus)}"
        raise invalid_value(f"pow_mod: {problem}") from None
