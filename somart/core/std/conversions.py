"""Builtins for printing, type conversion and type inspection."""

import math
import re
import sys
from decimal import Decimal

from ..base.pacing import walked
from ..errors import invalid_value, type_error
from ..ops import text
from ..txn.transaction import CURRENT
from ..validation.codecs import current_codecs
from ..values.decimals import checked, parse_decimal, rounded
from ..values.json_codec import from_json as _from_json
from ..values.json_codec import to_json as _to_json
from ..values.number_coercion import as_int, string_to_int
from ..values.numbers import (
    MAX_DIGITS,
    TOO_MANY_DIGITS,
    has_too_many_digits,
    int_to_float,
    parse_float,
)
from ..values.string_format import excerpt
from ..values.value_types import Value, type_name

_DIGITS_OF_ANY_BASE = re.compile(r"[+-]?[0-9A-Za-z]+")


def print_(*values: Value) -> Value:
    """Print the values to standard output, separated by spaces, and return `()`."""
    transaction = CURRENT.get(None)
    if transaction is None or transaction.printed >= 0:
        stdout = sys.stdout
        if transaction is not None and (log := getattr(transaction.app, "output_log", None)):
            stdout = log.output(stdout)
        write = getattr(stdout, "write_paced", stdout.write)  # a node masks and escapes
        write(" ".join([text(v) for v in values]) + "\n")
    if transaction is not None:
        transaction.printed += 1  # only now, since a poll on the way may restart the handler
    return None


def to_string(v: Value, *_: Value) -> str:
    return text(v)


def to_int(v: Value, *_: Value) -> Value:
    """Convert a number, a numeric String or a Bool to an Int. Return `()` for anything else."""
    kind = type(v)
    if kind is int:
        return v
    if kind is str:
        if has_too_many_digits(v):
            raise invalid_value(f"to_int: {TOO_MANY_DIGITS}")
        return string_to_int(v)
    return as_int(v, "to_int") if kind in (float, bool, Decimal) else None


def to_int_in_base(digits: Value, base: Value) -> int | None:
    """Read digits such as "ff" in a base. Return `()` for any other String."""
    if type(digits) is not str:
        raise type_error(f"to_int(text, base) takes a String, got {excerpt(digits)}")
    if type(base) is not int or not 2 <= base <= 36:
        raise invalid_value(f"to_int: the base is an Int from 2 to 36, got {excerpt(base)}")
    if not _DIGITS_OF_ANY_BASE.fullmatch(digits):  # Python would also read spaces and `_`
        return None
    if len(digits) * math.log10(base) > MAX_DIGITS:
        raise invalid_value(f"to_int: {TOO_MANY_DIGITS}")
    try:
        return int(digits, base)
    except ValueError:
        return None


def to_float(v: Value, *_: Value) -> Value:
    """Convert a number or a numeric String to a Float. Anything else, even a Bool, gives `()`."""
    kind = type(v)
    if kind is float:
        return v
    if kind is int:
        return int_to_float(v)
    if kind is Decimal:
        v, kind = text(v), str
    x = parse_float(v) if kind is str else None
    if x is not None and math.isinf(x) and v[-1] not in "fFyY":  # not "inf" or "infinity"
        raise invalid_value(f"to_float: {excerpt(v)} is out of Float range")
    return x


def decimal(v: Value, places: Value = None, rounding: Value = None, *_: Value) -> Value:
    """Convert a number or a numeric String to a Decimal, and round it if `places` is given."""
    if type(v) is int or type(v) is Decimal:
        number: Decimal | None = checked(Decimal(v))
    else:
        number = parse_decimal(text(v)) if type(v) in (str, float) else None
    if number is None:
        raise invalid_value(f"decimal: {excerpt(v)} is not a decimal number")
    if places is None and rounding is None:
        return number
    return rounded("decimal", number, places, rounding)


def to_json(v: Value, *_: Value) -> str:
    return _to_json(current_codecs().to_wire(v), walked)


def from_json(v: Value, *_: Value) -> Value:
    return _from_json(v, may_pause=True)


def type_of(v: Value, *_: Value) -> str:
    return type_name(v)
