"""Progress reporting, cancellation and memory limits for long explorations."""

from __future__ import annotations

import os
import resource
import time
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

SOME = 256
"""The number of states between checks of memory use."""
SPARE = 1.25
"""The factor by which random walks may exceed the memory limit, which stored states have used up.
"""
SLACK = 2.0
"""The factor by which CPU time may exceed nominal time, for slow machines and handlers."""


class WorkMeter:
    """A clock that counts work, so that a search ends at the same point on every machine.

    `work` is in nominal microseconds: each operation adds its typical duration.
    """

    def __init__(self) -> None:
        self.work = 0
        self._begin = time.thread_time()

    def seconds(self) -> float:
        """Return the nominal time so far."""
        return max(self.work / 1e6, (time.thread_time() - self._begin) / SLACK)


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
    _looked: int = 0

    def goes_on(self, states: int, depth: int) -> bool:
        """Record the progress of a search, and return False if it must stop."""
        self.states, self.depth = states, depth
        self.full = self._exceeds_memory(1)
        return not (self.stopped or self.full)

    def may_continue_walk(self) -> bool:
        """Count one step of a random walk, and return False if the walk must stop."""
        self.states += 1
        return not (self.stopped or self._exceeds_memory(SPARE))

    def _exceeds_memory(self, share: float) -> bool:
        self._looked += 1
        due = self.memory > 0 and self._looked % SOME == 0
        return due and resident_memory() > share * self.memory


def resident_memory() -> int:
    """Return the process's resident memory in bytes, or its peak if /proc is unavailable."""
    try:
        pages = int(Path("/proc/self/statm").read_text("ascii").split()[1])
        return pages * os.sysconf("SC_PAGE_SIZE")
    except OSError:
        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss  # In bytes on such systems.


def half_of_memory() -> int:
    """Return half the memory of this machine or container, in bytes."""
    most = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    with suppress(OSError, ValueError):  # The file contains "max" if there is no limit.
        most = min(most, int(Path("/sys/fs/cgroup/memory.max").read_text("ascii")))
    return most // 2
