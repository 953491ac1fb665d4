"""Scheduling of the language server's cyclic garbage collection for idle periods.

Collecting the syntax trees of a large program blocks all threads for 0.1 s or more. By default that
would happen after each analysis, just as the next keystroke arrives.
"""

import asyncio
import gc

IDLE_SECONDS = 2.0
"""The time without typing after which garbage is collected."""
MOST_STUDIES = 30
"""Garbage is also collected after this many analyses, to bound memory if typing never pauses."""


class IdleGcScheduler:
    """A replacement for Python's automatic garbage collection, active after `begin`."""

    def __init__(self) -> None:
        self._studies = 0
        self._timer: asyncio.TimerHandle | None = None

    def begin(self) -> None:
        """Disable automatic collection, and exempt the long-lived objects loaded so far."""
        gc.freeze()
        gc.disable()

    def typed(self) -> None:
        """Restart the idle timer after an edit."""
        if self._timer is not None:
            self._timer.cancel()
        self._timer = asyncio.get_running_loop().call_later(IDLE_SECONDS, self._collect)

    def analyzed(self) -> None:
        """Count a finished analysis, and collect garbage if the limit is reached."""
        self._studies += 1
        if self._studies >= MOST_STUDIES:
            self._collect()

    def _collect(self) -> None:
        self._studies = 0
        gc.collect()
