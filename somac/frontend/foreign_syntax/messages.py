"""Turns repairs into diagnostics: one for each mistake, showing its lines with all repairs made."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby
from typing import NamedTuple

from ..lexer import SyntaxProblem
from ..text_edits import Edit
from .edit_tracking import TrackedText
from .tokens import ForeignTokens, Suggestion, SuggestionPart

CODE = "E040"
SEPARATOR = "statements need no separator: leave it out"
_SHOWN = 12  # repaired lines shown in one diagnostic
_NAMED = 5  # other lines with the same mistake listed in one diagnostic
_REASONS = 3


class RepairStep(NamedTuple):
    """One repair: its diagnostic and the ranges that it changed, both at original offsets."""

    problem: SyntaxProblem
    places: tuple[tuple[int, int], ...]
    upon: frozenset[int] = frozenset()
    """The earlier repairs whose text this one modifies, and which thus concern the same mistake."""

    @property
    def reason(self) -> str:
        return self.problem.hint or self.problem.message


def steps_of(
    suggestion: Suggestion, before: TrackedText, stumbled: SyntaxProblem | None
) -> list[RepairStep]:
    """Return a repair step for each part of a suggestion.

    If the parser failed at punctuation within the suggestion, its message is kept and the
    suggestion becomes the hint. A foreign keyword, or a mistake that makes the parser fail later,
    gets its own message.
    """
    places = tuple(map(before.place, suggestion.edits))
    upon = frozenset[int]().union(*map(before.authors, suggestion.edits))
    parts = suggestion.parts or (
        SuggestionPart(suggestion.start, suggestion.end, suggestion.reason),
    )
    told = [_part_problem(part, before) for part in parts]
    if stumbled is not None:
        first, last = min(e.start for e in suggestion.edits), max(e.end for e in suggestion.edits)
        word = before.text[stumbled.start : stumbled.start + 1]
        own = word.isalpha() or word == "_"
        if suggestion.keeps or (first <= stumbled.start <= last and not own):
            near = max((k for k, p in enumerate(parts) if p.start <= stumbled.start), default=0)
            start, end = before.origin[stumbled.start], before.origin[stumbled.end]
            words = stumbled.message
            told[near] = SyntaxProblem(
                stumbled.code, words, start, max(end, start), parts[near].reason
            )
    return [RepairStep(problem, places, upon) for problem in told]


def _part_problem(part: SuggestionPart, before: TrackedText) -> SyntaxProblem:
    start, end = before.origin[part.start], before.origin[part.end]
    return SyntaxProblem(CODE, part.reason, start, max(end, start + 1))


def report_repairs(
    original: str, repaired: TrackedText, steps: Sequence[RepairStep]
) -> list[SyntaxProblem]:
    """Return one problem for each mistake.

    Steps that build on one another are merged, and so are mistakes of the same kind on different
    lines.
    """
    groups = _merge_semicolons(
        [_RepairGroup(original, part) for part in _connected(steps)], original
    )
    kinds: dict[tuple[str, ...], list[_RepairGroup]] = {}
    for group in _by_lines(sorted(groups, key=lambda g: g.problem.start)):
        kinds.setdefault(tuple(sorted(group.reasons)), []).append(group)
    return [_problem(same, original, repaired) for same in kinds.values()]


class _RepairGroup:
    """The repair steps that belong to one mistake."""

    def __init__(self, original: str, steps: Sequence[RepairStep]) -> None:
        self.problem = steps[0].problem
        self.reasons = list(dict.fromkeys(s.reason for s in steps))
        self.lines = {
            line
            for s in steps
            for start, end in s.places
            for line in range(_line(original, start), _line(original, end) + 1)
        }

    @property
    def shown(self) -> range:
        """The lines that the suggestion shows: all of them if they fit, otherwise the first."""
        first, last = min(self.lines), max(self.lines)
        return range(first, (last if last - first < _SHOWN else first) + 1)

    def take(self, other: _RepairGroup) -> None:
        self.lines |= other.lines
        self.reasons = list(dict.fromkeys([*self.reasons, *other.reasons]))


def _by_lines(groups: Iterable[_RepairGroup]) -> list[_RepairGroup]:
    """Merge groups that start within the lines that an earlier one shows, to show each once."""
    found: list[_RepairGroup] = []
    for group in groups:
        first = min(group.lines)
        around = next((other for other in found if first in other.shown), None)
        if around is not None:
            around.take(group)
        else:
            found.append(group)
    return found


def _connected(steps: Sequence[RepairStep]) -> list[list[RepairStep]]:
    """Group the steps, joining each with those whose text it modifies."""
    leader = list(range(len(steps)))
    for number, one in enumerate(steps):
        joined = {leader[k] for k in one.upon if k < number} | {number}
        first = min(joined)
        leader = [first if k in joined else k for k in leader]
    return [[s for s, k in zip(steps, leader, strict=True) if k == n] for n in sorted(set(leader))]


def _merge_semicolons(groups: list[_RepairGroup], original: str) -> list[_RepairGroup]:
    """Merge stray semicolons into the enclosing mistake, if there is one."""
    marks = [g for g in groups if g.reasons == [SEPARATOR]]
    others = [g for g in groups if g.reasons != [SEPARATOR]]
    if not marks or not others:
        return groups
    reach = [(min(g.lines), _end(original, g)) for g in others]
    alone = []
    for mark in marks:
        line = min(mark.lines)
        around = [g for g, (a, b) in zip(others, reach, strict=True) if a <= line <= b]
        if around:
            around[-1].take(mark)
        else:
            alone.append(mark)
    if alone:  # semicolons already get their own diagnostic
        for group in others:
            group.reasons = [r for r in group.reasons if r != SEPARATOR]
    return alone + others


def _end(original: str, group: _RepairGroup) -> int:
    """Return the last line of the construct that a mistake starts, such as a whole handler."""
    first, last = min(group.lines), max(group.lines)
    t = ForeignTokens(original)
    opened = [
        t.lines[c] for o, c in t.partner.items() if t.word(o) == "{" and first <= t.lines[o] <= last
    ]
    return max([last, *opened])


def _problem(same: list[_RepairGroup], original: str, repaired: TrackedText) -> SyntaxProblem:
    first = same[0]
    lines = [line for group in same[1:] for line in [_line(original, group.problem.start)]]
    others = list(dict.fromkeys(n + 1 for n in lines if n not in first.lines))
    named = ", ".join(map(str, others[:_NAMED])) + " …" * (len(others) > _NAMED)
    fix = _advice_text(first, original, repaired) + (f" (also in line {named})" if others else "")
    told, reasons = first.problem, first.reasons
    if told.hint is None:
        reasons = [r for r in reasons if r != told.message]
    edits = tuple(edit for group in same for edit in _edits(group, original, repaired))
    edits = tuple(dict.fromkeys(edits))
    hint = "; ".join(reasons[:_REASONS]) or None
    return SyntaxProblem(told.code, told.message, told.start, told.end, hint, fix, edits)


def _edits(group: _RepairGroup, original: str, repaired: TrackedText) -> Iterator[Edit]:
    """Yield edits that replace whole lines of the original with their repaired versions."""
    starts = [0, *(k + 1 for k, sign in enumerate(original) if sign == "\n"), len(original) + 1]
    for first, last in _runs(sorted(group.lines)):
        start, end = starts[first], starts[last + 1] - 1
        a, b = bisect_left(repaired.origin, start), bisect_right(repaired.origin, end)
        yield Edit(start, end, repaired.text[a : b - 1])


def _runs(numbers: list[int]) -> Iterator[tuple[int, int]]:
    """Yield the first and last number of each consecutive run."""
    for _, run in groupby(enumerate(numbers), key=lambda pair: pair[1] - pair[0]):
        row = [number for _, number in run]
        yield row[0], row[-1]


def _advice_text(group: _RepairGroup, original: str, repaired: TrackedText) -> str:
    """Return the text of the suggestion, which shows the repaired lines."""
    group.lines |= set(group.shown)  # include the lines in between
    parts = [edit.text.split("\n") for edit in _edits(group, original, repaired)]
    shown = [line for part in parts for line in [*part, "…"]][:-1]
    shown = [line.rstrip() for line in shown if line.strip()]
    if not shown or shown == ["…"]:
        return "leave it out"
    if len(shown) == 1:
        return f"write `{shown[0].strip()}`"
    margin = min(len(line) - len(line.lstrip()) for line in shown if line != "…")
    rest = ["…"] if len(shown) > _SHOWN else []
    return "\n".join(["write", *(f"    {line[margin:]}" for line in shown[:_SHOWN] + rest)])


def _line(text: str, position: int) -> int:
    return text.count("\n", 0, position)
