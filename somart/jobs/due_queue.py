"""What is due when, by places: plain decisions for who runs stored calls (`dispatcher.py`)."""

from __future__ import annotations

from collections import deque
from collections.abc import Hashable
from dataclasses import dataclass, field
from heapq import heapify, heappop, heappush
from typing import Generic, NamedTuple, TypeVar

Place = TypeVar("Place", bound=Hashable)

_VOID = 1_000
"""So many entries of the heap may be void, and as many as there are others, before they go."""


class JobSchedule(NamedTuple):
    """When something is due (ms), and what it is counted with. Of one `lane`, no more than
    `at_once` run at a time, and no more than `rate` begin within `per` ms (0: any number). A higher
    `priority` goes first, then what was due earlier."""

    due: int
    lane: Hashable = None
    at_once: int = 0
    rate: int = 0
    per: int = 0
    priority: int = 0


Rank = tuple[int, int, int]
"""The smallest comes first: minus the priority, when it was due, in which order it was noted."""


@dataclass(slots=True)
class _ConcurrencyGroup(Generic[Place]):
    """What is due and counted together, and what of it runs or has begun within `per` ms.

    `offered` is the rank under which the agenda knows it to have something, None if it does not.
    """

    ready: list[tuple[Rank, Place]] = field(default_factory=list)
    running: int = 0
    begun: deque[int] = field(default_factory=deque)
    per: int = 0
    offered: Rank | None = None

    def free_at(self, wanted: JobSchedule, now: int) -> int | None:
        """When one more may begin, as far as the time decides; None: when one has ended."""
        if wanted.at_once and self.running >= wanted.at_once:
            return None
        self.per = max(self.per, wanted.per)  # calls of several handlers may be counted together
        self.forget(now)
        if not wanted.rate or len(self.begun) < wanted.rate:
            return now
        return max(now, self.begun[-wanted.rate] + wanted.per)

    def forget(self, now: int) -> None:
        """What began long ago counts no more, nor what the clock, put back, has yet to come to."""
        while self.begun and not now - self.per < self.begun[0] <= now:
            self.begun.popleft()


class JobQueue(Generic[Place]):
    """Each place is wanted once at most, and is not taken again before it is `finished`."""

    def __init__(self) -> None:
        self._wanted: dict[Place, tuple[JobSchedule, int]] = {}
        self._future: list[tuple[int, int, Place]] = []
        self._lanes: dict[Hashable, _ConcurrencyGroup[Place]] = {}
        self._open: list[tuple[Rank, int, Hashable]] = []
        """Lanes that may have something to begin, by the rank of the first."""
        self._later: list[tuple[int, int, Hashable]] = []
        """Lanes that are to be looked at then: what they have begun counts no more."""
        self._count = 0
        self.running: dict[Place, Hashable] = {}
        """What has been taken, with its lane."""

    def note(self, place: Place, wanted: JobSchedule | None) -> None:
        """It is wanted like that, whatever was said before; None: no more. Nothing is noted of what
        runs: say it when it has `finished`."""
        if place in self.running:
            return
        if wanted is None:
            self._wanted.pop(place, None)
        elif place not in self._wanted or self._wanted[place][0] != wanted:
            self._count += 1
            self._wanted[place] = (wanted, self._count)
            heappush(self._future, (wanted.due, self._count, place))
            if len(self._future) > 2 * len(self._wanted) + _VOID:  # of calls that were cancelled
                self._future = [one for one in self._future if self._is_current(one[2], one[1])]
                heapify(self._future)

    def take(self, now: int, most: int) -> list[Place]:
        """What is to begin now, and no more than `most` at once."""
        self._make_ready(now)
        found: list[Place] = []
        while self._open and len(self.running) < most:
            rank, _, lane = heappop(self._open)
            row = self._lanes.get(lane)
            if row is None or row.offered != rank:
                continue  # it has been offered anew since
            row.offered = None
            first = self._first(lane)
            if first is None:
                continue
            wanted = self._wanted[first[1]][0]
            free = row.free_at(wanted, now)
            if free == now:
                self._begin(first[1], row, wanted, now)
                found.append(first[1])
                self._offer(lane)
            elif free is not None:
                self._recheck_at(lane, free)
        return found

    def _begin(
        self, place: Place, row: _ConcurrencyGroup[Place], wanted: JobSchedule, now: int
    ) -> None:
        heappop(row.ready)
        del self._wanted[place]
        row.running += 1
        self.running[place] = wanted.lane
        if wanted.rate:
            row.begun.append(now)
            self._recheck_at(wanted.lane, now + row.per)

    def _recheck_at(self, lane: Hashable, then: int) -> None:
        self._count += 1
        heappush(self._later, (then, self._count, lane))

    def on_clock_rewind(self) -> None:
        """What was to be looked at later by that clock is looked at now."""
        for lane in self._lanes:
            self._recheck_at(lane, 0)

    def finished(self, place: Place) -> None:
        """It has run, and may be taken when it is wanted again."""
        lane = self.running.pop(place, None)
        row = self._lanes.get(lane)
        if row is not None:
            row.running -= 1
            self._offer(lane)

    def next_due(self) -> int | None:
        """The time at which `take` may have something to give, if there is room."""
        future, later = self._future, self._later
        while future and not self._is_current(future[0][2], future[0][1]):
            heappop(future)
        times = [heap[0][0] for heap in (future, later) if heap]
        if self._open:
            times.append(0)
        return min(times, default=None)

    def _make_ready(self, now: int) -> None:
        """Moves what has become due into its lane, and opens lanes whose time has come."""
        while self._future and self._future[0][0] <= now:
            due, count, place = heappop(self._future)
            if self._is_current(place, count):
                wanted = self._wanted[place][0]
                rank = (-wanted.priority, due, count)
                heappush(
                    self._lanes.setdefault(wanted.lane, _ConcurrencyGroup()).ready, (rank, place)
                )
                self._offer(wanted.lane)
        while self._later and self._later[0][0] <= now:
            lane = heappop(self._later)[2]
            if lane in self._lanes:
                self._lanes[lane].forget(now)
                self._offer(lane)

    def _first(self, lane: Hashable) -> tuple[Rank, Place] | None:
        """What comes first in a lane; the lane is forgotten when nothing speaks of it any more."""
        row = self._lanes.get(lane)
        if row is None:
            return None
        while row.ready and not self._is_current(row.ready[0][1], row.ready[0][0][2]):
            heappop(row.ready)
        if row.ready:
            return row.ready[0]
        if not row.running and not row.begun:
            del self._lanes[lane]
        return None

    def _offer(self, lane: Hashable) -> None:
        first = self._first(lane)
        if first is not None and self._lanes[lane].offered != first[0]:
            self._lanes[lane].offered = first[0]
            self._count += 1
            heappush(self._open, (first[0], self._count, lane))

    def _is_current(self, place: Place, count: int) -> bool:
        """Whether it has not been noted anew since."""
        return place in self._wanted and self._wanted[place][1] == count
