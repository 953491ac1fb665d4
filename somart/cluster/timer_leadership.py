"""Decides which node runs an `every` or `after` block, and fences off former leaders.

For strong cells it is the Raft leader. Each tick (one run of a block) is a log entry with its due
time, the leader's term and the previous due time. It is rejected when applied if another tick has
run since that previous one, or if a leader of a later term has run any. So each due time takes
effect once despite partitions, and an `after` runs once even if several nodes attempt it. Due times
are multiples of the interval since the Unix epoch, so all leaders agree on them. A new leader
catches up on ticks missed in the last `CATCH_UP_MS`, and always on the latest one.

For other cells with `scale` it is the live node with the lowest id in each node's view, so each
side of a partition has one. Cells without `scale` run their blocks on every node, since each node
has its own memory.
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
"""How far back a new leader catches up on missed ticks. The latest one is always run."""


def next_due(last: int, now: int, timer: TimerInfo) -> int:
    """Return the next due time to run after `last`, as a Unix time in ms."""
    due = timer.due_after(last)
    if due <= now - CATCH_UP_MS:
        due = min(timer.latest_due(now), timer.due_after(now - CATCH_UP_MS))
    return due


class TimerLeadership:
    """Decides whether this node runs each of its timers."""

    def __init__(self, core: ClusterCore, order: Sequencer, clock: Clock) -> None:
        self._core = core
        self._order = order
        self._clock = clock
        self._started = clock.wall()

    def judge(self, timer: Timer) -> TimerDecision:
        """Decide whether to run, skip or postpone a timer that is due."""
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
        """Return whether this node runs state timeouts, which are stored per entity.

        In strong cells two leaders are harmless: the second to commit finds the work done.
        """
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
        if not last:  # anchor a new schedule, so that any leader runs all later due times
            return TimerDecision(run=False, tick=Tick(timer.name, now, term, 0), then=soon)
        due = next_due(last, now, timer.info)
        if due > now:
            return TimerDecision(run=False, then=min(due - now, limits.CLOCK_LOOK_MS))
        tick = Tick(timer.name, due, term, last)
        following = timer.info.due_after(due) - now
        return TimerDecision(run=True, tick=tick, then=min(max(0, following), limits.CLOCK_LOOK_MS))

    def finished(self, timer: Timer) -> None:
        """Record that a block has run. For an `after`, tell the peers not to run it."""
        scale = type(timer.cell).soma_scale
        if timer.info.kind == "after" and scale is not None and not self._has_failed(timer, scale):
            message = self._core.schedules.after_ran(timer.name)
            for peer in sorted(self._core.context.linked):
                self._core.context.send(peer, message)
            self._core.context.wake()

    def _has_failed(self, timer: Timer, scale: ScaleSpec) -> bool:
        """Return whether an `after` ran here without committing, so the next leader must run it."""
        return scale.consistency == "strong" and self._decide_fenced(timer) != SKIP
