"""Argument checks shared by many builtins."""

from types import FunctionType, MethodType

from ..base.pacing import walked
from ..errors import invalid_value, type_error
from .json_codec import looks_like_json
from .string_format import excerpt, text
from .value_types import Lambda, Value

Args = tuple[Value, ...]


def require_args(args: Args, count: int, message: str) -> None:
    """Raise `message` if there are fewer than `count` arguments. Extra arguments are ignored."""
    if len(args) < count:
        raise type_error(message)


def list_argument(name: str, v: Value) -> list[Value]:
    """Return a List argument. `()`, which a missing key yields, is an empty List, and a String of
    JSON is its List. Raises SomaError for anything else, such as the error Map of `read_csv`."""
    found = looks_like_json(v) if type(v) is str else v
    if type(found) is list:
        return found
    if v is None:
        return []
    raise invalid_value(f"{name} expects a List, got {excerpt(v)}")


def field_argument(name: str, v: Value) -> str:
    """Read the name of a field. The text of a lambda would name a field that no row has."""
    if is_function(v):
        raise type_error(f"{name} takes the name of a field, not a lambda")
    return text(v, walked)


def is_descending(name: str, rest: Args) -> bool:
    """Read the optional order argument of a sort."""
    order = rest[0] if rest else None
    word = order.lower() if type(order) is str else order
    if word not in (None, "", "asc", "ascending", "desc", "descending"):
        raise invalid_value(f'{name}: the order is "asc" or "desc", got {excerpt(order)}')
    return word in ("desc", "descending")


def is_function(v: Value) -> bool:
    """Return whether a higher-order builtin accepts `v`: a Lambda or a plain Python function."""
    return type(v) in (Lambda, FunctionType, MethodType)
