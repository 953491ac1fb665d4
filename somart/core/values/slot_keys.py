"""The key under which a slot stores a value, or a state machine the state of an entity."""

from collections.abc import Callable

from ..errors import invalid_value
from .json_codec import InvalidJSON, parse_json
from .string_format import excerpt, text
from .string_order import from_sortable
from .value_types import Value

ESCAPE, AFTER_ESCAPED = "_^\U0010ffff", "_`"
"""Stores hide the keys that begin with `__`. This prefix sorts directly before them, so adding it
to the keys from itself up to `AFTER_ESCAPED` makes them visible and keeps the order of all keys.
"""


def escaped(key: str) -> str:
    """Return the form in which a store lists and counts a key."""
    return ESCAPE + key if ESCAPE <= key < AFTER_ESCAPED else key


def plain_key(key: Value) -> str:
    """Return a String or an Int as it is stored, or "" if that takes more than its text."""
    if key.__class__ is str:
        return "" if ESCAPE <= key < AFTER_ESCAPED else key
    return text(key) if key.__class__ is int else ""


def unescaped(stored: str) -> str:
    """Return the key for a result of `escaped`, or for a stored DateTime."""
    return from_sortable(stored.removeprefix(ESCAPE))


def locate(key: str, row_at: Callable[[str], object]) -> str:
    """Return where the row of a key that begins with `__` is, or would be.

    Soma 0.8 or older may have stored it unescaped, and thereby hidden.
    """
    return key if row_at(escaped(key)) is None and row_at(key) is not None else escaped(key)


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
