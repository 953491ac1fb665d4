"""Load shedding: bounds the calls of clients that run and that wait (design/execution.md).

Each handler has a queue of its own, so an overloaded one does not starve the others. After a slice
of CPU time, no call starts until the node has read its sockets. A backlog therefore forms here,
where it can be rejected, and not in the kernel, where probes would wait behind it.
"""

from collections import Counter, deque
from collections.abc import AsyncIterator, Callable, Hashable, Iterator
from contextlib import (
    AbstractAsyncContextManager,
    AsyncExitStack,
    asynccontextmanager,
    contextmanager,
    nullcontext,
)
from contextvars import copy_context
from time import perf_counter, process_time

import trio

from ..base.event_loop import let_others_run
from ..errors import UNAVAILABLE, SomaError
from .transaction_loop import Withdrawn
lazy from ..storage.interface import Busy, Conflict
lazy from .app import App, BoundHandler

FULL, TIMEOUT, DISCONNECTED = "full", "timeout", "disconnected"
CONNECTIONS = "connections"

RUNNING, RUNNING_WITH_WAITS, RUNNING_LONG = 128, 1024, 16
"""The concurrent calls of a handler that awaits only memory, which are enough to fill a group
commit; of one that awaits anything else; and of one that computes for long.
"""
QUEUED = 704
"""The waiting calls of all handlers. This leaves connections for probes and rejections."""
_BURST_SECONDS = 0.25
"""Twice as many calls may wait while a handler's oldest has waited less than this."""
HALF_CLOSE_SECONDS = 0.05
"""A client that has only finished sending looks like one that has left. A call that starts
within this time is therefore run anyway.
"""
_SLICE_SECONDS, _IO_SECONDS, _SWEEP_SECONDS = 0.025, 0.15, 0.1
_WAVE_SECONDS = 0.3
"""The CPU time for the calls that one fetch wakes together. It lowers `RUNNING` for costly ones."""
_SHORT_BACKLOG = 32
"""So many calls start together, to share their round trips. Further ones start one at a time."""


class Overloaded(Exception):
    """A call was rejected without any effect: FULL, TIMEOUT, DISCONNECTED or CONNECTIONS."""

    def __init__(self, reason: str) -> None:
        super().__init__("the server is overloaded: retry later")
        self.reason = reason


class ShedCall(SomaError):
    """The error for an `Overloaded` call. No tracker is told of it, which would add to the load."""


class Permit:
    """A client's permission to run a call, and that call's `RunControl`. It can be reused.

    * `timeout`: how long a call may wait in total. `waited` is how long it has.
    * `is_forwarded`: another node holds a permit for the call too. Such calls have separate
      queues, or two full nodes would wait for each other.
    * `queue`: set while the call counts as running.
    """

    def __init__(
        self, timeout: float, has_left: Callable[[], bool] = bool, is_forwarded: bool = False
    ) -> None:
        self.timeout = timeout
        self.has_left = has_left
        self.is_forwarded = is_forwarded
        self.queue: _HandlerQueue | None = None
        self.began = self.waited = 0.0
        self.on_conflict: Callable[[Conflict], bool] | None = None

    def rejection(self, waiting: float = 0.0) -> str:
        """Return why the call must not start after `waiting` further seconds, or ""."""
        waited = self.waited + waiting
        if waited >= self.timeout:
            return TIMEOUT
        is_late = max(waited, perf_counter() - self.began) >= HALF_CLOSE_SECONDS
        return DISCONNECTED if is_late and self.has_left() else ""

    def check(self) -> None:
        if reason := self.rejection():
            raise Overloaded(reason)

    @asynccontextmanager
    async def waiting_for(self, lock: AbstractAsyncContextManager[None]) -> AsyncIterator[None]:
        async with AsyncExitStack() as stack:
            since = trio.current_time()
            with trio.move_on_at(since + self.timeout - self.waited) as wait:
                await stack.enter_async_context(lock)
            if wait.cancelled_caught:
                raise Overloaded(TIMEOUT)
            self.waited += trio.current_time() - since
            self.check()
            yield

    @contextmanager
    def waiting_for_row(self, conflict: Busy) -> Iterator[None]:
        since = trio.current_time()
        with (
            self.queue.calls.set_aside(self.queue) if self.queue else nullcontext(),
            trio.move_on_at(since + self.timeout - self.waited) as wait,
        ):
            yield
        if wait.cancelled_caught:
            raise Overloaded(TIMEOUT)
        self.waited += trio.current_time() - since
        self.check()
        if self.on_conflict is not None and self.on_conflict(conflict):
            raise Withdrawn  # another node has become the row's owner meanwhile


