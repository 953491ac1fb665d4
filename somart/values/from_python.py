"""Copying of values between a Soma program and the Python code around it.

Cells never mutate a shared value, but Python code may. So neither side sees the other's lists or
dicts, which ensures that stored data changes only in transactions.
"""

from __future__ import annotations

from datetime import date, datetime
from decimal import Decimal
from enum import Enum
from uuid import UUID

from ..errors import type_error
from .dates import datetime_text
from .decimals import checked
from .markup import is_markup, plain
from .value_types import Lambda, Value, Variant

_FINAL = frozenset({str, bytes, int, float, bool, type(None), Lambda})
"""Immutable types, which need no copy."""


def from_python(given: object) -> Value:
    """Convert a Python object to a Soma value.

    Raises SomaError if it has no equivalent, since a guessed conversion would not round-trip.
    """
    kind = type(given)
    if kind in _FINAL:
        return given
    if isinstance(given, dict):
        return {_key(key): from_python(item) for key, item in given.items()}
    if isinstance(given, list | tuple):
        return [from_python(item) for item in given]
    if isinstance(given, Variant):
        return _variant(given)
    if isinstance(given, str):  # such as a member of a StrEnum
        return str.__str__(given)
    if isinstance(given, bytes | bytearray | memoryview):
        return bytes(given)
    if isinstance(given, Decimal):
        return checked(Decimal(given))
    if isinstance(given, int | float):
        return int(given) if isinstance(given, int) else float(given)
    return from_python(given.value) if isinstance(given, Enum) else _formatted(given)


def _formatted(given: object) -> str:
    """Return the String that represents a UUID, a Date or a DateTime."""
    if isinstance(given, datetime):
        if given.utcoffset() is None:
            raise type_error("a datetime without a time zone is not a Soma value: set its tzinfo")
        try:
            return datetime_text(given)
        except OverflowError:
            raise type_error(f"{given} is outside the years 1 to 9999 in UTC") from None
    if isinstance(given, UUID | date):
        return str(given)
    raise type_error(
        f"{type(given).__name__} is not a Soma value: pass None, a bool, int, float, str or bytes, "
        "or a list or dict of these"
    )


def to_python(value: Value) -> Value:
    """Return a copy of a value that Python code may mutate. Markup becomes its HTML string."""
    kind = type(value)
    if kind is dict:
        return {
            key: item if type(item) in _FINAL else to_python(item) for key, item in value.items()
        }
    if kind is list:
        return [item if type(item) in _FINAL else to_python(item) for item in value]
    if kind is Variant:
        return plain(value) if is_markup(value) else _variant(value)
    return value


def _key(key: object) -> str:
    if isinstance(key, str):
        return str.__str__(key)
    raise type_error(f"Map keys must be Strings, got {type(key).__name__}")


def _variant(value: Variant) -> Variant:
    items = None if value.items is None else tuple(from_python(item) for item in value.items)
    fields = None if value.fields is None else {k: from_python(v) for k, v in value.fields.items()}
    return Variant(value.type_name, value.name, items, fields)
