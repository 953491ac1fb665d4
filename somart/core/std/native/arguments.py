"""Conversion of a `[native]` handler's arguments to the declared parameter types."""

from ...errors import type_error
from ...values.debug_format import debug
from ...values.string_format import text
from ...values.value_types import Value
from .numeric import as_float, as_int


def as_list(v: Value) -> list[Value]:
    """Return a List unchanged. Raises SomaError for other types."""
    if type(v) is not list:
        raise type_error(f"expected List, got {debug(v)}")
    return v


def as_ints(v: Value) -> list[int]:
    """Convert to `List<Int>`. Items of other types are converted as for an Int variable."""
    items = as_list(v)
    if all(type(item) is int for item in items):
        return items
    return [as_int(item) for item in items]


def as_floats(v: Value) -> list[float]:
    """Convert to `List<Float>`. Items of other types are converted as for a Float variable."""
    items = as_list(v)
    if all(type(item) is float for item in items):
        return items
    return [as_float(item) for item in items]


def as_text(v: Value) -> str:
    """Return a String unchanged, and the string form of any other value."""
    return v if type(v) is str else text(v)
