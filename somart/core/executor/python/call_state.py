"""What a running Python function can know about its call, in a thread or in a worker process."""

import math
import threading
import time
from collections.abc import Callable
lazy from ssl import SSLContext

from ...base.tls_clients import client_context
from ...values import Value


class CallEnded(OSError):
    """The node no longer serves a call."""

    def __init__(self) -> None:
        super().__init__("the call has ended, so its files can no longer be used")


class CallState:
    """One call of a function, which receives this if it has the parameter `soma_attempt`.

    Functions may use `key`, `number`, `stop_requested`, `seconds_left` and `tls_context`.
    `exchange` sends a message to the node, and blocks until its reply. If the call `emits`, the
    node wants the values of a generator as they come.
    """

    def __init__(self, key: str | None = None, number: int = 1, seconds: float = math.inf) -> None:
        self.key = key
        self.number = number
        self.stop_requested = False
        self.emits = False
        self.exchange: Callable[[object], Value] | None = None
        self._exchanging = threading.Lock()
        self._deadline = time.monotonic() + seconds
        self._is_interrupted = False
        self._cancel: Callable[[], object] | None = None

    def seconds_left(self) -> float:
        """Return the time until the call's timeout."""
        return max(0.0, self._deadline - time.monotonic())

    def tls_context(self) -> SSLContext:
        """Return a new context that verifies servers as the node's own connections do."""
        return client_context()

    def request(self, message: object) -> Value:
        """Return the node's reply. Any thread may call this. Raises CallEnded."""
        with self._exchanging:
            if self.exchange is None or self._is_interrupted:
                raise CallEnded
            reply = self.exchange(message)
        if self._is_interrupted:
            raise CallEnded
        return reply

    def end(self) -> None:
        """Reject further requests, as from a stream that the function has kept."""
        with self._exchanging:
            self.exchange = None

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
