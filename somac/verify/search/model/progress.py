"""Progress reporting, cancellation, and the memory and time limits of an exploration."""

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
lazy import ctypes

from somart.core.base import system
from somart.core.base.system import cpu_clock

MEMORY_CHECK_INTERVAL = 256
"""The number of states between checks of memory use."""
WALK_MEMORY_FACTOR = 1.25
"""The factor by which random walks may exceed the memory limit, which stored states have used up.
"""
GRACE = 10.0
SLACK = 10.0
"""The safety limit for slow handlers: `GRACE` CPU seconds plus `SLACK` times the nominal time."""

CALL_SECONDS_MAX = 1.0
"""CPU time allowed for one call. A typical call takes a few microseconds."""


class WorkMeter:
    """A clock that counts work, so that a search ends at the same point on every machine.

    `work` is in nominal microseconds: each operation adds its typical duration. `timed_out` is set
    once CPU time has ended a call or advanced this clock, so that results depend on the machine.
    """

    def __init__(self) -> None:
        self.work = 0
        self.timed_out = False
        self._begin = time.thread_time()

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Do not count the time that the block takes."""
        begin = time.thread_time()
        yield
        self._begin += time.thread_time() - begin

    def seconds(self) -> float:
        """Return the nominal time so far, or more if the safety limit is exceeded."""
        nominal = self.work / 1e6
        measured = (time.thread_time() - self._begin - GRACE) / SLACK
        self.timed_out |= measured > nominal
        return max(nominal, measured)


@dataclass(eq=False, repr=False)
class ExplorationMonitor:
    """Progress shared between an exploration and its observers.

    `memory` is the process's limit in bytes (0 for none). Setting `stopped` ends the exploration,
    which keeps its results so far.
    """

    memory: int = 0
    states: int = 0
    depth: int = 0
    stopped: bool = False
    full: bool = False
    """Whether the last search ended because it ran out of memory."""
    timed_out: bool = False
    """Whether a limit on CPU time has cut the search for faults of policies short."""
    _checks: int = 0

    def continues(self, states: int, depth: int) -> bool:
        """Record the progress of a search, and return False if it must stop."""
        self.states = states
        self.depth = depth
        self.full = self._exceeds_memory(1)
        return not (self.stopped or self.full)

    def may_continue_walk(self) -> bool:
        """Count one step of a random walk, and return False if the walk must stop."""
        self.states += 1
        return not (self.stopped or self._exceeds_memory(WALK_MEMORY_FACTOR))

    def _exceeds_memory(self, share: float) -> bool:
        """Return whether memory use exceeds `share` of the limit. Most calls do not measure it."""
        self._checks += 1
        due = self.memory > 0 and self._checks % MEMORY_CHECK_INTERVAL == 0
        return due and (system.resident_bytes() or system.peak_bytes() or 0) > share * self.memory


def half_of_memory() -> int:
    """Return half the memory of this machine or container in bytes, or 0 if it is unknown."""
    return (system.memory_bytes() or 0) // 2


class HandlerTimeout(BaseException):
    """Raised asynchronously in the exploring thread, inside the call that timed out."""


class Watchdog:
    """A watchdog for the exploring thread.

    `begun` counts the calls started, so that a stalled call can be detected. `busy` is set while a
    handler runs.
    """

    def __init__(self) -> None:
        self.begun = 0
        self.busy = False

    @contextmanager
    def watching(self) -> Iterator[None]:
        """Interrupt any call inside the block that runs too long with `HandlerTimeout`."""
        done = threading.Event()
        thread = threading.get_ident()
        watch = threading.Thread(target=self._watch, args=(done, thread), daemon=True)
        watch.start()
        try:
            yield
        finally:
            done.set()
            watch.join()

    def _watch(self, done: threading.Event, thread: int) -> None:
        """Poll `thread`, and interrupt a call that has used more than its CPU time."""
        clock = cpu_clock(thread)
        call: int | None = None
        since = 0.0
        while not done.wait(CALL_SECONDS_MAX / 4):
            now = clock()
            if self.begun != call or not self.busy:
                call = self.begun
                since = now
            elif now - since > CALL_SECONDS_MAX:
                ctypes.pythonapi.PyThreadState_SetAsyncExc(
                    ctypes.c_ulong(thread), ctypes.py_object(HandlerTimeout)
                )
                call = None
