"""Terminal output of the commands: results, errors, diagnostics and progress."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ..frontend.diagnostics import Diagnostic
    from .status_line import StatusLine

PROGRESS_AFTER_SECONDS = 1.0

_STATUS_LINES: list[StatusLine] = []
"""The line of the outermost `progress` block, while one runs on a terminal."""


def print_stdout(text: str) -> None:
    """Print a line of output on stdout."""
    print(text)


def print_error(message: str) -> None:
    """Print `error: …` on stderr, for an error that has no source location."""
    sys.stdout.flush()
    print(f"error: {message}", file=sys.stderr)


def print_stderr(text: str) -> None:
    """Print an informational line on stderr."""
    sys.stdout.flush()
    print(text, file=sys.stderr)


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
    from ..frontend.diagnostic_renderer import render
    from ..frontend.diagnostics import Severity

    sys.stdout.flush()
    failed = False
    for diagnostic in diagnostics:
        print(render(diagnostic, colour=use_colour()), file=sys.stderr)
        failed = failed or diagnostic.severity is Severity.ERROR
    return failed


@contextmanager
def progress(what: object) -> Iterator[None]:
    """Show a progress line on a terminal once the block has run for a second.

    `what` is a function that returns the text, or is converted to a string, again for each update.
    An empty text hides the line. An inner block replaces the text of an outer one while it runs.
    """
    describe = what if callable(what) else what.__str__
    if _STATUS_LINES:
        with _STATUS_LINES[0].showing(describe):
            yield
    elif sys.stderr.isatty() and os.environ.get("TERM") != "dumb":
        from .status_line import StatusLine

        with StatusLine(PROGRESS_AFTER_SECONDS) as line, line.showing(describe):
            _STATUS_LINES.append(line)
            try:
                yield
            finally:
                _STATUS_LINES.clear()
    else:
        yield
