"""The text and JSON reports that `check` prints on stdout.

These are pure functions of the diagnostics. Advice (codes `A…`) is not included: the command line
prints it on stderr.
"""

from __future__ import annotations

import json
from collections.abc import Sequence

from ..frontend.diagnostics import Diagnostic, Severity

OWN_PREFIX = ("advisory: ", "✓ ")  # printed without a severity label


def line(diagnostic: Diagnostic) -> str:
    """Format a diagnostic for the text report: `warning: …`, `note: …` or `error: …`."""
    if diagnostic.message.startswith(OWN_PREFIX):
        return diagnostic.message
    return f"{diagnostic.severity.value}: {diagnostic.message}"


def text_report(diagnostics: Sequence[Diagnostic]) -> str:
    """Return the report: warnings and notes, then errors, then the summary line."""
    return "".join(text for text, _ in text_parts(diagnostics))


def text_parts(diagnostics: Sequence[Diagnostic]) -> list[tuple[str, Diagnostic | None]]:
    """Return the text report as (text, diagnostic) pairs. The summary's diagnostic is None."""
    errors = [d for d in diagnostics if d.severity is Severity.ERROR]
    others = [d for d in diagnostics if d.severity is not Severity.ERROR]
    parts: list[tuple[str, Diagnostic | None]] = [
        ("".join(f"{text}\n" for text in (line(d), *d.notes)), d) for d in (*others, *errors)
    ]
    parts.append((f"{_summary_line(len(errors), others)}\n", None))
    return parts


def _summary_line(errors: int, others: Sequence[Diagnostic]) -> str:
    warnings = sum(d.counted for d in others)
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
