"""The text and JSON reports that `check` prints on stdout."""

import json
from collections.abc import Sequence
from pathlib import Path

from ..frontend.diagnostic_renderer import render
from ..frontend.diagnostics import Diagnostic, Severity
from ..frontend.manifest_file import MANIFEST
from ..frontend.source import NOWHERE, Source
lazy from .codes import CODES

_UNREADABLE_MANIFEST = "E270"


def line(diagnostic: Diagnostic) -> str:
    """Format a diagnostic for the text report: `warning: …`, `note: …` or `error: …`."""
    return f"{diagnostic.severity.value}: {diagnostic.message}"


def full_report(diagnostics: Sequence[Diagnostic], footer: str = "", colour: bool = False) -> str:
    """Return each diagnostic with its source excerpt, `footer`, and the number of each severity."""
    lines = []
    for d in _errors_last(diagnostics):
        if d.severity is Severity.NOTE:
            lines += [line(d), *d.notes]
        else:
            lines.append(render(d, colour=colour))
    return "\n".join([*lines, footer + _summary_line(diagnostics), ""])


def _errors_last(diagnostics: Sequence[Diagnostic]) -> list[Diagnostic]:
    return sorted(diagnostics, key=lambda d: d.severity is Severity.ERROR)


def _summary_line(diagnostics: Sequence[Diagnostic]) -> str:
    others = [d for d in diagnostics if d.severity is not Severity.ERROR]
    errors = len(diagnostics) - len(others)
    warnings = sum(d.severity is Severity.WARNING for d in others)
    if errors:
        return f"✗ {errors} error(s), {warnings} warning(s)."
    if warnings:
        return f"✓ {warnings} warning(s), no errors."
    if others:
        return f"✓ All checks passed ({len(others)} note{'s' if len(others) > 1 else ''})."
    return "✓ All checks passed."


def json_report(diagnostics: Sequence[Diagnostic], path: str = "", strict: bool = False) -> str:
    """Return the report as indented JSON with sorted keys. Notes are listed as warnings.

    A diagnostic about no particular line is placed at the start of the file `path`.
    """
    errors = [d for d in diagnostics if d.severity is Severity.ERROR]
    others = [d for d in diagnostics if d.severity is not Severity.ERROR]
    report = {
        "error_count": len(errors),
        "errors": [
            {"kind": d.kind, "level": "error", "message": d.message, **_details(d, path)}
            for d in errors
        ],
        "passed": not fails(diagnostics, strict),
        "warning_count": len(others),
        "warnings": [
            {"level": "warning", "message": "\n".join((line(d), *d.notes)), **_details(d, path)}
            for d in others
        ],
    }
    return json.dumps(report, indent=2, sort_keys=True, ensure_ascii=False) + "\n"


def fails(diagnostics: Sequence[Diagnostic], strict: bool) -> bool:
    """Return whether there is an error or, if `strict`, a warning."""
    failing = (Severity.ERROR, Severity.WARNING) if strict else (Severity.ERROR,)
    return any(d.severity in failing for d in diagnostics)


def _details(diagnostic: Diagnostic, path: str) -> dict[str, object]:
    span = diagnostic.span or NOWHERE
    if diagnostic.code == _UNREADABLE_MANIFEST:
        path = str(Path(path).parent / MANIFEST)
    return {
        "code": diagnostic.code,
        "severity": diagnostic.severity.value,
        "file": span.source.path or path,
        "range": _range(span.source, span.start, span.end),
        "fix": diagnostic.fix or diagnostic.hint or _general_fix(diagnostic),
        "hint": diagnostic.hint or "",
        "edits": [
            {"range": _range(span.source, edit.start, edit.end), "text": edit.text}
            for edit in diagnostic.edits
        ],
    }


def _general_fix(diagnostic: Diagnostic) -> str:
    """Return the manual's advice, for a diagnostic that has none of its own."""
    if diagnostic.severity is Severity.NOTE:
        return ""
    code = diagnostic.code
    advice = CODES[code].explanation.partition("\n\n")[0] if code in CODES else ""
    return f"{advice} See `soma explain {code}`.".lstrip()


def _range(source: Source, start: int, end: int) -> dict[str, dict[str, int]]:
    """Return a range whose lines and columns count characters from 1. The end is exclusive."""
    return {
        name: dict(
            zip(("line", "column"), source.position(min(offset, len(source.text))), strict=True)
        )
        for name, offset in (("start", start), ("end", end))
    }
