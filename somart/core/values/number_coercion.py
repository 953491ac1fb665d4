"""Coercion of builtin arguments and fields to numbers. A value that is not numeric is an error."""

import math
from decimal import Decimal

from ..base.lazy_pattern import lazy_pattern
from ..errors import SomaError, invalid_value
from .numbers import int_to_float, parse_float, parse_integer
from .string_format import excerpt
from .value_types import Value

_EXACT_FLOATS = 2.0**53
_LONGEST_FORMATTED = 40
_FORMATTED = lazy_pattern(
    r"[+-]?(?:[0-9]+,[0-9]+"
    r"|[0-9]{1,3}(?:,[0-9]{3})+(?:\.[0-9]+)?"
    r"|[0-9]{1,3}(?:[. '\xa0\u202f][0-9]{3})+,[0-9]+"
    r"|[0-9]{1,3}(?:'[0-9]{3})+(?:\.[0-9]+)?)"
)


def number_or_none(v: Value) -> Value:
    """Return the number that a value is or spells. Bools are 1 and 0; "nan" and "inf" are words."""
    kind = type(v)
    if kind is int or kind is float or kind is Decimal:
        return v
    if kind is str:
        n = parse_integer(v)
        if n is not None:
            return n
        x = parse_float(v)
        return x if x is not None and math.isfinite(x) else None
    return int(v) if kind is bool else None


def is_formatted_number(s: str) -> bool:
    """Return whether `s` is a number with a decimal comma or digit groups.

    The value of such a number depends on the locale: "1,250" is either 1250 or 1.25.
    """
    return len(s) <= _LONGEST_FORMATTED and _FORMATTED.fullmatch(s) is not None


def not_a_number(where: str, v: Value) -> SomaError:
    """Return the error for a value that had to be a number. `where` names builtin and location."""
    hint = ""
    if type(v) is str and is_formatted_number(v):
        hint = '; for CSV, name the decimal sign: { decimal: "," } or { decimal: "." }'
    return invalid_value(f"{where}: {excerpt(v)} is not a number{hint}")


def read_number(v: Value, where: str) -> Value:
    """Return the number that a value is or spells, or raise SomaError."""
    found = number_or_none(v)
    if found is None:
        raise not_a_number(where, v)
    return found


def as_int(v: Value, where: str = "count") -> int:
    """Return the number truncated toward zero, or raise SomaError."""
    if type(v) is int:
        return v
    if type(v) is float:
        if math.isfinite(v):
            return int(v)
        raise invalid_value(f"{where}: {excerpt(v)} is out of integer range")
    found = string_to_int(v) if type(v) is str else number_or_none(v)
    if found is None:
        raise not_a_number(where, v)
    return int(found)


def as_float(v: Value, where: str) -> float:
    """Return the number as a Float, or raise SomaError."""
    if type(v) is float:
        return v
    found = read_number(v, where)
    if type(found) is Decimal:
        raise invalid_value(f"{where} computes with Floats: convert the Decimal with to_float(x)")
    return int_to_float(found) if isinstance(found, int) else float(found)


def string_to_int(s: str) -> int | None:
    """Return the finite number that `s` spells, truncated toward zero; None if there is none."""
    found: int | float | None = number_or_none(s)
    if isinstance(found, float):
        return int(found) if abs(found) < _EXACT_FLOATS else int(Decimal(s))
    return found
