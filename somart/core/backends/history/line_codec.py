"""The encoding of transitions as lines of text, for any number of entities (design/storage.md).

A line has tab-separated fields: the entity, a *mark*, the offset in ms by which the mark is ahead
of the transition's time, and the details of the transition. A mark is a hybrid timestamp: the time
in ms followed by a counter, larger than every mark its node has seen. Sorting lines therefore
yields histories, and duplicates are harmless: nodes with the same lines have the same histories.

A line with an empty state is an *ending*: the entity was deleted, and its earlier lines are void.
"""

import re
from ast import literal_eval
from bisect import bisect_left
from collections.abc import Sequence
from functools import lru_cache

from ...base.log_escaping import printable
from ...storage.rows import Move

_FIRST_MARK = 10**18
"""The mark of time 0. All marks have this many digits, so they sort correctly as strings."""
_IN_A_MS = 100_000
_DIGITS = len(str(_FIRST_MARK))
_ESCAPED = "\x7f"
ENDING = re.compile(r"^[^\t\n]*\t\d+\t\d+\t\t.*\n?", re.MULTILINE)
_WORD = 100
"""The maximum length of a name in a line, since users and addresses are untrusted input."""


def encode_transitions(transitions: Sequence[Move], home: str, mark: int) -> tuple[str, int]:
    """Encode transitions of cell `home` with marks after `mark`; return the lines and last mark.

    Encoding a batch is much faster than encoding each transition separately.
    """
    lines, then, end, ahead = [], None, 0, 0
    for entity, state, now, cause, node in transitions:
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
    """Encode the end of a line: the handler (relative to the cell `home`), caller and node."""
    name = handler if cell in (home, "") else f"{cell}.{handler}"
    return f"{_escape_field(name)}\t{_escape_field(by)}\t{_escape_field(node)}\n"


def _escape_field(text: str) -> str:
    if text.isprintable():
        return text[:_WORD]
    return printable(text).encode("utf-8", "backslashreplace").decode()[:_WORD]


def encode_entity(entity: str) -> str:
    """Encode an entity's id so that it contains no tabs, newlines or lone surrogates."""
    return entity if entity.isprintable() else _ESCAPED + ascii(entity)


def decode_entity(name: str) -> str:
    """Return the id that `encode_entity` has encoded as `name`."""
    return str(literal_eval(name[1:])) if name.startswith(_ESCAPED) else name


def line_timestamp(line: str) -> int:
    """Return the mark of a line, or 0 if the line is malformed."""
    digits = line.partition("\t")[2][:_DIGITS]
    valid = len(digits) == _DIGITS and digits[0] == "1" and digits.isascii() and digits.isdigit()
    return int(digits) if valid else 0


def timestamp_at(time: int) -> int:
    """Return the first mark of a Unix time in ms."""
    return _FIRST_MARK + max(0, time) * _IN_A_MS


def time_of(mark: int) -> int:
    """Return the Unix time of a mark, in ms."""
    return (mark - _FIRST_MARK) // _IN_A_MS


def lines_of(name: str, text: str) -> str:
    """Return the lines in `text` that belong to the entity `name`."""
    found, begin = [], f"{name}\t"
    at = text.find(begin)
    while at >= 0:
        end = text.find("\n", at) + 1 or len(text)
        if at == 0 or text[at - 1] == "\n":
            found.append(text[at:end])
        at = text.find(begin, end)
    return "".join(found)


def retained_lines(text: str, keep: int, since: int) -> list[str]:
    """Return each entity's last `keep` lines that are not older than `since` (ms).

    Lines before an ending are dropped. The ending stays, since more of them may be elsewhere.
    The lines are sorted, deduplicated and have no trailing newlines.
    """
    lines = list(dict.fromkeys(sorted(text.split("\n"))))
    oldest, start = f"\t{timestamp_at(since)}", 0
    retained: list[str] = []
    endings = set(ENDING.findall(text)) if "\t\t" in text else ()
    while start < len(lines):
        name = lines[start].partition("\t")[0]
        end = bisect_left(lines, name + "\n", start)  # newline sorts right after tab
        start = bisect_left(lines, name + oldest, max(start, end - keep), end)
        if endings:
            start = next(
                (i for i in range(end - 1, start, -1) if f"{lines[i]}\n" in endings), start
            )
        retained += lines[start:end]
        start = end
    return retained


def join_lines(lines: list[str]) -> str:
    """Join lines into a string, ending each with a newline."""
    return "\n".join(lines) + "\n" if lines else ""
