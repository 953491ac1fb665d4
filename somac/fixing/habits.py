"""What is written as in another language: repaired until nothing of it is left, and told so."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, NamedTuple

from ..check import check
from ..check.calls import check_names
from ..check.context import Context
from ..check.misfits import check_misfits
from ..check.stray import check_stray
from ..frontend.diagnostics import Diagnostic, Severity
from ..frontend.edits import apply_edits
from ..frontend.lexer import Problem
from ..frontend.load import Loaded, load_text
from ..frontend.parser import mended
from ..frontend.program import Program
from ..frontend.source import Source, Span
from ..manifest import Manifest
from .fixes import Fix

if TYPE_CHECKING:
    from ..frontend.foreign import Step, Text

_LARGE = 60_000  # characters: larger texts are told one repair at a time, to answer at once
_NO_MANIFEST = Manifest()
_ROUNDS = 100  # names that mean nothing, one after the other


class _Repaired(NamedTuple):
    """The repairs in their order, and the text after them, with its program if it is one."""

    steps: list[Step]
    text: Text
    program: Program | None


def repair_habits(text: str, path: str) -> tuple[tuple[Fix, ...], str]:
    """What was repaired, and the text without it: the same text when it would be no program."""
    repaired = _repair(text, path, load_text(text, path).program)
    if repaired.program is None:
        return (), text
    found = (s.problem for s in repaired.steps)
    fixes = (Fix("habit", p.hint or p.message, text.count("\n", 0, p.start) + 1, ()) for p in found)
    return tuple(fixes), repaired.text.text


def explain(
    loaded: Loaded, found: Sequence[Diagnostic] = (), manifest: Manifest = _NO_MANIFEST
) -> tuple[Diagnostic, ...]:
    """The findings about a program: one message for each habit, with its lines as they are when
    everything is repaired, and what is wrong without them. `found` is what `check` says with this
    manifest, if the text is a program."""
    findings = (*loaded.diagnostics, *found)
    main = loaded.program.source if loaded.program is not None else None
    spans = (d.span for d in findings if d.edits and d.span is not None)
    source = next((s.source for s in spans if main is None or s.source is main), None)
    if source is None or len(source.text) > _LARGE:
        return findings
    repaired = _repair(source.text, source.path, loaded.program)
    if repaired.program is None or not repaired.steps:
        return findings
    told = _told(repaired, source)
    left = [_back(d, source, repaired) for d in check(repaired.program, manifest) if _fails(d)]
    places = [(edit.start, edit.end) for d in told for edit in d.edits]
    if loaded.program is None:
        left = [d for d in left if not _within(d, source, places)]  # a line has one message
        elsewhere = [d for d in findings if d.span is None or d.span.source is not source]
        return (*sorted([*told, *left], key=_place), *elsewhere)
    known, remaining = {d.message for d in findings}, {d.message for d in left}
    made: list[Diagnostic] = []
    for finding in findings:
        if _is_habit(finding, source):
            made += told  # all of them, where the first one stood
            told = []
        elif finding.message in remaining or not _within(finding, source, places):
            made.append(finding)  # else an echo of what is repaired
    return (*made, *(d for d in left if d.message not in known))


def _within(finding: Diagnostic, source: Source, places: Sequence[tuple[int, int]]) -> bool:
    """Whether an error stands in lines that are repaired."""
    span = finding.span
    if span is None or span.source is not source or not _fails(finding):
        return False
    return any(start <= span.start <= end for start, end in places)


def _is_habit(finding: Diagnostic, source: Source) -> bool:
    return bool(finding.edits) and finding.span is not None and finding.span.source is source


def _fails(finding: Diagnostic) -> bool:
    return finding.severity is Severity.ERROR


def _place(finding: Diagnostic) -> int:
    return 0 if finding.span is None else finding.span.start


def _told(repaired: _Repaired, source: Source) -> list[Diagnostic]:
    from ..frontend.foreign import tell  # see `frontend.habits`

    return [
        Diagnostic(
            problem.code,
            Severity.WARNING if problem.code.startswith("A") else Severity.ERROR,
            problem.message,
            Span(source, problem.start, problem.end),
            hint=problem.hint,
            fix=problem.fix,
            counted=not problem.code.startswith("A"),
            edits=problem.edits,
        )
        for problem in tell(source.text, repaired.text, repaired.steps)
    ]


def _back(finding: Diagnostic, source: Source, repaired: _Repaired) -> Diagnostic:
    """A finding about the repaired text, at its place in the original."""
    span = finding.span
    if span is None or repaired.program is None or span.source is not repaired.program.source:
        return finding
    start, end = (repaired.text.origin[place] for place in (span.start, span.end))
    return replace(finding, span=Span(source, start, max(end, start)), edits=())


def _repair(text: str, path: str, program: Program | None) -> _Repaired:
    """Takes the grammar's errors away, then the names that mean nothing."""
    from ..frontend.foreign import Step, Text

    steps, state = list[Step](), Text.original(text)
    if program is None:
        result = mended(text)
        steps, state = result.steps, result.repaired
        program = load_text(state.text, path).program if steps else None
    for _ in range(_ROUNDS):
        found = None if program is None else _first(program, state.text, path)
        if found is None or found.span is None:
            break
        places = tuple(map(state.place, found.edits))
        upon = frozenset[int]().union(*map(state.authors, found.edits))
        start, end = state.origin[found.span.start], state.origin[found.span.end]
        told = Problem(found.code, found.message, start, max(end, start), found.hint)
        steps.append(Step(told, places, upon))
        state = state.changed(found.edits, len(steps) - 1)
        program = load_text(state.text, path).program
    return _Repaired(steps, state, program)


def _first(program: Program, text: str, path: str) -> Diagnostic | None:
    """The first name that means nothing and is a habit, if the text is a program without it."""
    context = Context(program, Manifest())
    for found in (*check_names(context), *check_stray(context), *check_misfits(context)):
        own = found.span is not None and found.span.source is program.source
        if own and found.edits and load_text(apply_edits(text, found.edits), path).program:
            return found
    return None
