"""Ends calls that do not end by themselves: a handler may loop for ever on some data."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

SECONDS = 1.0
"""Of processor time, for one call; others take a few microseconds."""


class HandlerTimeout(BaseException):
    """Raised in the thread that explores, inside of the call that takes too long."""


class Watchdog:
    """Watches the thread that explores. `begun` counts its calls, so that it is seen when one of
    them goes on and on; `busy` is set while a handler runs."""

    def __init__(self) -> None:
        self.begun = 0
        self.busy = False

    @contextmanager
    def watching(self) -> Iterator[None]:
        """Within the block, a call that takes too long ends with Endless."""
        done, thread = threading.Event(), threading.get_ident()
        watch = threading.Thread(target=self._watch, args=(done, thread), daemon=True)
        watch.start()
        try:
            yield
        finally:
            done.set()
            watch.join()

    def _watch(self, done: threading.Event, thread: int) -> None:
        clock = time.pthread_getcpuclockid(thread)
        call, since = -1, 0.0
        while not done.wait(SECONDS / 4):
            now = time.clock_gettime(clock)
            if self.begun != call or not self.busy:
                call, since = self.begun, now
            elif now - since > SECONDS:
                import ctypes  # hardly ever needed

                ctypes.pythonapi.PyThreadState_SetAsyncExc(
                    ctypes.c_ulong(thread), ctypes.py_object(HandlerTimeout)
                )
                call = -1
