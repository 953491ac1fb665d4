"""Stores results that point into the source, so that they can be read after lines have moved."""

import json
import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import fields
from decimal import Decimal
from difflib import SequenceMatcher
from enum import Enum
from fractions import Fraction
from importlib import import_module
from itertools import chain
from typing import Any

from somart.core.base.lazy_dataclass import Frozen

from ...frontend.source import Source, Span
from ..prover.invariants.queries import Fact
from ..prover.smt.terms import Term, restored

_LINE = re.compile(r"(?P<path>[^\s(`]+\.cell):(?P<line>\d+)")
_SCALARS = (type(None), bool, int, float, str)
_COLLECTIONS = (list, tuple, set, frozenset)
_BUILDERS: dict[str, Callable[[list[Any]], object]] = {
    **{kind.__name__: kind for kind in _COLLECTIONS},
    "dict": lambda parts: dict(zip(parts[::2], parts[1::2], strict=True)),
    "Decimal": lambda parts: Decimal(*parts),
    "Fraction": lambda parts: Fraction(*parts),
    "Term": lambda parts: restored(*parts),
}


class Outdated(Exception):
    """A stored result is about a line that was edited, or cannot be read."""


def pack(value: object) -> str:
    """Return plain data, results and formulas as a string for the cache.

    It is a JSON list of objects, each a kind and its parts, and the last holds the value. A part is
    a scalar or `[index]` of an earlier object, because formulas share most of their terms.
    """
    objects: list[list[object]] = []
    seen: dict[int, tuple[object, list[int]]] = {}  # keeps each object, so that its id stays unique

    def reference(part: object) -> object:
        if type(part) in _SCALARS:
            return part
        if id(part) not in seen:
            kind, parts = _taken_apart(part)
            objects.append([kind, *map(reference, parts)])
            seen[id(part)] = part, [len(objects) - 1]
        return seen[id(part)][1]

    reference([value])
    return json.dumps(objects, separators=(",", ":"))


def _taken_apart(value: Any) -> tuple[str, Iterable[object]]:
    """Return the kind and the parts of an object. One that is not plain data cannot be unpacked."""
    kind = type(value)
    if kind in _COLLECTIONS:
        return kind.__name__, value
    if kind is Term:
        return "Term", (value.op, value.sort, value.args, value.data)
    if kind is Span:
        return "Span", (value.source.path, value.start, value.end)
    if kind is dict:
        return "dict", chain.from_iterable(value.items())
    if kind in (Decimal, Fraction):
        return kind.__name__, [str(value)]
    name = f"{kind.__module__}:{kind.__qualname__}"
    if isinstance(value, Enum):
        return name, [value.name]
    if isinstance(value, Frozen | Fact):
        return name, [getattr(value, field) for field in _field_names(kind)]
    return name, value if isinstance(value, tuple) else ()


def _field_names(kind: Any) -> Iterable[str]:
    return kind.kinds if issubclass(kind, Frozen) else [field.name for field in fields(kind)]


def _instance(name: str, parts: list[Any]) -> object:
    """Build an object of a class of plain data. A file in the cache must not run other code."""
    module, _, class_name = name.partition(":")
    kind = getattr(import_module(module), class_name) if module.startswith("somac.") else None
    if isinstance(kind, type) and kind.__module__ == module:
        if issubclass(kind, Enum):
            return kind[parts[0]]
        if issubclass(kind, tuple):
            return tuple.__new__(kind, parts)
        if issubclass(kind, Frozen | Fact):
            instance = object.__new__(kind)
            for field, part in zip(_field_names(kind), parts, strict=True):
                object.__setattr__(instance, field, part)
            return instance
    raise TypeError(f"{name} is not plain data")


class Unpacker:
    """Reads what was packed for the `earlier` texts of some files, by their paths."""

    def __init__(self, earlier: Mapping[str, str], sources: Iterable[Source]) -> None:
        current = (source for source in sources if source.path in earlier)
        self._files = {x.path: _MovedLines(Source(x.path, earlier[x.path]), x) for x in current}

    def __call__(self, text: str) -> Any:
        """Return a value with the positions that its spans and messages have now."""
        objects: list[Any] = []
        try:
            for kind, *parts in json.loads(text):
                objects.append(self._built(kind, [self._part(x, objects) for x in parts]))
            return objects[-1][0]
        except Exception as error:  # Damaged data can raise nearly anything.
            raise Outdated from error

    def _part(self, stored: Any, objects: list[Any]) -> object:
        if type(stored) is list:
            return objects[stored[0]]
        if type(stored) is str and ".cell:" in stored:
            return _LINE.sub(self._moved, stored)
        return stored

    def _built(self, kind: str, parts: list[Any]) -> object:
        if kind == "Span":
            return self._files[parts[0]].span(*parts[1:])
        return _BUILDERS[kind](parts) if kind in _BUILDERS else _instance(kind, parts)

    def _moved(self, location: re.Match[str]) -> str:
        return f"{location['path']}:{self._files[location['path']].lines[int(location['line'])]}"


class _MovedLines:
    """Where the unchanged lines of a file are now."""

    def __init__(self, old: Source, new: Source) -> None:
        self._old, self._new = old, new
        lines = old.text.split("\n"), new.text.split("\n")
        blocks = [(0, 0, len(lines[0]))]
        if old.text != new.text:
            blocks = list(SequenceMatcher(None, *lines, autojunk=False).get_matching_blocks())
        self.lines = {a + at + 1: b + at + 1 for a, b, size in blocks for at in range(size)}

    def span(self, start: int, end: int) -> Span:
        """Return a span whose first and last lines are unchanged. Raises KeyError."""
        offsets = []
        for line, column in map(self._old.position, (start, end)):
            offsets.append(self._new.line_starts[self.lines[line] - 1] + column - 1)
        return Span(self._new, *offsets)
