"""The queue that decides which jobs the dispatcher starts next. It performs no I/O."""

from __future__ import annotations

from collections import deque
from collections.abc import Hashable, Iterable
from dataclasses import dataclass, field
from heapq import heapify, heappop, heappush
from typing import Generic, NamedTuple, TypeVar

Place = TypeVar("Place", bound=Hashable)

_VOID = 1_000
"""The heap is rebuilt when its stale entries outnumber the live ones by more than this."""


class JobSchedule(NamedTuple):
    """A job's due time in ms, its limits and its priority.

    Of the jobs that share a concurrency key (`concurrency_key`), at most `at_once` run at a time
    and at most `rate` start within `per` ms; 0 means no limit. Jobs start in order of descending
    `priority`, then of due time.
    """

    due: int
    concurrency_key: Hashable = None
    at_once: int = 0
    rate: int = 0
    per: int = 0
    priority: int = 0


Rank = tuple[int, int, int]
"""A sort key, smallest first: the negated priority, the due time and the insertion order."""


@dataclass(slots=True)
class _ConcurrencyGroup(Generic[Place]):
    """The due jobs of one concurrency key, its running count and its starts in the last `per` ms.

    `offered` is the group's current rank in `JobQueue._open`, or None if it is not listed there.
    """

    ready: list[tuple[Rank, Place]] = field(default_factory=list)
    running: int = 0
    begun: deque[int] = field(default_factory=deque)
    per: int = 0
    offered: Rank | None = None

    def free_at(self, wanted: JobSchedule, now: int) -> int | None:
        """Return when another job may start, or None if a running one must finish first."""
        if wanted.at_once and self.running >= wanted.at_once:
            return None
        self.per = max(self.per, wanted.per)  # several handlers may share a concurrency key
        self.forget(now)
        if not wanted.rate or len(self.begun) < wanted.rate:
            return now
        return max(now, self.begun[-wanted.rate] + wanted.per)

    def forget(self, now: int) -> None:
        """Drop starts that are older than `per`, or in the future after a clock rewind."""
        while self.begun and not now - self.per < self.begun[0] <= now:
            self.begun.popleft()


