"""The queue that decides which jobs a node claims next. It performs no I/O.

It counts the limits of its own jobs only. The claim checks them for the whole cluster, and a job
that it rejects is put back.
"""

import math
from collections import Counter
from collections.abc import Callable, Collection, Hashable
from dataclasses import dataclass, field
from heapq import heapify, heappop, heappush
from typing import NamedTuple

from ..base import limits
from .rate_window import RateWindow

_VOID = 1_000
"""A heap is rebuilt when its stale entries outnumber the live ones by more than this."""


class JobSchedule(NamedTuple):
    """When a job may start. Times are in ms, and a limit of 0 means none.

    * `concurrency_key`: of the jobs that share it, at most `at_once` run at a time and at most
      `rate` start within `per`. They take turns by `fair`, and so do the keys among themselves.
    * `priority`: higher ones start first.
    * `pool`: the jobs that share it get only a part of the node's capacity, at most `capacity`.
    * `delay`: how long the job is left to other nodes once it is due.
    * `version`: identifies the state of the job that this was computed from.
    * `order`: of the due jobs with one key, priority and `fair`, the smallest starts first.
    """

    due: int
    concurrency_key: Hashable = None
    at_once: int = 0
    rate: int = 0
    per: int = 0
    priority: int = 0
    fair: str = ""
    pool: Hashable = None
    capacity: int = 0
    delay: int = 0
    version: Hashable = None
    order: tuple[int, int] | None = None

    @property
    def fifo(self) -> tuple[int, str]:
        """Identifies, within its concurrency key, the jobs whose `order` is compared."""
        return self.priority, self.fair


class _Rank(NamedTuple):
    """A sort key, smallest first. `number` counts the jobs as they become due.

    Jobs that have an `order` exchange their ranks, and `exchange` keeps those unique.
    """

    negated_priority: int
    is_foreign: bool
    turn: int
    number: int
    exchange: int = 0


@dataclass(slots=True)
class _Entry:
    """A job in the queue. `rank` is set once it is due, and `pool` while it is counted in one."""

    schedule: JobSchedule
    number: int
    rank: _Rank | None = None
    pool: Hashable = None


@dataclass(slots=True)
class _Group[Position]:
    """The due jobs of one concurrency key, or those of one pool that have no key.

    `offered` is the group's current rank in `JobQueue._open`, or None if it is not listed there.
    """

    ready: list[tuple[_Rank, Position]] = field(default_factory=list)
    fifos: dict[Hashable, list[tuple[tuple[int, int], int, Position]]] = field(default_factory=dict)
    """Heaps of the ready jobs that have an `order`, with the numbers of their entries."""
    running: int = 0
    window: RateWindow | None = None
    turns: dict[str, int] = field(default_factory=dict)
    """The turn of the last job of each fairness key."""
    last_start: int = 0
    blocked_until: int = 0
    recheck: int | None = None
    offered: _Rank | None = None

    def free_at(self, wanted: JobSchedule, now: int) -> int | None:
        """Return when another job may start, or None if a running one must finish first."""
        most = min(wanted.at_once or limits.JOBS_PER_KEY, limits.JOBS_PER_KEY)
        if wanted.concurrency_key is not None and self.running >= most:
            return None
        if not wanted.rate:
            return max(now, self.blocked_until)
        self.window = self.window or RateWindow()
        return max(self.window.free_at(wanted.rate, wanted.per, now), self.blocked_until)

    def turn_of(self, fair: str) -> int:
        """Return the turn of a new job: after those with its key, and not before the next."""
        if not self.ready:
            self.turns.clear()
        current = self.ready[0][0].turn if self.ready else 0
        if not fair:
            return current
        if len(self.turns) > 2 * len(self.ready) + _VOID:
            self.turns = {key: turn for key, turn in self.turns.items() if turn >= current}
        turn = self.turns[fair] = max(current, self.turns.get(fair, -1) + 1)
        return turn


def _group_of(schedule: JobSchedule) -> Hashable:
    key = schedule.concurrency_key
    return (schedule.pool,) if key is None else key


