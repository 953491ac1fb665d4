"""A buffer of generated Python lines, each with the source span that it was lowered from."""

from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from typing import NamedTuple

from ...frontend.source import Span

INDENT = "    "


class CodeLine(NamedTuple):
    depth: int
    text: str
    span: Span
    raises: bool = False


class Method(NamedTuple):
    """A method of a generated class. `params` are annotated and do not include `self`."""

    name: str
    params: Sequence[str]
    body: Sequence[CodeLine]
    is_async: bool = False
    result: str = "Value"


class CodeWriter:
    """Collects generated lines and tracks their indentation and span."""

    def __init__(self, span: Span) -> None:
        self.lines: list[CodeLine] = []
        self.depth = 0
        # These grow with each `await`, `:=` and `.get` that is lowered.
        self.awaits = self.assignments = self.lookups = 0
        self.span = span  # the span of the statement being lowered

    def add(self, text: str, raises: bool = False) -> None:
        """Append a line with the current indentation and span."""
        self.lines.append(CodeLine(self.depth, text, self.span, raises))

    @contextmanager
    def suite(self, head: str) -> Iterator[None]:
        """Write `head` and indent the lines of the `with` block. An empty body becomes `pass`."""
        self.add(head)
        start = len(self.lines)
        span = self.span
        self.depth += 1
        yield
        if len(self.lines) == start:
            self.add("pass")
        self.depth -= 1
        self.span = span  # what follows also runs if the body does not

    @contextmanager
    def at(self, span: Span) -> Iterator[None]:
        """Give `span` to the lines written in the `with` block, and to none after it."""
        outer, self.span = self.span, span
        yield
        self.span = outer

    def on_line_of(self, span: Span) -> AbstractContextManager[None]:
        """Like `at`, but keep the column of the current statement if `span` is on its line."""
        return self.at(self.span if span.shares_line(self.span) else span)

    @contextmanager
    def capture(self) -> Iterator[list[CodeLine]]:
        """Divert the lines written in the `with` block to a list, for the caller to place."""
        outer, self.lines = self.lines, []
        try:
            yield self.lines
        finally:
            self.lines = outer

    def unindented(self, lines: list[CodeLine]) -> list[CodeLine]:
        """Return lines that were captured at the current depth, as the body of a method."""
        return [line._replace(depth=line.depth - self.depth) for line in lines]

    def replay(self, lines: list[CodeLine]) -> None:
        """Append captured lines, indented by one more level."""
        self.lines.extend(line._replace(depth=line.depth + 1) for line in lines)
