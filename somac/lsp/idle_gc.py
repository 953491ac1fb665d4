"""When the language server looks for cyclic garbage: while nobody types.

The collector holds all threads up while it goes through the trees of a large program, for a tenth
of a second or more. Left to itself it does so after each study, just when the next key comes.
"""

from __future__ import annotations

import asyncio
import gc

IDLE_SECONDS = 2.0
"""How long nobody has typed before garbage is collected."""
MOST_STUDIES = 30
"""After so many studies it is collected anyway, which bounds the memory of who never pauses."""


class IdleGcScheduler:
    """Takes the place of Python's own schedule, once `begin` has been called."""

    def __init__(self) -> None:
        self._studies = 0
        self._timer: asyncio.TimerHandle | None = None

    def begin(self) -> None:
        """What is loaded by now stays to the end, and need not be looked at again."""
        gc.freeze()
        gc.disable()

    def typed(self) -> None:
        """Somebody is at work: the pause begins anew."""
        if self._timer is not None:
            self._timer.cancel()
        self._timer = asyncio.get_running_loop().call_later(IDLE_SECONDS, self._collect)

    def analyzed(self) -> None:
        """A study has left its garbage."""
        self._studies += 1
        if self._studies >= MOST_STUDIES:
            self._collect()

    def _collect(self) -> None:
        self._studies = 0
        gc.collect()
