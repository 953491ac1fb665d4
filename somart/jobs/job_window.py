"""Decides which jobs of an outbox the dispatcher holds in memory. It performs no I/O."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field

from ..base import limits
from ..storage.rows import Key
from ..txn.job_ranks import MANY_KEYS, ONE_KEY, due_of, lane_of


@dataclass(slots=True)
class Lane:
    """The first jobs of a lane, with their ranks.

    Jobs with a rank above `frontier` are left in the store; if it is None, there are none.
    """

    name: str
    size: int
    jobs: dict[Key, str] = field(default_factory=dict)
    frontier: str | None = None


class JobWindow:
    """The lanes that have jobs for this node. Each holds between half and twice its size."""

    def __init__(self) -> None:
        self._lanes: dict[str, Lane] = {}
        self._lane_of: dict[Key, Lane] = {}
        self._low: dict[str, Lane] = {}
        """The lanes that have more jobs in the store and few in memory."""
        self._mixed: dict[str, Lane] = {}
        """The lanes of kind MANY_KEYS that have more jobs in the store."""

    def is_beyond(self, rank: str) -> bool:
        """Return whether a job with this rank is to be left in the store for now."""
        lane = self._lanes.get(lane_of(rank))
        return lane is not None and lane.frontier is not None and rank > lane.frontier

    def add(self, key: Key, rank: str) -> list[Key]:
        """Add or move a job. Return the jobs that no longer fit, which may include this one."""
        self.discard(key)
        if self.is_beyond(rank):
            return [key]
        name = lane_of(rank)
        lane = self._lanes.get(name)
        if lane is None:
            size = limits.KEY_WINDOW if name.startswith(ONE_KEY) else limits.LANE_WINDOW
            lane = self._lanes[name] = Lane(name, size)
        lane.jobs[key] = rank
        self._lane_of[key] = lane
        if len(lane.jobs) <= 2 * lane.size:
            return []
        ordered = sorted(lane.jobs, key=lane.jobs.__getitem__)
        self._cut(lane, lane.jobs[ordered[lane.size - 1]])
        for late in ordered[lane.size :]:
            self.discard(late)
        return ordered[lane.size :]

    def discard(self, key: Key) -> None:
        """Remove a job if it is in the window."""
        lane = self._lane_of.pop(key, None)
        if lane is not None:
            del lane.jobs[key]
            self._review(lane)

    def to_refill(self, now: int) -> Iterator[Lane]:
        """Yield the lanes whose next jobs should be read from the store."""
        for lane in list(self._mixed.values()):
            if lane.jobs and due_of(max(lane.jobs.values())) <= now:
                for key in list(lane.jobs):  # they may wait for their keys, and later jobs need not
                    self.discard(key)
        for lane in list(self._low.values()):
            if lane.frontier is not None and len(lane.jobs) < lane.size // 2:
                yield lane
            else:
                del self._low[lane.name]

    @property
    def is_low(self) -> bool:
        """Whether `to_refill` may yield a lane."""
        return bool(self._low)

    def extend(self, lane: Lane, frontier: str | None) -> None:
        """Move a lane's frontier forward, before the jobs up to it are added."""
        self._mixed.pop(lane.name, None)
        self._low.pop(lane.name, None)
        lane.frontier = None
        if frontier is not None:
            self._cut(lane, frontier)
        self._review(lane)

    def _cut(self, lane: Lane, frontier: str) -> None:
        lane.frontier = frontier if lane.frontier is None else min(frontier, lane.frontier)
        if lane.name.startswith(MANY_KEYS):
            self._mixed[lane.name] = lane

    def _review(self, lane: Lane) -> None:
        if lane.frontier is None:
            if not lane.jobs:
                self._lanes.pop(lane.name, None)
        elif len(lane.jobs) < lane.size // 2:
            self._low[lane.name] = lane
