"""The terminal of a command: results, errors, progress and interactive input."""

import io
import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from ..core.base.standard_streams import replace_closed_streams
lazy from .status_line import StatusLine

INTERRUPTED = 130
BROKEN_PIPE = 141
PROMPT = "soma> "
MORE = "  ... "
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


def prepare_streams() -> None:
    """Make stdout and stderr UTF-8 regardless of the locale, escaping unencodable characters."""
    replace_closed_streams()
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(encoding="utf-8", errors="backslashreplace")


def broken_pipe_exit_code() -> int:
    """Discard further output and return the exit code for a closed stdout pipe."""
    sys.stdout = io.StringIO()  # so that the final flush does not fail
    return BROKEN_PIPE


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
        with StatusLine(PROGRESS_AFTER_SECONDS) as line, line.showing(describe):
            _STATUS_LINES.append(line)
            try:
                yield
            finally:
                _STATUS_LINES.clear()
    else:
        yield


def next_input(has_open_bracket: Callable[[str], bool]) -> str | None:
    """Read lines until all brackets are closed or a line is empty. Return None at end of input."""
    lines: list[str] = []
    while (line := _next_line(MORE if lines else PROMPT)) is not None:
        lines.append(line.rstrip("\n"))
        text = "\n".join(lines)
        if not line.strip() or text.lstrip().startswith(":") or not has_open_bracket(text):
            break
    return "\n".join(lines) if lines else None


def _next_line(prompt: str) -> str | None:
    try:
        if sys.stdin.isatty():
            return input(prompt)
        line = sys.stdin.readline()
        return line if line else None
    except EOFError, KeyboardInterrupt:
        return None
