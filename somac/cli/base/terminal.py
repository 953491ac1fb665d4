"""Terminal output of the commands: results, errors, diagnostics and progress."""

import os
import sys
from collections.abc import Iterable

from somart.operator_commands.terminal import print_error, print_stderr, print_stdout, progress
lazy from somart.core.model.error_location import render_error
lazy from somart.core.txn.program import ProgramSpec

lazy from ...frontend.diagnostic_renderer import render
lazy from ...frontend.diagnostics import Diagnostic, Severity

__all__ = [
    "print_error",
    "print_hint",
    "print_stderr",
    "print_stdout",
    "progress",
    "report_diagnostics",
    "report_failure",
    "use_colour",
]


def print_hint(found: Diagnostic) -> None:
    """Print a diagnostic's hint and fix, below an error that has already been printed."""
    print_stderr(f"  = hint: {found.hint or found.message}")
    if found.fix:
        print_stderr(f"  = fix: {found.fix}")


def use_colour() -> bool:
    """Return whether stderr is a terminal and NO_COLOR is not set."""
    return sys.stderr.isatty() and "NO_COLOR" not in os.environ


def report_diagnostics(diagnostics: Iterable[Diagnostic]) -> bool:
    """Print diagnostics on stderr with source excerpts. Return whether any is an error."""
    sys.stdout.flush()
    failed = False
    for diagnostic in diagnostics:
        print(render(diagnostic, colour=use_colour()), file=sys.stderr)
        failed = failed or diagnostic.severity is Severity.ERROR
    return failed


def report_failure(error: BaseException, spec: ProgramSpec) -> int:
    """Print a runtime error with its location and return the exit code."""
    if isinstance(error.__cause__, BrokenPipeError):
        raise error.__cause__
    sys.stdout.flush()
    sys.stderr.write(render_error(error, spec.source_map))
    return 1
