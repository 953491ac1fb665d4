"""The last line of a terminal, on which a long command shows its progress."""

import os
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, redirect_stderr, redirect_stdout, suppress
from typing import Any, Self, TextIO, cast

from ..core.base.system import IS_LINUX

UPDATE_SECONDS = 0.2
_ERASE = "\r\033[K"
_DEFAULT_COLUMNS = 80
_WRITING = threading.RLock()  # reentrant, because a signal handler may print

if IS_LINUX:  # A process that is forked during a write would inherit locked streams.
    os.register_at_fork(
        before=_WRITING.acquire, after_in_parent=_WRITING.release, after_in_child=_WRITING.release
    )


class _Updater(threading.Thread):
    is_fork_safe = True  # see `somac/verify/prover/smt/workers.py`


class StatusLine:
    """A context in which a thread updates the line, from `delay` seconds on.

    The command's own output erases the line first, so that the two never mix.
    """

    def __init__(self, delay: float) -> None:
        self._delay = delay
        self._terminal = sys.stderr
        self._texts: list[Callable[[], object]] = []
        self._is_drawn = False
        self._is_mid_line = False
        self._done = threading.Event()
        self._thread = _Updater(target=self._update, daemon=True)
        self._redirections = ExitStack()

    def __enter__(self) -> Self:
        enter = self._redirections.enter_context
        enter(redirect_stderr(cast(TextIO, _SharedStream(sys.stderr, self))))
        if sys.stdout.isatty():
            enter(redirect_stdout(cast(TextIO, _SharedStream(sys.stdout, self))))
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._done.set()
        self._redirections.close()
        self._thread.join()
        self._draw("")

    @contextmanager
    def showing(self, describe: Callable[[], object]) -> Iterator[None]:
        """Take the text from `describe` for the duration of the block."""
        self._texts.append(describe)
        try:
            yield
        finally:
            self._texts.remove(describe)

    def write(self, stream: TextIO, text: str) -> int:
        """Write the command's own output. The line stays hidden until that ends in a newline."""
        with _WRITING:
            self._draw("")
            if text:
                self._is_mid_line = not text.endswith("\n")
            return stream.write(text)

    def _update(self) -> None:
        started = time.monotonic()
        self._done.wait(self._delay)
        while not self._done.wait(UPDATE_SECONDS):
            text = "".join(str(describe()) for describe in self._texts[-1:])
            with _WRITING:
                if not self._is_mid_line:
                    self._draw(text and f"{text} … {time.monotonic() - started:.0f} s")

    def _draw(self, text: str) -> None:
        """Replace the line. It is cut to the terminal's width, since only one row can be erased."""
        if text or self._is_drawn:
            with suppress(OSError):  # the terminal was closed
                columns = os.get_terminal_size(self._terminal.fileno()).columns or _DEFAULT_COLUMNS
                print(_ERASE + text[: columns - 1], end="", file=self._terminal, flush=True)
        self._is_drawn = bool(text)


class _SharedStream:
    """A stream that shares its terminal with a status line."""

    def __init__(self, stream: TextIO, line: StatusLine) -> None:
        self._stream = stream
        self._line = line

    def write(self, text: str) -> int:
        return self._line.write(self._stream, text)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)
