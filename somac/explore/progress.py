"""How far a long exploration has come, and whether it may go on."""

from __future__ import annotations

import os
import resource
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

SOME = 256
"""Memory is looked at once in so many states."""
SPARE = 1.25
"""What random walks may take beside the states that are kept."""


@dataclass(eq=False, repr=False)
class ExplorationMonitor:
    """Shared by an exploration and those who wait for it. `memory` is what the process may take, in
    bytes (0: whatever it needs); `stopped` ends the exploration with what it has found."""

    memory: int = 0
    states: int = 0
    depth: int = 0
    stopped: bool = False
    full: bool = False
    """Whether the last walk had to end for want of memory."""
    _looked: int = 0

    def goes_on(self, states: int, depth: int) -> bool:
        """Notes how far a walk is. False when it has to end."""
        self.states, self.depth = states, depth
        self.full = self._exceeds_memory(1)
        return not (self.stopped or self.full)

    def may_continue_walk(self) -> bool:
        """The same for walks that keep no states."""
        self.states += 1
        return not (self.stopped or self._exceeds_memory(SPARE))

    def _exceeds_memory(self, share: float) -> bool:
        self._looked += 1
        due = self.memory > 0 and self._looked % SOME == 0
        return due and resident_memory() > share * self.memory


def resident_memory() -> int:
    """The memory that this process takes; where that is not told, the most that it has taken."""
    try:
        pages = int(Path("/proc/self/statm").read_text("ascii").split()[1])
        return pages * os.sysconf("SC_PAGE_SIZE")
    except OSError:
        return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss  # bytes where there is no /proc


def half_of_memory() -> int:
    """Half of what this machine, or this container, has."""
    most = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    with suppress(OSError, ValueError):  # "max" where there is no limit
        most = min(most, int(Path("/sys/fs/cgroup/memory.max").read_text("ascii")))
    return most // 2
