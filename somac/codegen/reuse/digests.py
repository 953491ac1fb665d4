"""Digests of syntax trees, types and plain data, which are the same in every process."""

from collections.abc import Callable, Hashable, Iterable, Mapping
from dataclasses import fields, is_dataclass
from enum import Enum
from functools import cache
from hashlib import blake2b
from numbers import Number
from operator import attrgetter
from typing import Any

from ...frontend import nodes as n
from ...frontend.ast_walk import walk
from ...frontend.source import Span
from ...typecheck.model import Type

_SCALARS = frozenset({str, int, bool, float, bytes, type(None)})

_OF_DIAGNOSTICS = ("origin", "key_of", "cause")  # they hold positions and the ids of nodes
_NESTED = ("item", "fields", "members", "key", "parts", "ref")
_FLAT = [name for name in Type._fields if name not in (*_OF_DIAGNOSTICS, *_NESTED)]
_flat_fields, _nested_fields = attrgetter(*_FLAT), attrgetter(*_NESTED)


def digest(data: Any) -> bytes:
    """Return the digest of scalars, lists and tuples."""
    return blake2b(ascii(data).encode(), digest_size=20).digest()


@cache
def _fields_of(kind: type[n.Node]) -> Callable[[n.Node], tuple[object, ...]]:
    names = (name for name in kind.kinds if name != "span")
    return attrgetter("__class__.__name__", "__class__.__module__", *names)  # always a tuple


def flattened(nodes: Iterable[n.Node]) -> list[object]:
    """Return the nodes of a tree, which come in pre-order, as scalars and without positions."""
    scalars: list[object] = []
    _flatten([*_fields_of(type(node))(node) for node in nodes], scalars)
    return scalars


def _flatten(values: Iterable[object], scalars: list[object]) -> None:
    for value in values:
        if type(value) in _SCALARS:
            scalars.append(value)
        elif isinstance(value, tuple):
            scalars.append(len(value))
            _flatten(value, scalars)
        elif isinstance(value, (n.Node, Span)):
            scalars.append(...)
        else:
            raise TypeError(f"a node has a field of type {type(value).__name__}")


class Encoder:
    """Converts the results of analyses for `digest`. `type_names` collects the types in them."""

    def __init__(self) -> None:
        self.type_names: set[str] = set()
        # Each entry holds its object, to reserve the ids in its key.
        self._known: dict[Hashable, tuple[object, bytes, set[str]]] = {}

    def plain(self, value: Any) -> object:
        """Return a value without positions. Raises TypeError for one that is not data."""
        if type(value) is Type:  # most of them are equal to an earlier one
            return self._cached(value, (_flat_fields(value), *map(id, _nested_fields(value))))
        if isinstance(value, (tuple, list)):
            return [item if type(item) in _SCALARS else self.plain(item) for item in value]
        if isinstance(value, n.Node):
            return self._cached(value, id(value))
        if isinstance(value, Enum):
            return value._name_
        if isinstance(value, str):
            return str(value)
        if isinstance(value, (set, frozenset)):
            return self.plain(sorted(value))
        if isinstance(value, Mapping):
            return self.plain([*value.items()])
        if isinstance(value, Span):
            return None
        if type(value) in _SCALARS or isinstance(value, Number):
            return ascii(value)
        if is_dataclass(value):
            return self.plain([getattr(value, field.name) for field in fields(value)])
        raise TypeError(f"cannot digest a {type(value).__name__}")

    def _cached(self, value: Type | n.Node, key: Hashable) -> bytes:
        if (known := self._known.get(key)) is None:
            outer = self.type_names
            data: object
            if isinstance(value, Type) and value.kind == "Lambda":  # its name is its node's id
                self.type_names, data = set(), [value.kind, int(value.absence)]
            elif isinstance(value, Type):
                self.type_names = {str(value.name), value.owner}
                data = self.plain((*_flat_fields(value), *_nested_fields(value)))
            else:
                self.type_names, data = set(), flattened(walk(value))
            known = self._known[key] = value, digest(data), self.type_names
            self.type_names = outer
        self.type_names |= known[2]
        return known[1]
