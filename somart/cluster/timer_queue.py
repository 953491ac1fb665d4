"""Timers and wakeups for the sans-I/O components.

The driver checks for work after every message, so both checks are plain attribute reads:
`TimerQueue.first` and `WakeupFlag.rung`.
"""

from __future__ import annotations

from collections.abc import Callable
from heapq import heappop, heappush

NEVER = 1 << 62
"""A time that is never reached."""


class WakeupFlag:
    """A flag that a component sets when it has output for the next `take`. The reader resets it."""

    __slots__ = ("rung",)

    def __init__(self) -> None:
        self.rung = True


class ScheduledAction:
    """A handle for a scheduled action, which can be cancelled until it runs."""

    __slots__ = ("_agenda", "action")

    def __init__(self, agenda: TimerQueue, action: Callable[[], None]) -> None:
        self._agenda = agenda
        self.action: Callable[[], None] | None = action

    def cancel(self) -> None:
        self.action = None
        self._agenda.review()


class TimerQueue:
    """A heap of actions ordered by time (ms), so that a tick only visits those that are due."""

    def __init__(self) -> None:
        self.first = NEVER
        """The time at which `run` next has work to do."""
        self._heap: list[tuple[int, int, ScheduledAction]] = []
        self._count = 0
        self._closed = False

    def add(self, at: int, action: Callable[[], None]) -> ScheduledAction:
        """Schedule `action` for the first `run` at or after `at`. Ties run in insertion order."""
        timer = ScheduledAction(self, action)
        if not self._closed:
            self._count += 1
            heappush(self._heap, (at, self._count, timer))
            self.first = min(self.first, at)
        return timer

    def run(self, now: int) -> None:
        """Run the actions that are due, earliest first."""
        while self.first <= now:
            action = heappop(self._heap)[2].action
            self.review()
            assert action is not None
            action()

    def review(self) -> None:
        """Drop cancelled actions from the top of the heap and update `first`."""
        heap = self._heap
        while heap and heap[0][2].action is None:
            heappop(heap)
        self.first = heap[0][0] if heap else NEVER

    def close(self) -> None:
        """Discard all scheduled actions and ignore any that are added later."""
        self._closed = True
        self._heap.clear()
        self.first = NEVER
