"""Virtual time, driven entirely by one event heap and one seed.

This is a discrete-event simulation like FoundationDB's (Zhou and others, SIGMOD 2021, §4). All
concurrency goes through the heap, and all randomness comes from named streams of the seed, so a run
can be reproduced exactly.
"""

from collections.abc import Callable
from heapq import heappop, heappush
from random import Random
from typing import Any, NamedTuple

EPOCH_MS = 1_767_225_600_000
"""The true wall-clock time at the start of a simulation (2026-01-01, UTC)."""


class TraceEvent(NamedTuple):
    """An event on a node, at a time in ms.

    `detail` is formatted only when the trace is shown, since most traces never are.
    """

    at: int
    node: str
    event: str
    detail: Any = ""

    def __str__(self) -> str:
        return f"{self.at:>8}  {self.node:<4} {self.event:<10} {self.detail}"


class VirtualTimer:
    """A scheduled event that can be cancelled."""

    __slots__ = ("action",)

    def __init__(self, action: Callable[[], None]) -> None:
        self.action: Callable[[], None] | None = action

    def cancel(self) -> None:
        self.action = None


class SimulatedWorld:
    """The event heap, the time in ms since the start, the random streams and the trace."""

    def __init__(self, seed: int) -> None:
        self.seed = seed
        self.now = 0
        self.trace: list[TraceEvent] = []
        self._heap: list[tuple[int, int, VirtualTimer]] = []
        self._sequence = 0

    def stream(self, name: str) -> Random:
        """Return an independent random generator for `name`.

        Other streams do not affect it, so omitting a fault does not change all later draws.
        """
        return Random(f"{self.seed}/{name}")

    def after(self, delay: int, action: Callable[[], None]) -> VirtualTimer:
        """Schedule `action` in `delay` ms. With 0, it runs after the events already due."""
        timer = VirtualTimer(action)
        self._sequence += 1
        heappush(self._heap, (self.now + delay, self._sequence, timer))
        return timer

    def next_at(self) -> int | None:
        """Return the time of the next event, or None if there is none."""
        heap = self._heap
        while heap and heap[0][2].action is None:
            heappop(heap)
        return heap[0][0] if heap else None

    def step(self) -> None:
        """Run the next event. Raises IndexError if there is none."""
        at, _, timer = heappop(self._heap)
        action = timer.action
        if action is not None:
            self.now = at
            action()

    def note(self, node: str, event: str, detail: Any = "") -> None:
        """Append an event to the trace."""
        self.trace.append(TraceEvent(self.now, node, event, detail))
