"""Numbers: the 64-bit boundary, conversion from Int to Float, and the syntax of numbers."""

import math
import re

from ..base.lazy_pattern import lazy_pattern

I64_MIN = -(2**63)
I64_MAX = 2**63 - 1

MAX_DIGITS = 4_000
"""Maximum digits of an integer parsed from a String, since the conversion takes quadratic time."""
TOO_MANY_DIGITS = f"a number has more than {MAX_DIGITS:,} digits"

# Possessive quantifiers: backtracking over a long run of digits would take quadratic time.
_INT = lazy_pattern(r"[+-]?[0-9]++", re.ASCII)
_FLOAT = lazy_pattern(
    r"[+-]?(?:(?:[0-9]++\.?[0-9]*+|\.[0-9]++)(?:e[+-]?[0-9]++)?|inf|infinity|nan)",
    re.ASCII | re.IGNORECASE,
)


def is_big(n: int) -> bool:
    """Return whether an Int is outside the signed 64-bit range, which makes it a BigInt."""
    return not I64_MIN <= n <= I64_MAX


def int_to_float(n: int) -> float:
    """Convert an Int to a Float, rounding to nearest within 64 bits and toward zero beyond."""
    if I64_MIN <= n <= I64_MAX:
        return float(n)
    excess = abs(n).bit_length() - 53
    if excess > 971:  # past the largest double
        return math.inf if n > 0 else -math.inf
    magnitude = float((abs(n) >> excess) << excess)
    return magnitude if n > 0 else -magnitude


def wrap(n: int) -> int:
    """Return the signed 64-bit integer with the same low 64 bits as `n`."""
    return ((n + 2**63) & (2**64 - 1)) - 2**63


def parse_integer(s: str) -> int | None:
    """Return the Int that `s` spells with an optional sign and up to MAX_DIGITS ASCII digits."""
    if _INT.fullmatch(s) is None or has_too_many_digits(s):
        return None
    return int(s)


def has_too_many_digits(s: str) -> bool:
    """Return whether `s` is an integer with more than MAX_DIGITS digits."""
    return len(s.lstrip("+-")) > MAX_DIGITS and _INT.fullmatch(s) is not None


def parse_int(s: str) -> int | None:
    """Return the Int that `s` spells, if it fits in 64 bits."""
    n = parse_integer(s)
    return None if n is None or is_big(n) else n


def parse_float(s: str) -> float | None:
    """Return the Float that `s` spells: a decimal, or `inf`, `infinity` or `nan` in any case."""
    return float(s) if _FLOAT.fullmatch(s) is not None else None
