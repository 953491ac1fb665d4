"""The functions that only the stored definitions of old indexes name. No program can call them.

A node maintains such an index until it is dropped, and a restore rebuilds it.
"""

from collections.abc import Callable

from ..errors import type_error
from ..values.argument_checks import list_argument
from ..values.number_coercion import as_int
from ..values.value_types import Value
from .containers.lists import take
from .numbers.numeric import log
from .times.clock import utc_date


def _substring(text: Value, start: Value, end: Value) -> Value:
    if text is None:
        return None
    if type(text) not in (str, bytes):
        raise type_error("substring expects a String")
    first, last = as_int(start, "substring"), as_int(end, "substring")
    return text[max(first, 0) : last if last >= 0 else None]


def _nth(items: Value, index: Value) -> Value:
    if type(items) is not list or type(index) is not int:
        raise type_error("nth expects a List and an Int")
    return items[index] if 0 <= index < len(items) else None


def _bottom(items: Value, count: Value) -> Value:
    rows, most = list_argument("bottom", items), as_int(count, "bottom")
    if items is None:
        return None
    return rows[max(len(rows) - most, 0) :] if most >= 0 else list(rows)


def _format_date(seconds: Value) -> str:
    return utc_date(as_int(seconds, "format_date"))


OLD_INDEX_FUNCTIONS: dict[str, Callable[..., Value]] = {
    # Stored by 0.8 and earlier.
    "ln": log,
    "top": take,
    # Stored by 0.9 and earlier.
    "substring": _substring,
    "nth": _nth,
    "bottom": _bottom,
    "format_date": _format_date,
}
