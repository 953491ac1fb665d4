"""The text and JSON reports that `check` prints on stdout."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import replace

from ..frontend.diagnostic_renderer import render
from ..frontend.diagnostics import Diagnostic, Severity

OWN_PREFIX = ("advisory: ", "✓ ")  # printed without a severity label


def line(diagnostic: Diagnostic) -> str:
    """Format a diagnostic for the text report: `warning: …`, `note: …` or `error: …`."""
    if diagnostic.message.startswith(OWN_PREFIX):
        return diagnostic.message
    return f"{diagnostic.severity.value}: {diagnostic.message}"


def text_report(diagnostics: Sequence[Diagnostic]) -> str:
    """Return the short report: warnings and notes, then errors, then the summary line."""
    lines = [text for d in _errors_last(diagnostics) for text in (line(d), *d.notes)]
    return "\n".join([*lines, _summary_line(diagnostics), ""])


def full_report(diagnostics: Sequence[Diagnostic], footer: str = "", colour: bool = False) -> str:
    """Return each diagnostic with its source excerpt, `footer`, and the number of each severity."""
    lines = []
    for d in _errors_last(diagnostics):
        is_plain = d.severity is Severity.NOTE and not d.code.startswith("A")
        if is_plain or d.message.startswith(OWN_PREFIX):
            lines += [line(d), *d.notes]
        else:
            lines.append(render(d, colour=colour))
    counted = [replace(d, counted=d.severity is Severity.WARNING) for d in diagnostics]
    return "\n".join([*lines, footer + _summary_line(counted), ""])


def _errors_last(diagnostics: Sequence[Diagnostic]) -> list[Diagnostic]:
    return sorted(diagnostics, key=lambda d: d.severity is Severity.ERROR)


def _summary_line(diagnostics: Sequence[Diagnostic]) -> str:
    others = [d for d in diagnostics if d.severity is not Severity.ERROR]
    errors, warnings = len(diagnostics) - len(others), sum(d.counted for d in others)
    if errors:
        return f"✗ {errors} error(s), {warnings} warning(s)."
    if warnings:
        return f"✓ {warnings} warning(s), no errors."
    if others:
        return f"✓ All checks passed ({len(others)} note{'s' if len(others) > 1 else ''})."
    return "✓ All checks passed."


def json_report(diagnostics: Sequence[Diagnostic]) -> str:
    """Return the report as indented JSON with sorted keys. Notes are listed as warnings."""
    errors = [d for d in diagnostics if d.severity is Severity.ERROR]
    others = [d for d in diagnostics if d.severity is not Severity.ERROR]
    report = {
        "error_count": len(errors),
        "errors": [
            {"fix": d.fix or "", "kind": d.kind, "level": "error", "message": d.message}
            for d in errors
        ],
        "passed": not errors,
        "warning_count": len(others),
        "warnings": [
            {"fix": d.fix or "", "level": "warning", "message": "\n".join((line(d), *d.notes))}
            for d in others
        ],
    }
    return json.dumps(report, indent=2, sort_keys=True, ensure_ascii=False) + "\n"
