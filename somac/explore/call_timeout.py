"""A timeout for explored calls, because a handler may loop forever on some inputs."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager

from somart.base.system import cpu_clock

SECONDS = 1.0
"""CPU time allowed for one call. A typical call takes a few microseconds."""


class HandlerTimeout(BaseException):
    """Raised asynchronously in the exploring thread, inside the call that timed out."""


class Watchdog:
    """A watchdog for the exploring thread.

    `begun` counts the calls started, so that a stalled call can be detected. `busy` is set while a
    handler runs.
    """

    def __init__(self) -> None:
        self.begun = 0
        self.busy = False

    @contextmanager
    def watching(self) -> Iterator[None]:
        """Interrupt any call inside the block that runs too long with `HandlerTimeout`."""
        done, thread = threading.Event(), threading.get_ident()
        watch = threading.Thread(target=self._watch, args=(done, thread), daemon=True)
        watch.start()
        try:
            yield
        finally:
            done.set()
            watch.join()

    def _watch(self, done: threading.Event, thread: int) -> None:
        clock = cpu_clock(thread)
        call, since = -1, 0.0
        while not done.wait(SECONDS / 4):
            now = clock()
            if self.begun != call or not self.busy:
                call, since = self.begun, now
            elif now - since > SECONDS:
                import ctypes  # Rarely needed.

                ctypes.pythonapi.PyThreadState_SetAsyncExc(
                    ctypes.c_ulong(thread), ctypes.py_object(HandlerTimeout)
                )
                call = -1
