"""Map builtins. None of them modifies its arguments, but the functions that they share do."""

from collections.abc import Sequence

from ...base.pacing import walked
from ...errors import invalid_value, type_error
from ...ops import text
from ...validation.patches import NestedPatch
from ...values.argument_checks import require_args
from ...values.json_codec import looks_like_json
from ...values.string_format import excerpt
from ...values.value_types import Value


def make_map(*args: Value) -> dict[str, Value]:
    """Build a Map from `map(k, v, …)`, converting the keys to strings.

    A repeated key keeps its first position and takes its last value.
    """
    if len(args) % 2:
        raise type_error(
            f"map() requires an even number of arguments (key-value pairs), got {len(args)}"
        )
    made: dict[str, Value] = {}
    for i in range(0, len(args), 2):
        made[text(args[i])] = args[i + 1]
    return made


def with_(*args: Value) -> dict[str, Value]:
    """Return a copy of a Map with the given entries set."""
    if not args or type(args[0]) is not dict:
        raise type_error("with expects (map, key, value)")
    return set_entries(dict(args[0]), args[1:])


def set_entries(entries: dict[str, Value], pairs: Sequence[Value]) -> dict[str, Value]:
    """Set keys to the values that follow them in `pairs`, in place, and return `entries`."""
    for i in range(0, len(pairs) - 1, 2):
        entries[text(pairs[i])] = pairs[i + 1]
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


def merge(*args: Value) -> Value:
    """Merge two Maps. Values of the second win, and keys of the first keep their position."""
    require_args(args, 2, "merge expects (map1, map2)")
    a = _map_or_unit(args[0])
    b = args[1].over(a or {}) if type(args[1]) is NestedPatch else _map_or_unit(args[1])
    if a is None or b is None:
        return b if a is None else a
    return {**a, **b}


def _map_or_unit(v: Value) -> dict[str, Value] | None:
    found = looks_like_json(v) if type(v) is str else v
    if found is None or type(found) is dict:
        return found
    raise invalid_value(f"merge expects a Map, got {excerpt(v)}")
