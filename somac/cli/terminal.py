"""Terminal output of the commands: results, errors, diagnostics and progress."""

from __future__ import annotations

import os
import sys
import threading
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, TextIO

if TYPE_CHECKING:
    from ..frontend.diagnostics import Diagnostic

PROGRESS_AFTER_SECONDS = 1.0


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

    `what` is converted to a string again for each update.
    """
    if not sys.stderr.isatty():
        yield
        return
    done = threading.Event()
    thread = threading.Thread(target=_tick, args=(what, done, sys.stderr), daemon=True)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


def _tick(what: object, done: threading.Event, stream: TextIO) -> None:
    """Update the progress line. `stream` is the real stderr, which exploration redirects."""
    started = time.monotonic()
    if done.wait(PROGRESS_AFTER_SECONDS):
        return
    while not done.wait(0.2):
        seconds = f"{time.monotonic() - started:.0f}"
        print(f"\r\033[K{what} … {seconds} s", end="", file=stream, flush=True)
    print("\r\033[K", end="", file=stream, flush=True)
