"""Values that cross the border between a Soma program and Python around it, as copies.

A cell never changes a value that somebody else may hold, and Python code does. So neither side gets
to see a list or a dict of the other: what is stored changes in transactions only.
"""

from __future__ import annotations

from ..errors import type_error
from .markup import is_markup, plain
from .value_types import Lambda, Value, Variant

_FINAL = frozenset({str, bytes, int, float, bool, type(None), Lambda})
"""Kinds whose values nobody can change."""


def from_python(given: object) -> Value:
    """The value of Soma that an object of Python stands for. Raises SomaError for one that stands
    for none: a guess would come back as something else than was stored."""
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
    if isinstance(given, int | float):
        return int(given) if isinstance(given, int) else float(given)
    raise type_error(
        f"{kind.__name__} is no value of Soma: pass None, a bool, int, float, str or bytes, "
        "or a list or dict of these"
    )


def to_python(value: Value) -> Value:
    """A copy of a value, for code that may change it; markup as its text."""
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
    raise type_error(f"the keys of a Map are Strings, got {type(key).__name__}")


def _variant(value: Variant) -> Variant:
    items = None if value.items is None else tuple(from_python(item) for item in value.items)
    fields = None if value.fields is None else {k: from_python(v) for k, v in value.fields.items()}
    return Variant(value.type_name, value.name, items, fields)
