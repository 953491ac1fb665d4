"""Tracks the background loops of a node that keep failing, for readiness and the dashboard."""

import time
from collections.abc import Callable
from dataclasses import dataclass

from . import limits
from .error_tracking import NODE
from .log_escaping import printable
from .url_credentials import without_url_paths


@dataclass(slots=True)
class LoopFailure:
    """The consecutive failures of one loop. `error` is the latest, and is only for operators."""

    loop: str
    first: float
    last: float = 0.0
    count: int = 0
    error: str = ""


class LoopHealth:
    """The failures of a node's own machinery. Errors of the program do not belong here."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._failures: dict[str, LoopFailure] = {}
        self._degraded_until = float("-inf")
        """Until then, failures are put down to a database that has failed all nodes alike."""
        self.obstacles: dict[object, str] = {}
        """Why the node cannot serve although its loops work, by who says so. "" is none."""
        self.is_partial_outage: Callable[[], bool] = lambda: False
        """Whether a shard is down. That makes loops fail on all nodes, which still must serve."""
        self.needs_restart: Callable[[], bool] = lambda: False
        """Whether the node cannot recover within this process, which fails its liveness probe."""

    def failed(self, loop: str, error: object) -> None:
        now, failure = self._clock(), self._failures.get(loop)
        if failure is None or now - failure.last > limits.LOOP_QUIET_SECONDS:
            failure = self._failures[loop] = LoopFailure(loop, now)
        failure.last, failure.count, failure.error = now, failure.count + 1, str(error)
        if failure.count == limits.LOOP_FAILURES:  # A single failure is usual in a failover.
            NODE.error("%s keeps failing: %s", loop, printable(without_url_paths(failure.error)))
        if getattr(error, "is_shared", False):
            self._degraded_until = now + 2 * limits.LOOP_QUIET_SECONDS

    def succeeded(self, loop: str) -> None:
        self._failures.pop(loop, None)

    def failing(self) -> list[LoopFailure]:
        """Return the loops that have failed repeatedly, for some time, and recently."""
        return [
            one
            for one in self._failures.values()
            if one.count >= limits.LOOP_FAILURES
            and one.last - one.first >= limits.LOOP_FAILING_SECONDS
            and self._clock() - one.last <= limits.LOOP_QUIET_SECONDS
        ]

    def unready(self) -> str:
        """Return why the node should receive no requests, without any error text, or ""."""
        is_degraded = self.is_partial_outage() or self._clock() < self._degraded_until
        failing = [] if is_degraded else self.failing()
        obstacle = "; ".join(filter(None, self.obstacles.values()))
        return obstacle or "; ".join(f"{one.loop} keeps failing" for one in failing)
