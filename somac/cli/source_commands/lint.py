"""`soma lint`: reports style issues and likely mistakes."""

from __future__ import annotations

from functools import partial

from ...linter import json_report, lint, text_report
from ...load import load
from ..base.process_setup import with_deep_stack
from ..base.terminal import print_stdout, report_diagnostics


def lint_program(path: str, as_json: bool) -> int:
    """Run `soma lint FILE [--json]`. Return 1 if the file does not load, otherwise always 0."""
    return with_deep_stack(partial(_lint, path, as_json))


def _lint(path: str, as_json: bool) -> int:
    loaded = load(path)
    if report_diagnostics(loaded.diagnostics) or loaded.program is None:
        return 1
    found = lint(loaded.program)
    print_stdout(json_report(found) if as_json else text_report(found, path))
    return 0