_Waiter = tuple[Permit, float, Callable[[], bool | None]]
"""A permit, since when it has waited, and its callback."""


class _HandlerQueue:
    """The calls of one handler. If it `sends_statement`, starting one takes hardly any time."""

    def __init__(
        self, calls: CallQueue, name: Hashable, limit: int | None, sends_statement: bool
    ) -> None:
        self.calls = calls
        self.name, self.limit, self.sends_statement = name, limit, sends_statement
        self.running = 0
        self.waiting: deque[_Waiter] = deque()


class CallQueue:
    """Grants the permits of one app. `running` replaces the default limit of each handler."""

    def __init__(self, app: App, running: int | None = None) -> None:
        self.queued = 0
        self.rejected = Counter(dict.fromkeys((FULL, TIMEOUT, DISCONNECTED, CONNECTIONS), 0))
        self.has_new_clients = False
        """Set by the server for each connection, since more may be waiting to be accepted."""
        self._app = app
        self._limit = running
        self._affordable, self._finished, self._counted_since = RUNNING, 0, process_time()
        self._queues: dict[Hashable, _HandlerQueue] = {}
        self._backlog: dict[_HandlerQueue, None] = {}
        self._context = copy_context()
        self._changed: trio.Event | None = None
        self._is_paused = False
        self._slice_began, self._check_at = process_time(), 0.0

    @property
    def running(self) -> int:
        return sum(queue.running for queue in self._queues.values())

    def count_rejection(self, error: Overloaded) -> ShedCall:
        """Count a call that was shed, and return the error for its client."""
        self.rejected[error.reason] += 1
        if error.reason != DISCONNECTED:  # A client that has left is no sign of an overload.
            self._app.call_metrics.count_shed_call()
        return ShedCall(str(error), UNAVAILABLE)

    def try_acquire(self, permit: Permit, ready: BoundHandler) -> bool:
        """Grant a permit whose `began` is set, if its call need not wait."""
        try:
            queue = self._queues[ready.plan.name, permit.is_forwarded]
        except KeyError:
            waits = ready.info.is_async and not ready.info.memory_only
            limit = self._limit or (RUNNING_WITH_WAITS if waits else None)
            sends_statement = bool(ready.info.read_plan) and self._app.engine.has_remote_tables
            queue = _HandlerQueue(self, ready.plan.name, limit, sends_statement)
            self._queues[queue.name, permit.is_forwarded] = queue
        if self._is_paused or queue.waiting or (queue.running and not self._has_room(queue)):
            return False
        # A pause would split calls that can share a round trip. `running` still bounds those.
        is_light = queue.sends_statement and not self.has_new_clients
        if permit.began > self._check_at and not (is_light and queue.running < _SHORT_BACKLOG):
            self._check_slice()
        permit.queue = queue
        queue.running += 1
        return True

    def enqueue(self, permit: Permit, ready: BoundHandler, then: Callable[[], bool | None]) -> bool:
        """Queue a permit after `try_acquire`, or return False if the queue is full.

        `then` is called when it is granted or has a `rejection`. It returns True if the call has
        run by then, and not just woken its task.
        """
        queue, now = self._queues[ready.plan.name, permit.is_forwarded], trio.current_time()
        is_burst = not queue.waiting or now - queue.waiting[0][1] < _BURST_SECONDS
        if self.queued >= QUEUED * (1 + is_burst):
            return False
        queue.waiting.append((permit, now, then))
        self._backlog[queue] = None
        self.queued += 1
        self._notify()
        return True

    async def acquire(self, permit: Permit, ready: BoundHandler) -> None:
        """Wait until a permit is granted. Raises Overloaded. `release` must follow either way."""
        permit.began = permit.began or perf_counter()
        while permit.queue is None:
            permit.check()
            if self.try_acquire(permit, ready):
                return
            if not self.enqueue(permit, ready, (decided := trio.Event()).set):
                raise Overloaded(FULL)
            await decided.wait()

    def release(self, permit: Permit) -> None:
        """End a permit's call. One that is released while it is queued must not be reused."""
        queue, permit.queue, permit.on_conflict = permit.queue, None, None
        permit.began = permit.waited = 0.0
        if queue is not None:
            queue.running -= 1
            self._finished += 1
            if queue.waiting:
                self._notify()

    @contextmanager
    def set_aside(self, queue: _HandlerQueue) -> Iterator[None]:
        """Count a running call as queued during a block, if there is room for that.

        The calls that wait for one row would otherwise keep out those for all other rows.
        """
        if self.queued >= QUEUED:
            yield
            return
        queue.running -= 1
        self.queued += 1
        if queue.waiting:
            self._notify()
        try:
            yield
        finally:
            queue.running += 1
            self.queued -= 1

    def _has_room(self, queue: _HandlerQueue) -> bool:
        slicer = self._app.slicer
        is_long = slicer is not None and self._limit is None and queue.name in slicer.long
        return queue.running < (RUNNING_LONG if is_long else queue.limit or self._affordable)

    def _check_slice(self) -> None:
        left = _SLICE_SECONDS - (process_time() - self._slice_began)
        self._check_at = perf_counter() + left
        if left <= 0:
            self._is_paused = True
            self._notify()
        if self._finished >= RUNNING_LONG // 2 and self._app.engine.has_remote_tables:
            self._estimate_cost()

    def _estimate_cost(self) -> None:
        if (used := process_time() - self._counted_since) >= _WAVE_SECONDS:
            affordable = int(_WAVE_SECONDS * self._finished / used)
            self._affordable = min(RUNNING, max(RUNNING_LONG, affordable))
            self._finished, self._counted_since = 0, process_time()

    def _notify(self) -> None:
        if self._changed is None:
            self._changed = trio.Event()
            trio.lowlevel.spawn_system_task(self._drain, context=self._context.copy())
        self._changed.set()

    async def _drain(self) -> None:
        """Start or reject the waiting calls until there are none, taking the handlers in turn."""
        sweep_at = trio.current_time() + _SWEEP_SECONDS
        try:
            while self._backlog or self._is_paused:
                if trio.current_time() >= sweep_at:
                    sweep_at = trio.current_time() + _SWEEP_SECONDS
                    self._sweep()
                elif self._is_paused:
                    await self._pause()
                elif queue := next(filter(self._has_room, self._backlog), None):
                    if not self._start_next(queue) and self.queued > _SHORT_BACKLOG:
                        await trio.lowlevel.checkpoint()
                    if perf_counter() > self._check_at:
                        self._check_slice()
                else:
                    self._changed = trio.Event()
                    with trio.move_on_at(sweep_at):
                        await self._changed.wait()
        finally:
            self._changed, self._is_paused = None, False

    async def _pause(self) -> None:
        """Let the node read its sockets. Only accepting connections takes many turns."""
        slicer = self._app.slicer  # its computations never leave the loop idle
        is_light = slicer and slicer.paused and self.queued < _SHORT_BACKLOG
        await let_others_run(0)
        if self.has_new_clients and not is_light:
            self.has_new_clients = False
            await let_others_run(_IO_SECONDS)
        self._is_paused, self._slice_began = False, process_time()

    def _start_next(self, queue: _HandlerQueue) -> bool | None:
        waiter = queue.waiting.popleft()
        del self._backlog[queue]
        if queue.waiting:
            self._backlog[queue] = None
        return self._decide(waiter, queue)

    def _sweep(self) -> None:
        """Remove the calls that will never start, so that their clients learn it in time."""
        now = trio.current_time()
        for queue in list(self._backlog):
            waiting, queue.waiting = queue.waiting, deque()
            for waiter in waiting:
                if waiter[0].began and not waiter[0].rejection(now - waiter[1]):
                    queue.waiting.append(waiter)
                else:
                    self._decide(waiter, None)
            if not queue.waiting:
                del self._backlog[queue]

    def _decide(self, waiter: _Waiter, queue: _HandlerQueue | None) -> bool | None:
        permit, since, then = waiter
        self.queued -= 1
        if not permit.began:  # it has been released
            return True
        permit.waited += trio.current_time() - since
        if queue is not None and not permit.rejection():
            permit.queue = queue
            queue.running += 1
        return then()
