"""The lines that a reviewer reads about a route. They decide nothing."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from textwrap import wrap

from ..flow.trace import Kind, Path, Step
from ..flow.wording import WIDTH, negated, shortened

_VERBS = {Kind.READ: "read ", Kind.WRITE: "write ", Kind.FILTER: "  where "}


class RouteLines:
    """Each line once, after the headings that it stands under."""

    def __init__(self) -> None:
        self._lines: dict[tuple[str, ...], None] = {}

    def add(self, path: Path, line: str) -> None:
        headings = (shortened(f"{x.heading} {x.text}".strip()) for x in path if x.text)
        self._lines[(*headings, line)] = None

    def add_step(self, step: Step) -> str:
        line = _VERBS.get(step.kind, "") + shortened(step.text)
        self.add(step.path, line)
        return line

    def add_fields(self, path: Path, start: str, names: Iterable[str]) -> None:
        for names_in_line in wrap(", ".join(sorted({*names})), WIDTH - len(start)):
            self.add(path, f"{start} {names_in_line}")

    def has_test(self, text: str) -> bool:
        """Return whether a line or a heading has a test or its opposite."""
        texts = (part for line in self._lines for part in line)
        return any(text in part or negated(text) in part for part in texts)

    def __iter__(self) -> Iterator[str]:
        """Yield each line, after those of its headings that the previous one lacks."""
        previous: tuple[str, ...] = ()
        for line in self._lines:
            for depth, text in enumerate(line):
                if line[: depth + 1] != previous[: depth + 1]:
                    yield "  " * depth + text
            previous = line
