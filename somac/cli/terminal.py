"""What the commands say on the terminal besides a program's own output."""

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
    """A line of result, on stdout."""
    print(text)


def print_error(message: str) -> None:
    """An error without a place in a source file: `error: …` on stderr."""
    sys.stdout.flush()
    print(f"error: {message}", file=sys.stderr)


def print_stderr(text: str) -> None:
    """A line on stderr that is no error."""
    sys.stdout.flush()
    print(text, file=sys.stderr)


def print_hint(found: Diagnostic) -> None:
    """The hint and the fix of a finding, below an error that has been shown otherwise."""
    print_stderr(f"  = hint: {found.hint or found.message}")
    if found.fix:
        print_stderr(f"  = fix: {found.fix}")


def use_colour() -> bool:
    """Whether stderr is a terminal that wants colours (NO_COLOR is honoured)."""
    return sys.stderr.isatty() and "NO_COLOR" not in os.environ


def report_diagnostics(diagnostics: Iterable[Diagnostic]) -> bool:
    """Prints diagnostics on stderr, with source line and caret; True when one is an error."""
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
    """Shows on a terminal that something lasts, once it has lasted a second. The text of `what` is
    asked for again and again."""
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
    """`stream` is the terminal itself: explored programs have another stderr."""
    started = time.monotonic()
    if done.wait(PROGRESS_AFTER_SECONDS):
        return
    while not done.wait(0.2):
        seconds = f"{time.monotonic() - started:.0f}"
        print(f"\r\033[K{what} … {seconds} s", end="", file=stream, flush=True)
    print("\r\033[K", end="", file=stream, flush=True)
