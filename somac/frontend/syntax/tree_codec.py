"""Converts the syntax tree of one file to JSON data and back, so that it can be cached.

Decoding can only create nodes, so a damaged or planted entry runs no code.
"""

from typing import Any

from .. import nodes as n
from ..source import Source, Span

_TUPLE, _SPAN = "", "@"
_NODES = {k: v for k, v in vars(n).items() if isinstance(v, type) and issubclass(v, n.Node)}


def encoded(value: object) -> object:
    """Return a node, or the value of one of its fields, as lists and scalars."""
    if isinstance(value, n.Node):
        fields = (encoded(getattr(value, name)) for name in type(value).positional)
        return [type(value).__name__, value.span.start, value.span.end, *fields]
    if isinstance(value, Span):
        return [_SPAN, value.start, value.end]
    return [_TUPLE, *map(encoded, value)] if type(value) is tuple else value


def decoded(data: list[Any], source: Source) -> Any:
    """Invert `encoded`. Raises LookupError, TypeError or ValueError if `data` is malformed."""
    kind, *items = [decoded(item, source) if type(item) is list else item for item in data]
    if kind == _TUPLE:
        return tuple(items)
    span = Span(source, items[0], items[1])
    return span if kind == _SPAN else _NODES[kind](*items[2:], span=span)
