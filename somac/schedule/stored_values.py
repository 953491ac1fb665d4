"""Stores results that point into the source, so that they can be read after lines have moved."""

from __future__ import annotations

import base64
import io
import pickle
import re
from collections.abc import Iterable, Mapping
from difflib import SequenceMatcher
from enum import Enum
from typing import Any

from ..frontend.base.lazy_dataclass import Frozen
from ..frontend.source import Source, Span
from ..prove.invariants.queries import Fact

_LINE = re.compile(r"(?P<path>[^\s(`]+\.cell):(?P<line>\d+)")
_VALUES = {
    ("builtins", "Ellipsis"),
    ("decimal", "Decimal"),
    ("fractions", "Fraction"),
    ("somac.prove.smt.terms", "_term"),
}


class Outdated(Exception):
    """A stored result is about a line that was edited, or cannot be read."""


def pack(value: object) -> str:
    """Return plain data, results and formulas as a string for the cache."""
    file = io.BytesIO()
    _Pickler(file, pickle.HIGHEST_PROTOCOL).dump(value)
    return base64.b64encode(file.getvalue()).decode()


class _Pickler(pickle.Pickler):
    def persistent_id(self, obj: object) -> tuple[Any, ...] | None:
        if isinstance(obj, Span):
            return obj.source.path.encode(), obj.start, obj.end
        # The parts of an id are pickled too, so its text is not a string.
        return (obj.encode(),) if isinstance(obj, str) and _LINE.search(obj) else None


class Unpacker:
    """Reads what was packed for the `earlier` texts of some files, by their paths."""

    def __init__(self, earlier: Mapping[str, str], sources: Iterable[Source]) -> None:
        current = (source for source in sources if source.path in earlier)
        self._files = {x.path: _MovedLines(Source(x.path, earlier[x.path]), x) for x in current}

    def __call__(self, text: str) -> Any:
        """Return a value with the positions that its spans and messages have now."""
        try:
            return _Unpickler(base64.b64decode(text), self._files).load()
        except Exception as error:  # Damaged data can raise nearly anything.
            raise Outdated from error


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


class _Unpickler(pickle.Unpickler):
    def __init__(self, data: bytes, files: Mapping[str, _MovedLines]) -> None:
        super().__init__(io.BytesIO(data))
        self._files = files

    def persistent_load(self, pid: tuple[Any, ...]) -> Span | str:
        text, *offsets = pid
        if offsets:
            return self._files[text.decode()].span(*offsets)
        return _LINE.sub(self._moved, text.decode())

    def _moved(self, location: re.Match[str]) -> str:
        return f"{location['path']}:{self._files[location['path']].lines[int(location['line'])]}"

    def find_class(self, module: str, name: str) -> Any:
        """Allow only classes of plain data, so that a file in the cache cannot run code."""
        if (module, name) in _VALUES:
            return super().find_class(module, name)
        if module.startswith("somac.") and "." not in name:
            found = super().find_class(module, name)
            if isinstance(found, type) and found.__module__ == module and _is_data(found):
                return found
        raise pickle.UnpicklingError(f"{module}.{name} is not plain data")


def _is_data(kind: type) -> bool:
    return issubclass(kind, tuple | Enum | Frozen | Fact)
