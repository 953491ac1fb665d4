"""Accepting connections while the process has run out of file descriptors."""

import errno
import math
from collections.abc import Callable

import trio

from .system import soft_limit

RETRY_SECONDS = 0.1
WARNING_SECONDS = 60.0
"""The minimum interval between two warnings of a listener."""

_EXHAUSTED = (errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.ENOBUFS)


class RetryingListener[StreamT: trio.abc.AsyncResource](trio.abc.Listener[StreamT]):
    """Waits for free descriptors, as `trio.serve_listeners` does, but without its tracebacks."""

    def __init__(self, listener: trio.abc.Listener[StreamT], log: Callable[[str], None]) -> None:
        self._listener = listener
        self._log = log
        self._warned_at = -math.inf

    async def accept(self) -> StreamT:
        while True:
            try:
                return await self._listener.accept()
            except OSError as error:
                if error.errno not in _EXHAUSTED:
                    raise
                self._warn(error)
            await trio.sleep(RETRY_SECONDS)

    def _warn(self, error: OSError) -> None:
        if trio.current_time() - self._warned_at < WARNING_SECONDS:
            return
        self._warned_at = trio.current_time()
        line = f"warning: new connections must wait until others close: {error.strerror}"
        if error.errno == errno.EMFILE:
            line += f" (the limit is {soft_limit('NOFILE')}): raise `ulimit -n`"
        self._log(line)

    async def aclose(self) -> None:
        await self._listener.aclose()
