"""The lines that a reviewer reads about a route. They decide nothing."""

from collections.abc import Iterable, Iterator, Sequence
from textwrap import wrap

from ...flow.trace import HelperCall, Kind, Path, Step
from ...flow.wording import WIDTH, negated, shortened

_VERBS = {Kind.READ: "read ", Kind.WRITE: "write ", Kind.FILTER: "  where "}
Lines = dict[tuple[str, ...], None]
"""Each line once, after the headings that it stands under."""


class RouteLines:
    """The `own` lines of a route, and those of the `shared` helpers that it calls, by name."""

    def __init__(self) -> None:
        self.own: Lines = {}
        self.shared: dict[str, Lines] = {}

    def add(self, path: Path, line: str, calls: Sequence[HelperCall] = ()) -> None:
        lines, start = self.own, 0
        for call in calls:
            lines[(*_headings(path[start : call.depth]), shortened(f"call {call.text}"))] = None
            lines, start = self.shared.setdefault(call.name, {}), call.depth
        lines[(*_headings(path[start:]), line)] = None

    def add_step(self, step: Step) -> str:
        line = _VERBS.get(step.kind, "") + shortened(step.text)
        self.add(step.path, line, step.calls)
        return line

    def add_fields(
        self, path: Path, start: str, names: Iterable[str], calls: Sequence[HelperCall] = ()
    ) -> None:
        for names_in_line in wrap(", ".join(sorted({*names})), WIDTH - len(start)):
            self.add(path, f"{start} {names_in_line}", calls)

    def has_test(self, text: str) -> bool:
        """Return whether a line or a heading has a test or its opposite."""
        texts = (part for lines in (self.own, *self.shared.values()) for x in lines for part in x)
        return any(text in part or negated(text) in part for part in texts)


def _headings(path: Path) -> Iterator[str]:
    return (shortened(f"{x.heading} {x.text}".strip()) for x in path if x.text)


def indented(lines: Lines) -> Iterator[str]:
    """Yield each line, after those of its headings that the previous one lacks."""
    previous: tuple[str, ...] = ()
    for line in lines:
        for depth, text in enumerate(line):
            if line[: depth + 1] != previous[: depth + 1]:
                yield "  " * depth + text
        previous = line
