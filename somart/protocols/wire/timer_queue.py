"""What the sans-I/O parts have to do, and when. The shell asks after every message whether there is
anything, so both answers lie ready in attributes: `TimerQueue.first` and `WakeupFlag.rung`."""

from __future__ import annotations

from collections.abc import Callable
from heapq import heappop, heappush

NEVER = 1 << 62
"""A time that does not come."""


class WakeupFlag:
    """A part rings it when it has something for the next `take`; whoever takes resets it."""

    __slots__ = ("rung",)

    def __init__(self) -> None:
        self.rung = True


class ScheduledAction:
    """An action to be run later, unless `cancel` is called before."""

    __slots__ = ("_agenda", "action")

    def __init__(self, agenda: TimerQueue, action: Callable[[], None]) -> None:
        self._agenda = agenda
        self.action: Callable[[], None] | None = action

    def cancel(self) -> None:
        self.action = None
        self._agenda.review()


class TimerQueue:
    """Actions by time (ms), in a heap, so that a tick costs what is due."""

    def __init__(self) -> None:
        self.first = NEVER
        """When `run` has something to do next."""
        self._heap: list[tuple[int, int, ScheduledAction]] = []
        self._count = 0
        self._closed = False

    def add(self, at: int, action: Callable[[], None]) -> ScheduledAction:
        """Has `action` called by the first `run` at `at` or later. What is due at the same time
        runs in the order in which it was added."""
        timer = ScheduledAction(self, action)
        if not self._closed:
            self._count += 1
            heappush(self._heap, (at, self._count, timer))
            self.first = min(self.first, at)
        return timer

    def run(self, now: int) -> None:
        """Runs what is due, in the order of its time."""
        while self.first <= now:
            action = heappop(self._heap)[2].action
            self.review()
            assert action is not None
            action()

    def review(self) -> None:
        """Finds the first action that has not been cancelled."""
        heap = self._heap
        while heap and heap[0][2].action is None:
            heappop(heap)
        self.first = heap[0][0] if heap else NEVER

    def close(self) -> None:
        """Nothing is run any more, be it planned already or added later."""
        self._closed = True
        self._heap.clear()
        self.first = NEVER
