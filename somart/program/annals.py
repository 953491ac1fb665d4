"""Transitions as lines of text, in any number and of any entities (decision 031).

A line has the entity, a *mark*, by how many ms that is ahead of the step's time, and then what is
told of the step; tabs stand between them. A mark is the time in ms followed by a counter, and
larger than every mark that its node has seen. So lines that are sorted are histories, and a line
that comes twice does no harm: whoever has the same lines has the same histories.
"""

from __future__ import annotations

from bisect import bisect_left

FIRST_MARK = 10**18
"""That of the time 0. All marks have as many digits, so that they sort as texts."""
MARKS_IN_A_MS = 100_000
_DIGITS = len(str(FIRST_MARK))
_ESCAPED = "\x7f"


def name_of(entity: str) -> str:
    """What stands for an entity in its lines: no tab, no end of a line, no half of a character."""
    return entity if entity.isprintable() else _ESCAPED + ascii(entity)


def mark_of(line: str) -> int:
    """The mark of a line; 0 for what is no line."""
    digits = line.partition("\t")[2][:_DIGITS]
    valid = len(digits) == _DIGITS and digits[0] == "1" and digits.isascii() and digits.isdigit()
    return int(digits) if valid else 0


def mark_at(time: int) -> int:
    """The first mark of a time, in ms since the epoch."""
    return FIRST_MARK + max(0, time) * MARKS_IN_A_MS


def time_of(mark: int) -> int:
    """The time in a mark."""
    return (mark - FIRST_MARK) // MARKS_IN_A_MS


def lines_of(name: str, text: str) -> str:
    """The lines of one entity among those of many."""
    found, begin = [], f"{name}\t"
    at = text.find(begin)
    while at >= 0:
        end = text.find("\n", at) + 1 or len(text)
        if at == 0 or text[at - 1] == "\n":
            found.append(text[at:end])
        at = text.find(begin, end)
    return "".join(found)


def newest(text: str, keep: int, since: int) -> list[str]:
    """Of each entity the last `keep` lines that are not older than `since` (ms), once each, in
    order, and without their ends."""
    lines = list(dict.fromkeys(sorted(text.split("\n"))))
    oldest, start = f"\t{mark_at(since)}", 0
    kept: list[str] = []
    while start < len(lines):
        name = lines[start].partition("\t")[0]
        end = bisect_left(lines, name + "\n", start)  # which is the character after the tab
        start = bisect_left(lines, name + oldest, max(start, end - keep), end)
        kept += lines[start:end]
        start = end
    return kept


def joined(lines: list[str]) -> str:
    """Such lines as a text."""
    return "\n".join(lines) + "\n" if lines else ""
