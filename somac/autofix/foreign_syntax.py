"""Repair and reporting of syntax borrowed from other languages."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, NamedTuple

from ..check import check
from ..check.context import CheckContext
from ..check.name_errors import check_names
from ..check.type_advice import check_type_misuse
from ..check.unused_expressions import check_stray
from ..frontend.diagnostics import Diagnostic, Severity
from ..frontend.lexer import SyntaxProblem
from ..frontend.load import LoadResult, load_text
from ..frontend.parser import repair_syntax
from ..frontend.program import Program
from ..frontend.source import Source, Span
from ..frontend.text_edits import apply_edits
from ..manifest import Manifest
from .fixes import Fix

if TYPE_CHECKING:
    from ..frontend.foreign_syntax import RepairStep, TrackedText

_LARGE = 60_000  # Characters. Larger sources report one repair at a time, to stay fast.
_NO_MANIFEST = Manifest()
_ROUNDS = 100  # Maximum number of undefined names to repair, one per round.


class _RepairResult(NamedTuple):
    """The repair steps in order, the repaired source, and its program if it parses."""

    steps: list[RepairStep]
    text: TrackedText
    program: Program | None


def repair_foreign_syntax(text: str, path: str) -> tuple[tuple[Fix, ...], str]:
    """Return the fixes and the repaired source, or the original if the result does not parse."""
    repaired = _repair(text, path, load_text(text, path).program)
    if repaired.program is None:
        return (), text
    found = (s.problem for s in repaired.steps)
    fixes = (Fix("habit", p.hint or p.message, text.count("\n", 0, p.start) + 1, ()) for p in found)
    return tuple(fixes), repaired.text.text


def explain(
    loaded: LoadResult, found: Sequence[Diagnostic] = (), manifest: Manifest = _NO_MANIFEST
) -> tuple[Diagnostic, ...]:
    """Return a program's diagnostics, with one message for each use of foreign syntax.

    Each message shows the fully repaired lines. Errors that remain after the repair are included.
    If the source parses, `found` must be the result of `check` with `manifest`.
    """
    findings = (*loaded.diagnostics, *found)
    main = loaded.program.source if loaded.program is not None else None
    spans = (d.span for d in findings if d.edits and d.span is not None)
    source = next((s.source for s in spans if main is None or s.source is main), None)
    if source is None or len(source.text) > _LARGE:
        return findings
    repaired = _repair(source.text, source.path, loaded.program)
    if repaired.program is None or not repaired.steps:
        return findings
    told = _repair_diagnostics(repaired, source)
    left = [
        _map_to_original(d, source, repaired)
        for d in check(repaired.program, manifest)
        if _is_error(d)
    ]
    places = [(edit.start, edit.end) for d in told for edit in d.edits]
    if loaded.program is None:
        left = [d for d in left if not _within(d, source, places)]  # One message per line.
        elsewhere = [d for d in findings if d.span is None or d.span.source is not source]
        return (*sorted([*told, *left], key=_offset), *elsewhere)
    known, remaining = {d.message for d in findings}, {d.message for d in left}
    made: list[Diagnostic] = []
    for finding in findings:
        if _is_foreign_syntax(finding, source):
            made += told  # Insert all of them at the position of the first.
            told = []
        elif finding.message in remaining or not _within(finding, source, places):
            made.append(finding)  # The others are consequences of repaired errors.
    return (*made, *(d for d in left if d.message not in known))


def _within(finding: Diagnostic, source: Source, places: Sequence[tuple[int, int]]) -> bool:
    """Return whether `finding` is an error that starts in one of the repaired ranges."""
    span = finding.span
    if span is None or span.source is not source or not _is_error(finding):
        return False
    return any(start <= span.start <= end for start, end in places)


def _is_foreign_syntax(finding: Diagnostic, source: Source) -> bool:
    return bool(finding.edits) and finding.span is not None and finding.span.source is source


def _is_error(finding: Diagnostic) -> bool:
    return finding.severity is Severity.ERROR


def _offset(finding: Diagnostic) -> int:
    return 0 if finding.span is None else finding.span.start


def _repair_diagnostics(repaired: _RepairResult, source: Source) -> list[Diagnostic]:
    # Imported lazily; valid programs do not need it.
    from ..frontend.foreign_syntax import report_repairs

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
        for problem in report_repairs(source.text, repaired.text, repaired.steps)
    ]


def _map_to_original(finding: Diagnostic, source: Source, repaired: _RepairResult) -> Diagnostic:
    """Map a diagnostic about the repaired source to its position in the original."""
    span = finding.span
    if span is None or repaired.program is None or span.source is not repaired.program.source:
        return finding
    start, end = (repaired.text.origin[place] for place in (span.start, span.end))
    return replace(finding, span=Span(source, start, max(end, start)), edits=())


def _repair(text: str, path: str, program: Program | None) -> _RepairResult:
    """Repair the syntax errors first, then the undefined names."""
    from ..frontend.foreign_syntax import RepairStep, TrackedText

    steps, state = list[RepairStep](), TrackedText.original(text)
    if program is None:
        result = repair_syntax(text)
        steps, state = result.steps, result.repaired
        program = load_text(state.text, path).program if steps else None
    for _ in range(_ROUNDS):
        found = None if program is None else _first_foreign_name(program, state.text, path)
        if found is None or found.span is None:
            break
        places = tuple(map(state.place, found.edits))
        upon = frozenset[int]().union(*map(state.authors, found.edits))
        start, end = state.origin[found.span.start], state.origin[found.span.end]
        told = SyntaxProblem(found.code, found.message, start, max(end, start), found.hint)
        steps.append(RepairStep(told, places, upon))
        state = state.changed(found.edits, len(steps) - 1)
        program = load_text(state.text, path).program
    return _RepairResult(steps, state, program)


def _first_foreign_name(program: Program, text: str, path: str) -> Diagnostic | None:
    """Return the first diagnostic about a foreign name whose edits leave a source that parses."""
    context = CheckContext(program, Manifest())
    for found in (*check_names(context), *check_stray(context), *check_type_misuse(context)):
        own = found.span is not None and found.span.source is program.source
        if own and found.edits and load_text(apply_edits(text, found.edits), path).program:
            return found
    return None
