"""Rate-limited logging, so that remote peers cannot flood the log."""

from collections.abc import Callable

from .clocks import Clock

LINES = 20
INTERVAL_MS = 10_000


class RateLimitedLog:
    """A log that writes at most `LINES` lines per `INTERVAL_MS` and counts the rest."""

    def __init__(self, clock: Clock, log: Callable[[str], None]) -> None:
        self._clock = clock
        self._log = log
        self._began = clock.monotonic()
        self._logged = self._withheld = 0

    def say(self, line: str) -> None:
        """Log a line, unless the rate limit has been reached."""
        now = self._clock.monotonic()
        if now - self._began >= INTERVAL_MS:
            if self._withheld:
                self._log(f"warning: bus: {self._withheld} similar messages suppressed")
            self._began = now
            self._logged = self._withheld = 0
        if self._logged < LINES:
            self._logged += 1
            self._log(line)
        else:
            self._withheld += 1
