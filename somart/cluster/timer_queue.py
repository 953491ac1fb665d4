"""Timers and wakeups for the sans-I/O components.

The driver checks for work after every message, so both checks are plain attribute reads:
`TimerQueue.next_deadline` and `WakeupFlag.is_set`.
"""

from collections.abc import Callable
from heapq import heappop, heappush

NEVER = 1 << 62
"""A time that is never reached."""


class WakeupFlag:
    """A flag that a component sets when it has output for the next `take`. The reader resets it."""

    __slots__ = ("is_set",)

    def __init__(self) -> None:
        self.is_set = True


class ScheduledAction:
    """A handle for a scheduled action, which can be cancelled until it runs."""

    __slots__ = ("_timers", "action")

    def __init__(self, timers: TimerQueue, action: Callable[[], None]) -> None:
        self._timers = timers
        self.action: Callable[[], None] | None = action

    def cancel(self) -> None:
        self.action = None
        self._timers.discard_cancelled()


class TimerQueue:
    """A heap of actions ordered by time (ms), so that a tick only visits those that are due."""

    def __init__(self) -> None:
        self.next_deadline = NEVER
        """The time at which `run` next has work to do."""
        self._heap: list[tuple[int, int, ScheduledAction]] = []
        self._count = 0
        """The number of actions added so far, which breaks ties in the heap."""
        self._closed = False

    def add(self, at: int, action: Callable[[], None]) -> ScheduledAction:
        """Schedule `action` for the first `run` at or after `at`. Ties run in insertion order."""
        timer = ScheduledAction(self, action)
        if not self._closed:
            self._count += 1
            heappush(self._heap, (at, self._count, timer))
            self.next_deadline = min(self.next_deadline, at)
        return timer

    def run(self, now: int) -> None:
        """Run the actions that are due, earliest first."""
        while self.next_deadline <= now:
            action = heappop(self._heap)[2].action
            self.discard_cancelled()
            assert action is not None
            action()

    def discard_cancelled(self) -> None:
        """Drop cancelled actions from the top of the heap and update `next_deadline`."""
        heap = self._heap
        while heap and heap[0][2].action is None:
            heappop(heap)
        self.next_deadline = heap[0][0] if heap else NEVER

    def close(self) -> None:
        """Discard all scheduled actions and ignore any that are added later."""
        self._closed = True
        self._heap.clear()
        self.next_deadline = NEVER
