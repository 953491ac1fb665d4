"""Limits on concurrent outgoing requests, in all and per host, so that no host can take all."""

import math
from collections import Counter
from collections.abc import AsyncIterator, Hashable, Iterator
from contextlib import asynccontextmanager, contextmanager
from weakref import WeakKeyDictionary

lazy import trio

from ..core.base import limits, system
from ..core.context.job_context import ATTEMPT

_by_loop: WeakKeyDictionary[trio.lowlevel.TrioToken, ConnectionLimits] = WeakKeyDictionary()


def connection_limits() -> ConnectionLimits:
    """Return the limits of the running event loop."""
    loop = trio.lowlevel.current_trio_token()
    if loop not in _by_loop:
        _by_loop[loop] = ConnectionLimits(_most_connections())
    return _by_loop[loop]


def _most_connections() -> int:
    """Return the total limit, which leaves half of the file descriptors to the rest of the node."""
    files = system.soft_limit("NOFILE")
    if files is None:
        return limits.HTTP_CONNECTIONS
    return min(limits.HTTP_CONNECTIONS, files // 2)


class ConnectionLimits:
    """Admits requests in FIFO order, first for their host and then for the node."""

    def __init__(self, total: int) -> None:
        self._all = trio.CapacityLimiter(total)
        self._per_host = min(limits.HTTP_HOST_CONNECTIONS, total // 2)
        self._hosts: dict[Hashable, trio.CapacityLimiter] = {}
        self._requests: Counter[Hashable] = Counter()
        """The running and waiting requests of each host."""
        self._admitted: set[trio.lowlevel.Task] = set()

    @asynccontextmanager
    async def admit(self, host: Hashable, timer: trio.CancelScope) -> AsyncIterator[None]:
        """Hold a connection to `host` during the block. `timer` times the request."""
        task = trio.lowlevel.current_task()
        if task in self._admitted:  # from a stream's lambda: waiting could deadlock
            yield
            return
        if host not in self._hosts:
            self._hosts[host] = trio.CapacityLimiter(self._per_host)
        self._requests[host] += 1
        try:
            async with _acquired(self._hosts[host], timer), _acquired(self._all, timer):
                self._admitted.add(task)
                yield
        finally:
            self._admitted.discard(task)
            self._requests[host] -= 1
            if not self._requests[host]:
                del self._requests[host], self._hosts[host]


@asynccontextmanager
async def _acquired(limiter: trio.CapacityLimiter, timer: trio.CancelScope) -> AsyncIterator[None]:
    """Hold a token of `limiter`. In a job, waiting for it counts against no timeout."""
    if limiter.available_tokens:
        limiter.acquire_nowait()
    elif (attempt := ATTEMPT.get()) is None:
        await limiter.acquire()
    else:
        with _paused(timer), attempt.queued(idle=True):
            await limiter.acquire()
    try:
        yield
    finally:
        limiter.release()


@contextmanager
def _paused(timer: trio.CancelScope) -> Iterator[None]:
    left, timer.deadline = timer.deadline - trio.current_time(), math.inf
    try:
        yield
    finally:
        timer.deadline = trio.current_time() + left
