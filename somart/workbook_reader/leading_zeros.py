r"""Finds the leading zeros that a number format gives to a whole number.

The formats `00000`, `0####`, `\D\-00\.000` and `"0"0` all turn 1067 into 01067.
"""

import operator
import re
from typing import NamedTuple

_TOKEN = re.compile(r'"[^"]*"|\[[^\]]*\]|[\\_*].|General|.', re.DOTALL | re.IGNORECASE)
_CONDITION = re.compile(r"\[(<=|>=|<>|<|>|=) ?(-?\d+(?:\.\d+)?)\]")
_COMPARISONS = {
    **{"<=": operator.le, ">=": operator.ge, "<>": operator.ne},
    **{"<": operator.lt, ">": operator.gt, "=": operator.eq},
}
_PLACES = ("0", "#", "?")
_NOT_WHOLE = frozenset(".%Ee")


class Section(NamedTuple):
    """A part of a format, for the numbers that meet its condition, if it has one."""

    condition: tuple[str, float] | None
    prefix: str
    """Literal digits before the number, if they begin with a zero."""
    width: int


def sections_of(code: str) -> tuple[Section, ...]:
    """Return the sections for numbers that are not negative, or none if they add no zeros."""
    parts: list[list[str]] = [[]]
    for token in _TOKEN.findall(code):
        if token == ";":
            parts.append([])
        else:
            parts[-1].append(token)
    sections = []
    for section in map(_section, parts):
        sections.append(section)
        if section.condition is None:
            break
    return (*sections,) if any(x.prefix or x.width > 1 for x in sections) else ()


def _section(tokens: list[str]) -> Section:
    matches = [match for token in tokens if (match := _CONDITION.fullmatch(token))]
    condition = (matches[0][1], float(matches[0][2])) if matches else None
    if _NOT_WHOLE.intersection(tokens) or {"?", "/"} <= {*tokens}:
        return Section(condition, "", 0)
    places = "".join(token for token in tokens if token in _PLACES)
    first = next((at for at, x in enumerate(tokens) if x in _PLACES or x.lower() == "general"), 0)
    prefix = re.sub(r"[^0-9]", "", "".join(x for x in tokens[:first] if x[0] in '"\\'))
    return Section(condition, prefix if prefix[:1] == "0" else "", len(places.lstrip("#?")))


def with_zeros(digits: str, sections: tuple[Section, ...]) -> str:
    """Return the digits of a whole number, after the zeros that its format shows."""
    for condition, prefix, width in sections:
        if condition is None or _COMPARISONS[condition[0]](int(digits), condition[1]):
            return prefix + digits.zfill(width)
    return digits
