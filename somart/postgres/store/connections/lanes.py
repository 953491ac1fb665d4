"""Lets concurrent reads share round trips, but only with reads of a similar cost.

There is a queue, with connections of its own, for each of three uses:

* `Use.BRIEF`, such as `users[id]` or a page.
* `Use.GROWING`, such as the number of an article's comments, while the server finds it quickly.
* `Use.SLOW`, such as a sum over a year of orders. These share no round trip.

While all connections for slow reads are busy, a spare worker runs those that may well be short,
such as a count for a small tenant after one for the largest, or the first of their kind.

No read waits for others to join it. A round trip takes those that have arrived since the last one.
"""

import math
from collections.abc import Awaitable, Callable, Collection, Hashable, Mapping

import trio

from ....core.base import limits
from ....core.errors import STORAGE, SomaError
from .connection import CANCELED, DatabaseError
from .connection_limit import ConnectionLimit, Use

ELAPSED = "date_part('epoch', clock_timestamp() - statement_timestamp())"
"""The seconds that a statement has taken so far. The node's own clock would add the network, the
other statements of the round trip, and the handlers that have run meanwhile.
"""
_MOST_QUICK_RUNS = 100
_SHORT_SECONDS = 0.2


class Timings:
    """Remembers which of the reads that grow with the data have been slow.

    A *subject* names reads that differ only in their parameters. After a slow run it needs a number
    of quick ones in proportion, since it may be quick for most tenants and slow for the largest.
    """

    def __init__(self) -> None:
        self._quick_runs_needed: dict[Hashable, int] = {}
        self._last_seconds: dict[Hashable, float] = {}

    def forecast(self, subjects: Collection[Hashable]) -> tuple[Use, bool]:
        """Return the lane of a request that is about to run, and whether it may well be short."""
        may_be_short = all(self._last_seconds.get(x, 0) < _SHORT_SECONDS for x in subjects)
        for subject in subjects:  # until its first run has ended, a second gets no such benefit
            self._last_seconds.setdefault(subject, math.inf)
        return self.use_for(subjects), may_be_short

    def use_for(self, subjects: Collection[Hashable]) -> Use:
        """Return the lane of a request with some growing reads. An unknown one counts as slow."""
        if not subjects:
            return Use.BRIEF
        is_slow = any(self._quick_runs_needed.get(subject, 1) for subject in subjects)
        return Use.SLOW if is_slow else Use.GROWING

    def record(self, subject: Hashable, seconds: float) -> None:
        """Note how long the server has taken."""
        needed = max(0, self._quick_runs_needed.get(subject, 0) - 1)
        earned = min(int(seconds / limits.POSTGRES_SLOW_SECONDS), _MOST_QUICK_RUNS)
        self._quick_runs_needed[subject] = max(needed, earned)
        self._last_seconds[subject] = seconds


class _Queue[T]:
    """Requests that take connections for one `use`. Unless it `is_shared`, each runs alone."""

    def __init__(self, use: Use, is_shared: bool) -> None:
        self.use = use
        self.is_shared = is_shared
        self.waiting: list[T] = []
        self.workers = trio.lowlevel.ParkingLot()


class Lanes[T]:
    """Passes requests to `process`, and to `fail` if that raises SomaError.

    Slow requests that are waiting together and have the same `identity` need only one execution.
    """

    def __init__(
        self,
        process: Callable[[list[T], Use], Awaitable[None]],
        fail: Callable[[T, SomaError], None],
        identity: Callable[[T], Hashable] = id,
    ) -> None:
        self._process = process
        self._fail = fail
        self._identity = identity
        uses = Use.BRIEF, Use.GROWING, Use.SLOW
        self._queues = {use: _Queue[T](use, is_shared=use is not Use.SLOW) for use in uses}
        self._spare = _Queue[T](Use.GROWING, is_shared=False)
        self._limit: ConnectionLimit | None = None

    def start(
        self,
        nursery: trio.Nursery,
        workers: Mapping[Use, int],
        limit: ConnectionLimit | None = None,
    ) -> None:
        """Start a task for each round trip that a lane may have under way.

        With the `limit` on their connections, slow reads also get a spare worker.
        """
        self._limit = limit
        for use, count in workers.items():
            for _ in range(count):
                nursery.start_soon(self._work, self._queues[use], nursery)
        if limit is not None:
            nursery.start_soon(self._work, self._spare, nursery)

    def add(self, request: T, use: Use, may_be_short: bool = False) -> None:
        queue = self._queues[use]
        if use is Use.SLOW and may_be_short and self._limit is not None:
            # The slow reads of other kinds of request use the same connections.
            would_wait = not queue.workers or self._limit.is_share_taken(use)
            queue = self._spare if would_wait else queue
        queue.waiting.append(request)
        if len(queue.waiting) == 1 or not queue.is_shared:
            queue.workers.unpark()

    async def _work(self, queue: _Queue[T], nursery: trio.Nursery) -> None:
        while True:
            while not queue.waiting:
                await queue.workers.park()
            await self._send(self._take(queue), queue.use, nursery)
            # Let the handlers that this has woken add their next reads to those that are waiting.
            await trio.lowlevel.checkpoint()
            await trio.lowlevel.checkpoint()

    def _take(self, queue: _Queue[T]) -> list[T]:
        waiting, queue.waiting = queue.waiting, []
        if queue.is_shared:
            return waiting
        first = self._identity(waiting[0])
        queue.waiting = [request for request in waiting if self._identity(request) != first]
        return [request for request in waiting if self._identity(request) == first]

    async def _send(self, requests: list[T], use: Use, nursery: trio.Nursery) -> None:
        try:
            await self._process(requests, use)
        except SomaError as error:
            is_shared = use is not Use.SLOW and len(requests) > 1
            for request in requests:
                if is_shared and _is_caused_by_statement(error):
                    # One of them is to blame and may take long again, so none counts as brief.
                    nursery.start_soon(self._send, [request], Use.GROWING, nursery)
                else:
                    self._fail(request, error)


def is_timeout(error: SomaError) -> bool:
    """Return whether a statement was cancelled on a server that still responds."""
    return isinstance(error, DatabaseError) and error.state == CANCELED


def _is_caused_by_statement(error: SomaError) -> bool:
    return is_timeout(error) or error.kind == STORAGE
