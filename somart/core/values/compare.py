"""Equality and ordering of values. Lists and Maps compare structurally."""

from collections.abc import Iterator
from decimal import Decimal

from ..base.pacing import Pace
from ..errors import SomaError, UnreadFile, type_error
from .debug_format import debug
from .decimals import is_exact_pair, mixed_with_float
from .markup import is_markup, plain
from .string_order import sortable
from .value_types import (
    Value,
    Variant,
    equals_strictly,
    is_content,
    is_same_content,
    operand_type_name,
)


def equal(a: Value, b: Value, paced: Pace = iter) -> bool:
    """Evaluate `==` without type errors: values of different types are unequal.

    The exceptions are Int with Float or Decimal, and markup with the String of its HTML.
    """
    ka, kb = type(a), type(b)
    if ka is not kb:
        if a is None or b is None:
            return False
        if ka is bytes or kb is bytes:
            return is_same_content(a, b)
        if (_is_number(ka) and _is_number(kb)) or is_exact_pair(a, b):
            return bool(a == b)  # exact between int and float
        return _is_markup_and_string(a, b) and bool(plain(a) == plain(b))
    if ka is list:
        return _equal_lists(a, b, paced)
    if ka is dict:
        return _equal_maps(a, b, paced)
    if ka is Variant:
        return equals_strictly(a, b, paced)
    return bool(a == b)


# Loops instead of all(map(…)), so that nesting uses Python frames, which are limited, and no C
# stack.
def _equal_lists(a: list[Value], b: list[Value], paced: Pace) -> bool:
    if len(a) != len(b):
        return False
    for x, y in zip(paced(a), b, strict=True):  # noqa: SIM110
        if not equal(x, y, paced):
            return False
    return True


def _equal_maps(a: dict[str, Value], b: dict[str, Value], paced: Pace) -> bool:
    if len(a) != len(b):
        return False
    for key, x in paced(a.items()):  # noqa: SIM110
        if key not in b or not equal(x, b[key], paced):
            return False
    return True


def _is_number(kind: type) -> bool:
    return kind is int or kind is float


def order(a: Value, b: Value) -> int | None:
    """Return -1, 0 or 1, or None if every ordering comparison is false (Unit, NaN).

    Raises SomaError for types that cannot be ordered.
    """
    ka, kb = type(a), type(b)
    if ka is kb is str:
        a, b = sortable(a), sortable(b)
    if (_is_number(ka) and _is_number(kb)) or (ka is kb and ka in (str, bytes)):
        return None if a != a or b != b else (a > b) - (a < b)
    if is_exact_pair(a, b):
        return int(a > b) - int(a < b)
    if a is None or b is None:
        return None
    if ka is bool and kb is bool:
        raise type_error("cannot order booleans")
    if ka is Variant and kb is Variant:
        raise type_error("cannot order variants")
    raise incomparable(a, b)


def deciding_pair(
    differing: Iterator[tuple[Value, Value]], a: list[Value], b: list[Value]
) -> tuple[Value, Value]:
    """Return two values that are ordered like the tuples `a` and `b`, given their unequal pairs.

    A `()` comes first, as in a sort, so that a cursor with one continues where its page ended.
    """
    x, y = next(differing, (len(a), len(b)))
    return (0, 1) if x is None else (1, 0) if y is None else (x, y)


def incomparable(a: Value, b: Value) -> SomaError:
    """Return the error for comparing values of incompatible types."""
    ka, kb = type(a), type(b)
    if is_content(a) and is_content(b):
        return UnreadFile()
    if {ka, kb} == {Decimal, float}:
        return mixed_with_float()
    if ka is float and kb is not int:
        return type_error(f"expected Float, got {debug(b)}")
    if kb is float and ka is not int:
        return type_error(f"expected Float, got {debug(a)}")
    return type_error(f"cannot compare {operand_type_name(a)} and {operand_type_name(b)}")


def comparable(a: Value, b: Value) -> bool:
    """Return whether `==` is allowed between two values."""
    ka, kb = type(a), type(b)
    if ka is kb:
        return ka in (int, str, float, bool, list, dict, Variant, type(None), bytes, Decimal)
    if (_is_number(ka) and _is_number(kb)) or a is None or b is None:
        return True
    return is_exact_pair(a, b) or _is_markup_and_string(a, b) or (is_content(a) and is_content(b))


def _is_markup_and_string(a: Value, b: Value) -> bool:
    """Return whether one value is markup and the other a String."""
    return (type(a) is str and is_markup(b)) or (type(b) is str and is_markup(a))
