"""Decides which jobs of an outbox the dispatcher holds in memory. It performs no I/O."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field

from ..base import limits
from ..storage.rows import Key
from ..txn.outbox.job_ranks import MANY_KEYS, ONE_KEY, due_of, family_of, lane_of


@dataclass(slots=True)
class Lane:
    """The first jobs of a lane, with their ranks.

    Jobs with a rank above `frontier` are left in the store; if it is None, there are none.
    """

    name: str
    size: int
    jobs: dict[Key, str] = field(default_factory=dict)
    frontier: str | None = None


@dataclass(slots=True)
class Overflow:
    """A family with more lanes than fit. They are read in a circle, starting after `cursor`.

    `wraps` says that lanes before the cursor have jobs. `since` is when it last moved.
    """

    family: str
    cursor: str
    since: int
    wraps: bool = False


class JobWindow:
    """The lanes that have jobs for this node. Each holds between half and twice its size."""

    def __init__(self) -> None:
        self._lanes: dict[str, Lane] = {}
        self._lane_of: dict[Key, Lane] = {}
        self._low: dict[str, Lane] = {}
        """The lanes that have more jobs in the store and few in memory."""
        self._mixed: dict[str, Lane] = {}
        """The lanes of kind MANY_KEYS that have more jobs in the store."""
        self._held: Counter[str] = Counter()
        """The number of jobs in each family."""
        self.overflows: dict[str, Overflow] = {}

    def is_beyond(self, rank: str) -> bool:
        """Return whether a job with this rank is to be left in the store for now."""
        lane = self._lanes.get(lane_of(rank))
        return lane is not None and lane.frontier is not None and rank > lane.frontier

    def overflows_with(self, rank: str, now: int) -> bool:
        """Return whether a job has to wait in the store until its lane has its turn."""
        lane, family = lane_of(rank), family_of(rank)
        if not lane.startswith(ONE_KEY) or lane in self._lanes:
            return False
        if family not in self.overflows and self._held[family] >= limits.FAMILY_WINDOW:
            self.overflows[family] = Overflow(family, lane, now)
        overflow = self.overflows.get(family)
        if overflow is not None and lane < overflow.cursor:
            overflow.wraps = True
        return overflow is not None

    def has_room(self, overflow: Overflow) -> bool:
        """Return whether another page of a family fits."""
        return self._held[overflow.family] + limits.HINTS_PER_TURN <= limits.FAMILY_WINDOW

    def drop_family(self, overflow: Overflow) -> Iterator[Key]:
        """Yield a family's jobs, which are to be discarded to make room for its next lanes."""
        overflow.wraps = True
        for lane in [
            lane for name, lane in self._lanes.items() if name.startswith(overflow.family)
        ]:
            self.extend(lane, None)
            yield from list(lane.jobs)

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
        self._held[family_of(name)] += 1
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
            self._held[family_of(lane.name)] -= 1
            self._review(lane)

    def to_refill(self, now: int, queued: int) -> Iterator[Lane]:
        """Yield the lanes whose next jobs should be read, given the length of the queue."""
        has_room = queued - len(self._lane_of) < 2 * limits.FAMILY_WINDOW
        if has_room:
            for lane in list(self._mixed.values()):
                if lane.jobs and due_of(max(lane.jobs.values())) <= now:
                    # They may wait for their keys, and later jobs need not.
                    for key in list(lane.jobs):
                        self.discard(key)
        for lane in list(self._low.values()):
            if lane.frontier is not None and len(lane.jobs) < lane.size // 2:
                yield lane
            else:
                del self._low[lane.name]

    @property
    def is_low(self) -> bool:
        """Whether `to_refill` may yield a lane, or a family that has overflowed has room."""
        return bool(self._low) or any(map(self.has_room, self.overflows.values()))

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