class JobQueue[Position]:
    """A priority queue of jobs that enforces their limits and shares a node's capacity.

    A job is queued at most once, and is not taken again until `finished` is called for it.
    `turn_at(job, key, now)` returns when this node may next start the jobs of a concurrency key.
    """

    def __init__(self, turn_at: Callable[[Position, Hashable, int], int] | None = None) -> None:
        self._turn_at = turn_at
        self._waiting: dict[Position, _Entry] = {}
        self._future: list[tuple[int, int, Position]] = []
        self._groups: dict[Hashable, _Group[Position]] = {}
        self._open: dict[Hashable, list[tuple[_Rank, int, Hashable]]] = {}
        """For each pool, a heap of the groups that may have a job to start."""
        self._later: list[tuple[int, int, Hashable]] = []
        """A heap of the times at which to recheck groups."""
        self._postponed: dict[Hashable, dict[Position, int]] = {}
        """For each group, the jobs that `postpone` has returned to `_future`, and until when."""
        self._count = 0
        self._pools: Counter[Hashable] = Counter()
        self._capacities: dict[Hashable, int] = {}
        self._idle: set[Position] = set()
        self.running: dict[Position, _Entry] = {}

    def _next_number(self) -> int:
        self._count += 1
        return self._count

    # --- Waiting jobs -----------------------------------------------------------------------------

    def note(self, position: Position, wanted: JobSchedule | None, now: int = 0) -> None:
        """Set or replace a job's schedule, or remove the job if `wanted` is None.

        This has no effect on a running job: call it again after `finished`.
        """
        known = self._waiting.get(position)
        if position in self.running or wanted == (None if known is None else known.schedule):
            return
        self._waiting.pop(position, None)
        if known is not None and known.rank is not None:
            self._drop_ready(known)
        elif known is not None:
            self._forget_postponed(position, known)
        if wanted is None:
            return
        entry = self._waiting[position] = _Entry(wanted, self._next_number())
        due = max(wanted.due, now) + wanted.delay if wanted.delay else wanted.due
        heappush(self._future, (due, entry.number, position))
        if len(self._future) > 2 * len(self._waiting) + _VOID:  # left by cancelled jobs
            self._future = [item for item in self._future if self._is_future(item)]
            heapify(self._future)

    def _drop_ready(self, entry: _Entry) -> None:
        name = _group_of(entry.schedule)
        group = self._groups[name]
        if len(group.ready) > 2 * len(self._waiting) + _VOID:
            group.ready = [item for item in group.ready if self._is_ready(item)]
            heapify(group.ready)
            for fifo in group.fifos.values():
                fifo[:] = sorted(item for item in fifo if self._is_current(item))
        self._first_of(group, entry.schedule)
        self._offer(name)

    def queued(self) -> Collection[Position]:
        """Return the jobs that wait to be taken."""
        return self._waiting.keys()

    def next_due(self) -> int | None:
        """Return the earliest time at which `take` may return a job, given free capacity."""
        return 0 if any(self._open.values()) else self.next_wakeup()

    def next_wakeup(self) -> int | None:
        """Return the next time at which a job becomes due or a limit ends."""
        future, later = self._future, self._later
        while future and not self._is_future(future[0]):
            heappop(future)
        return min((heap[0][0] for heap in (future, later) if heap), default=None)

    def _is_current(self, item: tuple[object, int, Position]) -> bool:
        entry = self._waiting.get(item[2])
        return entry is not None and entry.number == item[1]

    def _is_future(self, item: tuple[int, int, Position]) -> bool:
        return self._is_current(item) and self._waiting[item[2]].rank is None

    def _is_ready(self, item: tuple[_Rank, Position]) -> bool:
        entry = self._waiting.get(item[1])
        return entry is not None and entry.rank == item[0]

    # --- Taking jobs ------------------------------------------------------------------------------

    def take(self, now: int, most: int) -> list[Position]:
        """Take the jobs that may start now, so that at most `most` are running in total."""
        self.make_ready(now)
        found: list[Position] = []
        while heap := self._best_heap(most - len(self.running) + len(self._idle)):
            rank, _, name = heappop(heap)
            group = self._groups.get(name)
            if group is None or group.offered != rank:
                continue  # stale: the group was offered again
            group.offered = None
            location = group.ready[0][1]
            wanted = self._waiting[location].schedule
            free = group.free_at(wanted, now)
            if free == now and wanted.concurrency_key is not None and self._turn_at:
                free = self._turn_at(location, name, now)
            if free == now:
                self._start(location, group, now)
                found.append(location)
                self._offer(name)
            elif free is not None:
                self._recheck_at(name, group, free)
        return found

    def _best_heap(self, free: int) -> list[tuple[_Rank, int, Hashable]] | None:
        """Return the heap with the best offer among the pools that have room.

        A pool grows only while it has less than twice what is free, so it leaves a third of that.
        """
        best = None
        if free > 0:
            for pool, heap in self._open.items():
                room = min(2 * free, self._capacities[pool] or 2 * free)
                if heap and (pool is None or self._pools[pool] < room):
                    best = heap if best is None or heap[0] < best[0] else best
        return best

    def _start(self, position: Position, group: _Group[Position], now: int) -> None:
        heappop(group.ready)
        entry = self.running[position] = self._waiting.pop(position)
        self._first_of(group, entry.schedule)
        entry.pool = entry.schedule.pool
        self._pools[entry.pool] += 1
        group.running += 1
        if entry.schedule.concurrency_key is not None:
            group.last_start = self._next_number()
        if entry.schedule.rate and group.window is not None:
            group.window.add(now)

    def make_ready(self, now: int, most: float = math.inf) -> bool:
        """Move due jobs into their groups, and offer the groups that are due for a recheck.

        Return False if it has stopped after `most` of them.
        """
        while self._future and self._future[0][0] <= now:
            if (most := most - 1) < 0:
                return False
            if self._is_future(item := heappop(self._future)):
                entry = self._waiting[item[2]]
                wanted, name = entry.schedule, _group_of(entry.schedule)
                group = self._groups.get(name) or self._groups.setdefault(name, _Group())
                turn, number = group.turn_of(wanted.fair), self._next_number()
                entry.rank = _Rank(-wanted.priority, wanted.delay > 0, turn, number)
                self._forget_postponed(item[2], entry)
                self._add_ready(item[2], entry)
        while self._later and self._later[0][0] <= now:
            if (most := most - 1) < 0:
                return False
            then, _, name = heappop(self._later)
            if (due := self._groups.get(name)) is not None and due.recheck == then:
                due.recheck = None
                if due.window is not None:
                    due.window.advance(now)
                self._offer(name)
        return True

    def _add_ready(self, position: Position, entry: _Entry) -> None:
        assert entry.rank is not None
        wanted, name = entry.schedule, _group_of(entry.schedule)
        group = self._groups[name]
        heappush(group.ready, (entry.rank, position))
        if wanted.order is not None:
            fifo = group.fifos.setdefault(wanted.fifo, [])
            heappush(fifo, (wanted.order, entry.number, position))
        self._offer(name)

    def _first_of(self, group: _Group[Position], wanted: JobSchedule) -> Position | None:
        """Return the first ready job that is ordered like `wanted`, and drop stale items."""
        if wanted.order is None:
            return None
        fifo = group.fifos.get(wanted.fifo, [])
        while fifo and not self._is_current(fifo[0]):
            heappop(fifo)
        if not fifo:
            group.fifos.pop(wanted.fifo, None)
        return fifo[0][2] if fifo else None

    def _restore_order(self, group: _Group[Position]) -> None:
        """Give the best rank of a group to the first of the jobs that are ordered with its holder.

        Ranks follow the order in which this node has heard of the jobs.
        """
        rank, holder = group.ready[0]
        first = self._first_of(group, self._waiting[holder].schedule)
        if first is None or first == holder:
            return
        heappop(group.ready)
        for position, taken in ((holder, self._waiting[first].rank), (first, rank)):
            assert taken is not None
            taken = self._waiting[position].rank = taken._replace(exchange=self._next_number())
            heappush(group.ready, (taken, position))

    def _offer(self, name: Hashable) -> None:
        """List a group under the pool of its first job. Delete it once it has no more use."""
        group = self._groups[name]
        while group.ready and not self._is_ready(group.ready[0]):
            heappop(group.ready)
        if group.ready:
            self._restore_order(group)
            first, location = group.ready[0]
            rank = _Rank(*first[:2], 0, max(first.number, group.last_start), first.exchange)
            if group.offered != rank:
                wanted, group.offered = self._waiting[location].schedule, rank
                self._capacities[wanted.pool] = wanted.capacity
                heappush(self._open.setdefault(wanted.pool, []), (rank, self._next_number(), name))
            return
        group.offered = None
        if group.window is not None and group.window.starts:
            self._recheck_at(name, group, group.window.starts[-1][0] + group.window.per)
        elif not group.running:
            del self._groups[name]

    def _recheck_at(self, name: Hashable, group: _Group[Position], then: int) -> None:
        if group.recheck is None or then < group.recheck:
            group.recheck = then
            heappush(self._later, (then, self._next_number(), name))

    def unblock(self, concurrency_key: Hashable) -> None:
        """Recheck a key now, because one of its jobs has ended on another node."""
        for position in self._postponed.pop(concurrency_key, ()):
            heappush(self._future, (0, self._waiting[position].number, position))
        if (group := self._groups.get(concurrency_key)) is not None:
            group.blocked_until = 0
            self._offer(concurrency_key)

    def recheck_all(self) -> None:
        """Recheck all groups, because the clock was set back or the nodes have changed."""
        for name in list(self._postponed):
            self.unblock(name)
        for name, group in self._groups.items():
            group.blocked_until = 0
            self._recheck_at(name, group, 0)

    # --- Running jobs -----------------------------------------------------------------------------

    def move(self, position: Position, pool: Hashable) -> None:
        """Count a running job in another pool."""
        entry = self.running[position]
        if position not in self._idle:
            self._pools[entry.pool] -= 1
            self._pools[pool] += 1
        entry.pool = pool

    def set_idle(self, position: Position, is_idle: bool) -> None:
        """Stop counting a running job against the node's capacity, or count it again."""
        if is_idle and position not in self._idle and len(self._idle) < limits.IDLE_JOBS:
            self._idle.add(position)
            self._pools[self.running[position].pool] -= 1
        elif not is_idle and position in self._idle:
            self._idle.remove(position)
            self._pools[self.running[position].pool] += 1

    def finished(self, position: Position) -> None:
        """Mark a job as no longer running, so that it can be queued again."""
        self._offer(self._stop(position))

    def put_back(self, position: Position, until: int) -> None:
        """Return a job that was taken but has not started, and block its key until a time."""
        entry = self.running[position]
        name = self._stop(position)
        group = self._groups[name]
        group.blocked_until = until
        if entry.schedule.rate and group.window is not None:
            group.window.remove_last()
        self._waiting[position] = entry
        self._add_ready(position, entry)

    def postpone(self, position: Position, until: int) -> None:
        """Let a ready job and those that are ordered with it wait for a time or `unblock`."""
        wanted = self._waiting[position].schedule
        name = _group_of(wanted)
        for item in self._groups[name].fifos.pop(wanted.fifo, ()):
            if self._is_current(item):
                self._waiting[item[2]].rank = None
                heappush(self._future, (until, *item[1:]))
                self._postponed.setdefault(name, {})[item[2]] = until
        self._offer(name)

    def postponed_until(self, position: Position) -> int | None:
        """Return the time for which a job waits after `postpone`, or None if it does not."""
        if (entry := self._waiting.get(position)) is None:
            return None
        return self._postponed.get(entry.schedule.concurrency_key, {}).get(position)

    def _forget_postponed(self, position: Position, entry: _Entry) -> None:
        name = entry.schedule.concurrency_key
        if (postponed := self._postponed.get(name)) is not None:
            postponed.pop(position, None)
            if not postponed:
                del self._postponed[name]

    def _stop(self, position: Position) -> Hashable:
        self.set_idle(position, False)
        entry = self.running.pop(position)
        self._pools[entry.pool] -= 1
        name = _group_of(entry.schedule)
        self._groups[name].running -= 1
        return name
