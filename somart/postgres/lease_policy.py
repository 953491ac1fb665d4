"""Decides which timers a node on PostgreSQL runs.

The holder of the lease runs those of all shared cells, and the other nodes read nothing for
them. Each node runs those of the other cells, whose memory is its own.
"""

from collections.abc import Callable
from functools import partial

from ..core.backends.placement import database_scale
from ..core.jobs.leader_schedule import decide_every
from ..core.jobs.timers import LATER, RUN, SKIP, Tick, Timer, TimerDecision
lazy from ..core.storage.interface import Reader
lazy from ..core.txn.cell import Cell
lazy from .store.administration.leadership import Leadership


class LeasePolicy:
    """A `TimerGate`. `clock` returns the database's time."""

    def __init__(self, leadership: Leadership, clock: Callable[[], int]) -> None:
        self._leadership = leadership
        self._clock = clock

    async def wait_for_turn(self, cell: Cell) -> None:
        if database_scale(cell) is not None:
            await self._leadership.wait_until_leader()

    def judge(self, timer: Timer, hints: Reader) -> TimerDecision:
        if database_scale(timer.cell) is None:
            return RUN
        lease = self._leadership.held
        if lease is None:
            return LATER
        if timer.served is None:  # a state timeout, which is recorded with its entity
            return RUN
        now = self._clock()
        last = timer.served.last(hints, 0, now)
        tick_at = partial(Tick, timer.name, term=lease.term, since=0)
        if timer.info.kind == "every":
            return decide_every(timer.info, last, now, tick_at)
        # The due time of an `after` is the start of the cluster, on which all leaders agree.
        return SKIP if last >= lease.epoch else TimerDecision(run=True, tick=tick_at(lease.epoch))

    def finished(self, timer: Timer, hints: Reader) -> None:
        """Do nothing, because the block's own transaction has recorded its run."""

    def resumes(self, cell: Cell, node: str) -> bool:
        return database_scale(cell) is None or self._leadership.held is not None
