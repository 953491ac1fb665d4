"""Map builtins. None of them modifies its arguments, but the functions that they share do."""

from collections.abc import Sequence

from ...base.pacing import walked
from ...errors import type_error
from ...ops import text
from ...validation.patches import NestedPatch
from ...values.string_format import excerpt
from ...values.value_types import Value


def make_map(*args: Value) -> dict[str, Value]:
    """Build a Map from alternating keys and values, converting the keys to strings.

    A repeated key keeps its first position and takes its last value.
    """
    made: dict[str, Value] = {}
    for i in range(0, len(args), 2):
        made[text(args[i])] = args[i + 1]
    return made


def with_entries(entries: Value, *pairs: Value) -> dict[str, Value]:
    """Evaluate `{ ...entries, key: value }`."""
    if type(entries) is not dict:
        raise type_error(f"the value after `...` must be a Map, got {excerpt(entries)}")
    return set_entries(dict(entries), pairs)


def set_entries(entries: dict[str, Value], pairs: Sequence[Value]) -> dict[str, Value]:
    """Set keys to the values that follow them in `pairs`, in place, and return `entries`."""
    items = iter(pairs)
    for key in items:
        entries[key if type(key) is str else text(key)] = next(items)
    return entries


def without(*args: Value) -> dict[str, Value]:
    """Return a copy of a Map without the given keys, or Lists of keys."""
    if not args or type(args[0]) is not dict:
        raise type_error("without expects (map, keys...)")
    return remove_entries(dict(args[0]), args[1:])


def remove_entries(rest: dict[str, Value], keys: Sequence[Value]) -> dict[str, Value]:
    """Remove keys, or Lists of keys, from `rest` in place, and return it."""
    for key in keys:
        rest.pop(text(key), None)  # a tuple is a List, and may be a key itself
        if type(key) is list:
            for item in walked(key):
                rest.pop(text(item), None)
    return rest


def merge(first: Value, second: Value) -> Value:
    """Merge two Maps. Values of the second win, and keys of the first keep their position."""
    return {**first, **(second.over(first) if type(second) is NestedPatch else second)}
