"""Transitions as lines of text, in any number and of any entities (decision 031).

A line has the entity, a *mark*, by how many ms that is ahead of the step's time, and then what is
told of the step; tabs stand between them. A mark is the time in ms followed by a counter, and
larger than every mark that its node has seen. So lines that are sorted are histories, and a line
that comes twice does no harm: whoever has the same lines has the same histories.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from functools import lru_cache

from ...base.log_escaping import printable
from ...txn.call_context import CallContext

_FIRST_MARK = 10**18
"""That of the time 0. All marks have as many digits, so that they sort as texts."""
_IN_A_MS = 100_000
_DIGITS = len(str(_FIRST_MARK))
_ESCAPED = "\x7f"
_WORD = 100
"""Characters of a name in a line: users and addresses come from outside."""

Move = tuple[str, str, int, CallContext, str]
"""A transition that has no line yet: entity, state, time, why, and on which node."""


def encode_transitions(moves: Sequence[Move], home: str, mark: int) -> tuple[str, int]:
    """The lines of some moves of entities of a cell, with marks beyond one; and the last mark. Many
    at once take much less time than each by itself."""
    lines, then, end, ahead = [], None, 0, 0
    for entity, state, now, cause, node in moves:
        mark += 1
        if now != then or mark == end:
            first = _FIRST_MARK + now * _IN_A_MS
            if mark < first:
                mark = first
            ahead = (mark - first) // _IN_A_MS
            then, end = now, first + (ahead + 1) * _IN_A_MS
        lines.append(
            f"{entity if entity.isprintable() else encode_entity(entity)}\t{mark}\t"
            f"{ahead}\t{state}\t"
            f"{encode_origin(home, cause.cell, cause.handler, cause.by, node)}"
        )
    return "".join(lines), mark


@lru_cache(maxsize=1_024)
def encode_origin(home: str, cell: str, handler: str, by: str, node: str) -> str:
    """The end of a line: handler, caller and node, as the history of an entity of a cell names
    them."""
    name = handler if cell in (home, "") else f"{cell}.{handler}"
    return f"{_escape_field(name)}\t{_escape_field(by)}\t{_escape_field(node)}\n"


def _escape_field(text: str) -> str:
    if text.isprintable():
        return text[:_WORD]
    return printable(text).encode("utf-8", "backslashreplace").decode()[:_WORD]


def encode_entity(entity: str) -> str:
    """What stands for an entity in its lines: no tab, no end of a line, no half of a character."""
    return entity if entity.isprintable() else _ESCAPED + ascii(entity)


def line_timestamp(line: str) -> int:
    """The mark of a line; 0 for what is no line."""
    digits = line.partition("\t")[2][:_DIGITS]
    valid = len(digits) == _DIGITS and digits[0] == "1" and digits.isascii() and digits.isdigit()
    return int(digits) if valid else 0


def timestamp_at(time: int) -> int:
    """The first mark of a time, in ms since the epoch."""
    return _FIRST_MARK + max(0, time) * _IN_A_MS


def time_of(mark: int) -> int:
    """The time in a mark."""
    return (mark - _FIRST_MARK) // _IN_A_MS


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


def retained_lines(text: str, keep: int, since: int) -> list[str]:
    """Of each entity the last `keep` lines that are not older than `since` (ms), once each, in
    order, and without their ends."""
    lines = list(dict.fromkeys(sorted(text.split("\n"))))
    oldest, start = f"\t{timestamp_at(since)}", 0
    kept: list[str] = []
    while start < len(lines):
        name = lines[start].partition("\t")[0]
        end = bisect_left(lines, name + "\n", start)  # which is the character after the tab
        start = bisect_left(lines, name + oldest, max(start, end - keep), end)
        kept += lines[start:end]
        start = end
    return kept


def join_lines(lines: list[str]) -> str:
    """Such lines as a text."""
    return "\n".join(lines) + "\n" if lines else ""
