"""Source files and spans."""

from bisect import bisect_right
from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import accumulate


def _note_nothing() -> None:
    """Unlike a lambda, this can be sent to a worker of the verifier."""


@dataclass(frozen=True, eq=False)
class Source:
    """A source file. Offsets and columns are measured in characters, not bytes."""

    path: str  # as the user wrote it, or relative to the importing file
    text: str
    line_starts: tuple[int, ...] = field(init=False, repr=False)
    note_read: Callable[[], None] = field(default=_note_nothing, repr=False)
    """Makes the running analysis of a kept program depend on this text, as on a line number."""

    def __post_init__(self) -> None:
        lengths = [len(line) + 1 for line in self.text.split("\n")]
        object.__setattr__(self, "line_starts", (0, *accumulate(lengths[:-1])))

    def position(self, offset: int) -> tuple[int, int]:
        """Return the 1-based line and column of an offset."""
        self.note_read()
        line = bisect_right(self.line_starts, offset)
        return line, offset - self.line_starts[line - 1] + 1

    def line(self, number: int) -> str:
        """Return the text of a 1-based line, without its line terminator."""
        start = self.line_starts[number - 1]
        end = self.line_starts[number] if number < len(self.line_starts) else len(self.text)
        return self.text[start:end].rstrip("\r\n")


@dataclass(frozen=True, slots=True, init=False)
class Span:
    """A half-open range of character offsets in a source file."""

    source: Source
    start: int
    end: int

    def __init__(self, source: Source, start: int, end: int) -> None:
        """Set the fields in half the time of a generated `__init__`. Every node has a span."""
        _set_source(self, source)
        _set_start(self, start)
        _set_end(self, end)

    @property
    def text(self) -> str:
        return self.source.text[self.start : self.end]

    @property
    def line(self) -> int:
        return self.source.position(self.start)[0]

    @property
    def column(self) -> int:
        return self.source.position(self.start)[1]

    def is_at(self, path: str, line: int) -> bool:
        """Return whether the range includes a line of a file."""
        return self.source.path == path and self.line <= line <= self.source.position(self.end)[0]

    def shares_line(self, other: Span) -> bool:
        """Return whether both start on the same line of the same file."""
        return self.source is other.source and self.line == other.line


_set_source, _set_start, _set_end = (
    getattr(Span, name).__set__ for name in ("source", "start", "end")
)
NOWHERE = Span(Source("", ""), 0, 0)
