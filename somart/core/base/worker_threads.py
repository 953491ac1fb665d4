"""Worker threads for slow work that others can delay (design/execution.md).

trio's default threads are left to the node's own disk: commits, files and imports.
"""

import math
from collections.abc import Callable
from contextlib import suppress
from enum import Enum, auto

import trio

from . import limits


class Work(Enum):
    """A kind of work, which never waits for a thread of another kind."""

    PASSWORDS = auto()
    LOOKUPS = auto()
    UNTRUSTED_LOOKUPS = auto()
    PEER_LOOKUPS = auto()
    LOGINS = auto()
    PROVIDER_KEYS = auto()
    TELEMETRY = auto()
    WORKBOOKS = auto()
    DATABASE = auto()


_THREADS = {
    Work.PASSWORDS: limits.WORKERS,
    Work.LOOKUPS: limits.LOOKUP_THREADS,
    Work.UNTRUSTED_LOOKUPS: limits.LOOKUP_THREADS,
    Work.PEER_LOOKUPS: limits.LOOKUP_THREADS,
    Work.LOGINS: limits.LOGIN_THREADS,
    Work.PROVIDER_KEYS: limits.BACKGROUND_THREADS,
    Work.TELEMETRY: limits.BACKGROUND_THREADS,
    Work.WORKBOOKS: limits.BACKGROUND_THREADS,
    Work.DATABASE: math.inf,  # each pool limits its own, so a dead shard holds up no other
}
_limiters = trio.lowlevel.RunVar[dict[Work, trio.CapacityLimiter]]("thread limiters")


async def in_thread[T](
    kind: Work, function: Callable[..., T], *args: object, abandon_on_cancel: bool = False
) -> T:
    """Call a function in a thread of its kind. An abandoned one keeps it until it returns."""
    limiters = _limiters.get({})
    if kind not in limiters:
        limiters[kind] = trio.CapacityLimiter(_THREADS[kind])
        _limiters.set(limiters)
    return await trio.to_thread.run_sync(
        function, *args, abandon_on_cancel=abandon_on_cancel, limiter=limiters[kind]
    )


async def keep_spare_thread() -> None:
    """Keep one of trio's threads from ending, so that a quiet node starts none for a request."""
    while True:
        # trio reuses the thread that was idle last, so the others still end.
        with suppress(RuntimeError):  # the system grants no thread now
            trio.lowlevel.start_thread_soon(lambda: None, lambda _: None)
        await trio.sleep(limits.SPARE_THREAD_SECONDS)
