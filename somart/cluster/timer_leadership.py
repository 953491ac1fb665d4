"""Which node runs an `every` or `after` block, and why a former leader can do no harm.

For strong cells it is the leader of the log. Each tick (run of a block) is an entry with its due
time, the leader's term, and the due time before it. When the entry is applied it is refused if
another tick has run since that one, or if a leader of a later term has run any. So each due time
has one effect in any partition, and an `after` runs once even if several nodes thought that it was
theirs. Due times are the multiples of the interval since the epoch, the same for all leaders. A new
leader makes up for those that were missed, up to `CATCH_UP_MS` back, and in any case for the last
one.

For other cells with `scale` it is the live node with the lowest id, as each node sees it (paper
4.1): in a partition each side has one. Cells without `scale` run their blocks on every node, since
each has its own memory.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from ..backends.strong.order_interface import Sequencer
from ..base import limits
from ..jobs.timers import LATER, RUN, SKIP, Tick, Timer, TimerDecision
from ..protocols.wire.clocks import Clock
from .replication.core import ClusterCore

if TYPE_CHECKING:
    from ..model.program_spec import ScaleSpec, TimerInfo

CATCH_UP_MS = 60_000
"""How far back a new leader makes up for ticks that nobody has run. It always makes up for the last
one."""


def next_due(last: int, now: int, timer: TimerInfo) -> int:
    """The due time after the one that was served last, in ms since the epoch."""
    due = timer.due_after(last)
    if due <= now - CATCH_UP_MS:
        due = min(timer.latest_due(now), timer.due_after(now - CATCH_UP_MS))
    return due


class TimerLeadership:
    """The gate through which a node's timers go (`timers.Gate`)."""

    def __init__(self, core: ClusterCore, order: Sequencer, clock: Clock) -> None:
        self._core = core
        self._order = order
        self._clock = clock
        self._started = clock.wall()

    def judge(self, timer: Timer) -> TimerDecision:
        """What to do about a timer whose time has come here."""
        scale: ScaleSpec | None = type(timer.cell).soma_scale
        if scale is None:
            return RUN
        if timer.info.kind == "stay":
            return RUN if self._is_leader(scale) else LATER
        if scale.consistency == "strong":
            return self._decide_fenced(timer)
        schedules = self._core.schedules
        if timer.info.kind == "every":
            return RUN if schedules.leads else SKIP
        return self._decide_after(timer)

    def _is_leader(self, scale: ScaleSpec) -> bool:
        """Whether this node runs `after … in STATE`, which is stored for each entity. In strong
        cells two nodes that think so do no harm: the one that commits second finds the run done."""
        if scale.consistency != "strong":
            return self._core.schedules.leads
        fence = self._order.fence()
        return fence is not None and fence.leads

    def _decide_after(self, timer: Timer) -> TimerDecision:
        schedules = self._core.schedules
        if schedules.after_due(timer.name):
            return RUN
        if timer.name in schedules.take_over_timers():
            return RUN
        return SKIP if schedules.has_run(timer.name) else LATER

    def _decide_fenced(self, timer: Timer) -> TimerDecision:
        fence = self._order.fence()
        if fence is None:
            return LATER
        now = self._clock.wall()
        last, _ = fence.ticks.get(timer.name, (0, 0))
        term = fence.term
        if timer.info.kind == "after":
            if last >= self._started or self._core.schedules.has_run(timer.name):
                return SKIP
            if not fence.leads:
                return LATER
            return TimerDecision(run=True, tick=Tick(timer.name, max(now, last + 1), term, last))
        soon = min(limits.TIMER_RETRY_MS, timer.info.milliseconds or limits.TIMER_RETRY_MS)
        if not fence.leads:
            return TimerDecision(run=False, then=soon)
        if not last:  # of a new schedule all due times after this one count, whoever leads then
            return TimerDecision(run=False, tick=Tick(timer.name, now, term, 0), then=soon)
        due = next_due(last, now, timer.info)
        if due > now:
            return TimerDecision(run=False, then=min(due - now, limits.CLOCK_LOOK_MS))
        tick = Tick(timer.name, due, term, last)
        following = timer.info.due_after(due) - now
        return TimerDecision(run=True, tick=tick, then=min(max(0, following), limits.CLOCK_LOOK_MS))

    def finished(self, timer: Timer) -> None:
        """A block has run here. If it was an `after`, the others are told that they need not run
        it."""
        scale = type(timer.cell).soma_scale
        if timer.info.kind == "after" and scale is not None and not self._has_failed(timer, scale):
            message = self._core.schedules.after_ran(timer.name)
            for peer in sorted(self._core.context.linked):
                self._core.context.send(peer, message)
            self._core.context.wake()

    def _has_failed(self, timer: Timer, scale: ScaleSpec) -> bool:
        """Whether an `after` that ran here was not committed, so that the next leader has to run
        it."""
        return scale.consistency == "strong" and self._decide_fenced(timer) != SKIP
