"""Maps (builtins §6). Every function gives a new map."""

from __future__ import annotations

from ..errors import invalid_value, type_error
from ..values.json_codec import looks_like_json
from ..values.string_format import excerpt, text
from ..values.value_types import Value
from .argument_checks import require_args


def make_map(*args: Value) -> dict[str, Value]:
    """`map(k, v, …)`: keys by their text; a repeated key keeps its place, takes the last value."""
    if len(args) % 2:
        raise type_error(
            f"map() requires an even number of arguments (key-value pairs), got {len(args)}"
        )
    made: dict[str, Value] = {}
    for i in range(0, len(args), 2):
        made[text(args[i])] = args[i + 1]
    return made


def with_(*args: Value) -> dict[str, Value]:
    """A copy with entries set."""
    if not args or type(args[0]) is not dict:
        raise type_error("with expects (map, key, value)")
    changed = dict(args[0])
    for i in range(1, len(args) - 1, 2):
        changed[text(args[i])] = args[i + 1]
    return changed


def without(*args: Value) -> dict[str, Value]:
    """A copy without some entries."""
    if not args or type(args[0]) is not dict:
        raise type_error("without expects (map, keys...)")
    gone = {text(key) for key in args[1:]}
    return {key: value for key, value in args[0].items() if key not in gone}


def merge(*args: Value) -> Value:
    """Both maps in one; the second wins, keys of the first keep their place."""
    require_args(args, 2, "merge expects (map1, map2)")
    a, b = (_map_or_unit(v) for v in args[:2])
    if a is None or b is None:
        return b if a is None else a
    return {**a, **b}


def _map_or_unit(v: Value) -> dict[str, Value] | None:
    found = looks_like_json(v) if type(v) is str else v
    if found is None or type(found) is dict:
        return found
    raise invalid_value(f"merge expects a Map, got {excerpt(v)}")
