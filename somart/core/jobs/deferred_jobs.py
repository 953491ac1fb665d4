"""The changed jobs that a node reads late, because other nodes will run them. No I/O.

Reading each change at once would make a job cost every node several reads (design/jobs.md).
"""

from itertools import takewhile

from ..base import limits
from .outbox_feed import JobRef


class DeferredJobs:
    """Jobs in the order of their first unread change. Times are monotonic seconds."""

    def __init__(self) -> None:
        self._due: dict[JobRef, float] = {}

    def add(self, ref: JobRef, now: float) -> bool:
        """Defer a job, and return whether no other is waiting."""
        self._due.setdefault(ref, now + limits.JOB_DEFERRAL_SECONDS)
        return len(self._due) == 1

    @property
    def next_due(self) -> float:
        """When to call `take`. The wait beyond the first job's time lets many share one read."""
        return next(iter(self._due.values()), float("inf")) + limits.JOB_DUTY_SECONDS

    def take(self, now: float) -> list[JobRef]:
        """Remove and return the jobs that are to be read now."""
        if now < self.next_due:
            return []
        refs = list(takewhile(lambda ref: self._due[ref] <= now, self._due))
        for ref in refs:
            del self._due[ref]
        return refs
