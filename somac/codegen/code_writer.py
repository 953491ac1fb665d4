"""Lines of Python under construction, each with the place in the source that it came from."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

from ..frontend.source import Span

INDENT = "    "


class CodeLine(NamedTuple):
    depth: int
    text: str
    span: Span | None = None


class CodeWriter:
    """Collects lines; `suite` indents, `capture` sets lines aside."""

    def __init__(self) -> None:
        self.lines: list[CodeLine] = []
        self.depth = 0
        self.span: Span | None = None  # of the statement being written

    def add(self, text: str) -> None:
        """One line at the current depth, on account of the current statement."""
        self.lines.append(CodeLine(self.depth, text, self.span))

    def blank(self) -> None:
        if self.lines and self.lines[-1].text:
            self.lines.append(CodeLine(0, ""))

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


def join(lines: list[CodeLine]) -> tuple[str, tuple[tuple[int, Span], ...]]:
    """The text of the lines, and the table of those (from 1) whose source is known."""
    text = "\n".join(INDENT * line.depth + line.text if line.text else "" for line in lines)
    table = tuple((i, line.span) for i, line in enumerate(lines, 1) if line.span is not None)
    return text.rstrip("\n") + "\n", table
