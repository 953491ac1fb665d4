"""Decides which node runs an `every` or `after` block, and fences off former leaders.

For strong cells it is the Raft leader. Each tick (one run of a block) checks and records its due
time in its own transaction (`jobs/served_ticks.py`). So each due time takes effect once despite
partitions, and an `after` runs once even if several nodes attempt it.

For other cells with `scale` it is the live node with the lowest id in each node's view, so each
side of a partition has one. Cells without `scale` run their blocks on every node, since each node
has its own memory.
"""

from ..core.jobs.leader_schedule import decide_every, recheck_delay
from ..core.jobs.timers import LATER, RUN, SKIP, Tick, Timer, TimerDecision
from ..core.protocols.wire.clocks import Clock
from .membership.member_table import JOINING
from .replication.core import ClusterCore
from .strong.raft_driver import RaftSequencer
lazy from ..core.model.program_spec import ScaleSpec
lazy from ..core.storage.interface import Reader
lazy from ..core.txn.cell import Cell
lazy from .job_ownership import ClusterJobOwnership


class TimerLeadership:
    """Decides whether this node runs each of its timers."""

    def __init__(
        self, core: ClusterCore, order: RaftSequencer, clock: Clock, jobs: ClusterJobOwnership
    ) -> None:
        self._jobs = jobs
        self._core = core
        self._order = order
        self._clock = clock
        self._started = clock.wall()

    async def wait_for_turn(self, cell: Cell) -> None:
        """Return at once, because every member follows the timers of the others."""

    def judge(self, timer: Timer, hints: Reader) -> TimerDecision:
        """Decide whether to run, skip or postpone a timer that is due."""
        scale: ScaleSpec | None = type(timer.cell).soma_scale
        if scale is None:
            return RUN
        if scale.consistency != "strong" and self._core.membership.me.ring == JOINING:
            return LATER  # its writes would replace the rows that it has yet to fetch
        if timer.info.kind == "stay":  # a state timeout
            return RUN if self._is_leader(scale) else LATER
        if scale.consistency == "strong":
            return self._decide_fenced(timer, hints)
        schedules = self._core.schedules
        if timer.info.kind == "every":
            return RUN if schedules.leads else SKIP
        return self._decide_after(timer)

    def resumes(self, cell: Cell, node: str) -> bool:
        """Return whether this node should finish a run whose last step was made by `node`."""
        scale = cell.soma_scale
        if scale is not None and scale.consistency == "strong" and not self._is_leader(scale):
            return False
        return self._jobs.owns_job(cell, node, lambda _: False)

    def _is_leader(self, scale: ScaleSpec) -> bool:
        """Return whether this node runs state timeouts, which are stored per entity.

        In strong cells two leaders are harmless: the second to commit finds the work done.
        """
        if scale.consistency != "strong":
            return self._core.schedules.leads
        fence = self._order.fence()
        return fence is not None and fence.leads

    def _decide_after(self, timer: Timer) -> TimerDecision:
        """Decide on an `after` block of a cell without consensus."""
        schedules = self._core.schedules
        if schedules.after_due(timer.key) or timer.key in schedules.take_over_timers():
            return RUN
        return SKIP if schedules.has_run(timer.key) else LATER

    def _announce(self, timer: Timer) -> None:
        """Record that an `after` block has run, and tell all peers."""
        message = self._core.schedules.after_ran(timer.key)
        for peer in sorted(self._core.context.linked):
            self._core.context.send(peer, message)
        self._core.context.wake()

    def _decide_fenced(self, timer: Timer, hints: Reader) -> TimerDecision:
        """Decide on an `every` or `after` block of a strong cell.

        A run carries a `Tick` with the leader's term, which replicas reject if a later run or term
        has overtaken it.
        """
        fence = self._order.fence()
        if fence is None:
            return LATER
        assert timer.served is not None
        now = self._clock.wall()
        last_due_in_log, _ = fence.ticks.get(timer.name, (0, 0))
        last_served = timer.served.last(hints, last_due_in_log, now)

        def tick_at(due: int) -> Tick:
            return Tick(timer.name, due, fence.term, last_due_in_log)

        if timer.info.kind == "after":
            # The block has already run since this node started, here or on another node.
            if last_served >= self._started or self._core.schedules.has_run(timer.key):
                return SKIP
            if not fence.leads:
                return LATER
            return TimerDecision(run=True, tick=tick_at(max(now, last_served + 1)))
        if not fence.leads:
            return TimerDecision(run=False, then=recheck_delay(timer.info))
        return decide_every(timer.info, last_served, now, tick_at)

    def finished(self, timer: Timer, hints: Reader) -> None:
        """Record that a block has run. For an `after`, tell the peers not to run it."""
        scale = type(timer.cell).soma_scale
        if timer.info.kind != "after" or scale is None:
            return
        # A strong block that has not committed is left to the next leader.
        if scale.consistency != "strong" or self._decide_fenced(timer, hints) == SKIP:
            self._announce(timer)
