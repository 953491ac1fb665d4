"""What a running Python function can know about its call, in a thread or in a worker process."""

from __future__ import annotations

import math
import time
from collections.abc import Callable

from ...values import Value


class CallState:
    """One call of a function, which receives this if it has the parameter `soma_attempt`.

    Functions may use `key`, `number`, `stop_requested` and `seconds_left`. `emit` passes on a value
    that a generator has yielded, and blocks until the node has taken it.
    """

    def __init__(self, key: str | None = None, number: int = 1, seconds: float = math.inf) -> None:
        self.key = key
        self.number = number
        self.stop_requested = False
        self.emit: Callable[[Value], None] | None = None
        self._deadline = time.monotonic() + seconds
        self._is_interrupted = False
        self._cancel: Callable[[], object] | None = None

    def seconds_left(self) -> float:
        """Return the time until the call's timeout."""
        return max(0.0, self._deadline - time.monotonic())

    def interrupt(self) -> None:
        """Request a stop, and cancel the function if it is async. Any thread may call this."""
        self.stop_requested = self._is_interrupted = True
        if self._cancel is not None:
            self._cancel()

    def on_interrupt(self, cancel: Callable[[], object]) -> None:
        """Set the function that `interrupt` calls, and call it if that has happened already."""
        self._cancel = cancel
        if self._is_interrupted:
            cancel()
