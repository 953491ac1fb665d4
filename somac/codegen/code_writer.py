"""Lines of Python under construction, each with the place in the source that it came from."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import NamedTuple

from ..frontend.source import Span

INDENT = "    "


class CodeLine(NamedTuple):
    depth: int
    text: str
    span: Span


class Method(NamedTuple):
    """A method of a generated class. `params` are annotated and do not include `self`."""

    name: str
    params: Sequence[str]
    body: Sequence[CodeLine]
    is_async: bool = False
    result: str = "Value"


class CodeWriter:
    """Collects lines; `suite` indents, `capture` sets lines aside."""

    def __init__(self, span: Span) -> None:
        self.lines: list[CodeLine] = []
        self.depth = 0
        self.span = span  # of the statement being written

    def add(self, text: str) -> None:
        """One line at the current depth, on account of the current statement."""
        self.lines.append(CodeLine(self.depth, text, self.span))

    @contextmanager
    def suite(self, head: str) -> Iterator[None]:
        """A compound statement; an empty body becomes `pass`."""
        self.add(head)
        start = len(self.lines)
        self.depth += 1
        yield
        if len(self.lines) == start:
            self.add("pass")
        self.depth -= 1

    @contextmanager
    def capture(self) -> Iterator[list[CodeLine]]:
        """Sets the lines written inside aside; the caller decides where they go."""
        outer, self.lines = self.lines, []
        try:
            yield self.lines
        finally:
            self.lines = outer

    def replay(self, lines: list[CodeLine]) -> None:
        """Writes captured lines one level deeper than they were captured at."""
        self.lines.extend(CodeLine(line.depth + 1, line.text, line.span) for line in lines)
