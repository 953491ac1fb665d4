"""Renders values as Python literals. All program data enters generated code through this module."""

import math
from collections.abc import Mapping

from ...frontend import nodes as n
from .py_expr import PyExpr

_LONG_INTEGER = 10**4000


def string(text: str) -> str:
    """Return a single-line Python string literal for `text`."""
    body = escaped_text(text)
    if '"' in text and "'" not in text:
        return f"'{body}'"
    return '"' + body.replace('"', '\\"') + '"'


def format_text(text: str) -> str:
    """Escape `text` for use inside a double-quoted f-string."""
    body = escaped_text(text).replace('"', '\\"')
    return body.replace("{", "{{").replace("}", "}}")


def escaped_text(text: str) -> str:
    """Escape backslashes and unprintable characters, but no quotes."""
    return text.replace("\\", "\\\\") if text.isprintable() else "".join(map(_escaped, text))


def _escaped(char: str) -> str:
    return char if char.isprintable() and char != "\\" else char.encode("unicode_escape").decode()


def float_literal(value: float) -> str:
    """Return a Python expression that evaluates to exactly `value`, including NaN and infinity."""
    if math.isnan(value):
        return 'float("nan")'
    if math.isinf(value):
        return 'float("inf")' if value > 0 else 'float("-inf")'
    return repr(value)


def integer(value: int) -> str:
    """Return an integer literal, in hexadecimal if it nears Python's limit on decimal digits."""
    return str(value) if abs(value) < _LONG_INTEGER else hex(value)


def tuple_of(items: list[str]) -> str:
    """Return a Python tuple display of these expressions."""
    return f"({items[0]},)" if len(items) == 1 else f"({', '.join(items)})"


def dict_of(items: Mapping[str, str]) -> str:
    """Return a Python dict display with string keys and these expressions as values."""
    return f"{{{', '.join(f'{string(key)}: {value}' for key, value in items.items())}}}"


def literal(value: object) -> str:
    """Return a Python expression for plain data: scalars, and tuples and dicts of such."""
    if isinstance(value, PyExpr):
        return value.text
    if isinstance(value, str):
        return string(value)
    if isinstance(value, tuple | list):
        return tuple_of([literal(item) for item in value])
    if isinstance(value, Mapping):
        return dict_of({key: literal(item) for key, item in value.items()})
    if value is None or isinstance(value, bool):
        return str(value)
    if isinstance(value, int):
        return integer(value)
    if isinstance(value, float):
        return float_literal(value)
    raise TypeError(f"no Python literal for {type(value).__name__}")


def value_of(node: n.Node) -> object:
    """Return the value of a literal; a name counts as a string, a duration as milliseconds."""
    if isinstance(node, n.Duration):
        return node.milliseconds
    if isinstance(node, n.Float | n.Percent | n.Bool | n.Int | n.Str):
        return node.value
    return node.name if isinstance(node, n.Name) else None
