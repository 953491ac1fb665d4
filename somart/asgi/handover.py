"""The handover of a data directory from a stopping worker to its successor, as at a reload."""

import signal
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from types import FrameType

from ..core.base import limits

STOPPING = "soma.stopping"
"""A file that is in the data directory while the worker that has it open is stopping."""


def mark(marker: Path) -> None:
    with suppress(OSError):  # a program without persistent slots has no directory
        marker.touch(0o600)


def unmark(marker: Path) -> None:
    with suppress(OSError):
        marker.unlink()


def is_stopping(marker: Path) -> bool:
    """Return whether it is worth waiting for the process that has the data directory."""
    try:
        return time.time() - marker.stat().st_mtime < limits.WORKER_HANDOVER_SECONDS
    except OSError:
        return False


@contextmanager
def on_sigterm(act: Callable[[], None]) -> Iterator[None]:
    """Call `act` before the server's handler. ASGI reports a shutdown only after all requests."""
    before = signal.getsignal(signal.SIGTERM)
    if not callable(before) or threading.current_thread() is not threading.main_thread():
        yield
        return

    def handler(number: int, frame: FrameType | None) -> None:
        act()
        before(number, frame)

    signal.signal(signal.SIGTERM, handler)
    try:
        yield
    finally:
        if signal.getsignal(signal.SIGTERM) is handler:
            signal.signal(signal.SIGTERM, before)
