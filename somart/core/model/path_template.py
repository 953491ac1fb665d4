"""The segments of a route's path: `notes`, `{id}`, `{name}.json` and `{...path}`."""

import re
from typing import NamedTuple

VARIABLE = re.compile(r"\{(?:\.\.\.)?([A-Za-z_][A-Za-z0-9_]*)\}")
REMAINDER = "{..."
ANY_TEXT = "…"


class Segment(NamedTuple):
    """The `literals` before, between and after the variables of a segment.

    A remainder is one variable that takes the rest of the path.
    """

    literals: tuple[str, ...]
    is_remainder: bool = False

    def __str__(self) -> str:
        return ANY_TEXT.join(self.literals)

    @property
    def precedence(self) -> tuple[bool, int, int]:
        """Sorts the more specific of two segments with variables first."""
        return self.is_remainder, -sum(map(len, self.literals)), -len(self.literals)

    def match(self, text: str) -> list[str] | None:
        """Return the values of the variables, which are not empty. The first is the longest."""
        if self.literals == ("", ""):  # the usual `{name}`
            return [text] if text else None
        first, *others = self.literals
        if not others:
            return [] if text == first else None
        if not (text.startswith(first) and text.endswith(others[-1])):
            return None
        rest, values = text[len(first) : len(text) - len(others[-1])], list[str]()
        for separator in reversed(others[:-1]):
            if (at := rest.rfind(separator, 0, -1)) < 0:
                return None
            values.insert(0, rest[at + len(separator) :])
            rest = rest[:at]
        return [rest, *values] if rest else None

    def covers(self, other: Segment) -> bool:
        """Return whether this segment matches whatever `other` does."""
        return self.is_remainder or (not other.is_remainder and self.match(str(other)) is not None)

    def overlaps(self, other: Segment) -> bool:
        """Return whether some text matches both segments."""
        if self.covers(other) or other.covers(self):
            return True
        starts = sorted((self.literals[0], other.literals[0]), key=len)
        ends = sorted((self.literals[-1], other.literals[-1]), key=len)
        have_variables = len(self.literals) > 1 and len(other.literals) > 1
        return have_variables and starts[1].startswith(starts[0]) and ends[1].endswith(ends[0])


def segments_of(path: str) -> list[Segment]:
    """Return the segments of a path that begins with a slash."""
    parts = path.split("/")[1:]
    return [Segment(tuple(VARIABLE.split(part)[::2]), REMAINDER in part) for part in parts]