class JobQueue(Generic[Place]):
    """A priority queue of jobs that enforces concurrency and rate limits.

    A job is queued at most once, and is not taken again until `finished` is called for it.
    """

    def __init__(self) -> None:
        self._wanted: dict[Place, tuple[JobSchedule, int]] = {}
        self._future: list[tuple[int, int, Place]] = []
        self._concurrency_keys: dict[Hashable, _ConcurrencyGroup[Place]] = {}
        self._open: list[tuple[Rank, int, Hashable]] = []
        """A heap of the groups that may have a job to start, by the rank of their first job."""
        self._later: list[tuple[int, int, Hashable]] = []
        """A heap of the times at which to recheck a group because a start leaves its window."""
        self._count = 0
        self.running: dict[Place, Hashable] = {}
        """The concurrency key of each job that has been taken."""

    def note(self, place: Place, wanted: JobSchedule | None) -> None:
        """Set or replace a job's schedule, or remove the job if `wanted` is None.

        This has no effect on a running job: call it again after `finished`.
        """
        if place in self.running:
            return
        if wanted is None:
            self._wanted.pop(place, None)
        elif place not in self._wanted or self._wanted[place][0] != wanted:
            self._count += 1
            self._wanted[place] = (wanted, self._count)
            heappush(self._future, (wanted.due, self._count, place))
            if len(self._future) > 2 * len(self._wanted) + _VOID:  # left by cancelled jobs
                self._future = [one for one in self._future if self._is_current(one[2], one[1])]
                heapify(self._future)

    def queued(self) -> Iterable[Place]:
        """Return the jobs that wait to be taken."""
        return self._wanted.keys()

    def take(self, now: int, most: int) -> list[Place]:
        """Take the jobs that may start now, so that at most `most` are running in total."""
        self._make_ready(now)
        found: list[Place] = []
        while self._open and len(self.running) < most:
            rank, _, concurrency_key = heappop(self._open)
            row = self._concurrency_keys.get(concurrency_key)
            if row is None or row.offered != rank:
                continue  # stale: the group was offered again
            row.offered = None
            first = self._first(concurrency_key)
            if first is None:
                continue
            wanted = self._wanted[first[1]][0]
            free = row.free_at(wanted, now)
            if free == now:
                self._begin(first[1], row, wanted, now)
                found.append(first[1])
                self._offer(concurrency_key)
            elif free is not None:
                self._recheck_at(concurrency_key, free)
        return found

    def _begin(
        self, place: Place, row: _ConcurrencyGroup[Place], wanted: JobSchedule, now: int
    ) -> None:
        heappop(row.ready)
        del self._wanted[place]
        row.running += 1
        self.running[place] = wanted.concurrency_key
        if wanted.rate:
            row.begun.append(now)
            self._recheck_at(wanted.concurrency_key, now + row.per)

    def _recheck_at(self, concurrency_key: Hashable, then: int) -> None:
        self._count += 1
        heappush(self._later, (then, self._count, concurrency_key))

    def on_clock_rewind(self) -> None:
        """Recheck all groups now, since their recheck times came from the old clock."""
        for concurrency_key in self._concurrency_keys:
            self._recheck_at(concurrency_key, 0)

    def finished(self, place: Place) -> None:
        """Mark a job as no longer running, so that it can be queued again."""
        concurrency_key = self.running.pop(place, None)
        row = self._concurrency_keys.get(concurrency_key)
        if row is not None:
            row.running -= 1
            self._offer(concurrency_key)

    def next_due(self) -> int | None:
        """Return the earliest time at which `take` may return a job, given free capacity."""
        future, later = self._future, self._later
        while future and not self._is_current(future[0][2], future[0][1]):
            heappop(future)
        times = [heap[0][0] for heap in (future, later) if heap]
        if self._open:
            times.append(0)
        return min(times, default=None)

    def _make_ready(self, now: int) -> None:
        """Move due jobs into their groups, and offer the groups that are due for a recheck."""
        while self._future and self._future[0][0] <= now:
            due, count, place = heappop(self._future)
            if self._is_current(place, count):
                wanted = self._wanted[place][0]
                rank = (-wanted.priority, due, count)
                heappush(
                    self._concurrency_keys.setdefault(
                        wanted.concurrency_key, _ConcurrencyGroup()
                    ).ready,
                    (rank, place),
                )
                self._offer(wanted.concurrency_key)
        while self._later and self._later[0][0] <= now:
            concurrency_key = heappop(self._later)[2]
            if concurrency_key in self._concurrency_keys:
                self._concurrency_keys[concurrency_key].forget(now)
                self._offer(concurrency_key)

    def _first(self, concurrency_key: Hashable) -> tuple[Rank, Place] | None:
        """Return a group's first due job. Delete the group if it has no jobs or recent starts."""
        row = self._concurrency_keys.get(concurrency_key)
        if row is None:
            return None
        while row.ready and not self._is_current(row.ready[0][1], row.ready[0][0][2]):
            heappop(row.ready)
        if row.ready:
            return row.ready[0]
        if not row.running and not row.begun:
            del self._concurrency_keys[concurrency_key]
        return None

    def _offer(self, concurrency_key: Hashable) -> None:
        first = self._first(concurrency_key)
        if first is not None and self._concurrency_keys[concurrency_key].offered != first[0]:
            self._concurrency_keys[concurrency_key].offered = first[0]
            self._count += 1
            heappush(self._open, (first[0], self._count, concurrency_key))

    def _is_current(self, place: Place, count: int) -> bool:
        """Return whether a heap entry is still the job's latest schedule."""
        return place in self._wanted and self._wanted[place][1] == count
