"""A node's monotonic clock and wall clock."""

import time
from typing import Protocol


class Clock(Protocol):
    """A source of time in integer milliseconds."""

    def monotonic(self) -> int:
        """Return a time for measuring intervals. It never decreases and has an arbitrary origin."""

    def wall(self) -> int:
        """Return the Unix time according to this machine. It may be wrong, and may jump."""


class SystemClock:
    """The operating system's clocks."""

    def monotonic(self) -> int:
        return time.monotonic_ns() // 1_000_000

    def wall(self) -> int:
        return time.time_ns() // 1_000_000
