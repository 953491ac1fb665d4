"""The key under which a slot stores a value."""

from __future__ import annotations

from ..errors import invalid_value
from .json_codec import InvalidJSON, parse_json
from .string_format import excerpt, text
from .value_types import Value

ESCAPE, AFTER_ESCAPED = "_^\U0010ffff", "_`"
"""Stores hide the keys that begin with `__`. This prefix sorts directly before them, so adding it
to the keys from itself up to `AFTER_ESCAPED` makes them visible and keeps the order of all keys.
"""


def escaped(key: str) -> str:
    """Return the form in which a store lists and counts a key."""
    return ESCAPE + key if ESCAPE <= key < AFTER_ESCAPED else key


def unescaped(stored: str) -> str:
    """Return the key for a result of `escaped`."""
    return stored.removeprefix(ESCAPE)


def key_for_write(key: Value, value: Value) -> str:
    """Return the text of a key. Raises SomaError for `()`: it is what a missing field yields, so
    all rows without an id would overwrite each other under the key "null"."""
    if key is not None:
        return text(key)
    reason = "the field that holds the key may be missing"
    if type(value) is str and value.lstrip().startswith("{"):
        try:
            parse_json(value)
        except InvalidJSON as error:
            reason = f"it is not valid JSON ({error})"
    raise invalid_value(f"cannot store {excerpt(value)} under the key (): {reason}")
