"""Timer leadership: one effect per due time, and none lost when the leader changes."""

from datetime import datetime
from types import SimpleNamespace
from typing import Any

import pytest

from somart.cluster.membership.member_table import READY
from somart.cluster.replication.timer_owner import TimerOwnership
from somart.cluster.strong.order_interface import ScheduleFence
from somart.cluster.timer_leadership import TimerLeadership
from somart.core.jobs.leader_schedule import CATCH_UP_MS, next_due
from somart.core.jobs.timers import LATER, RUN, SKIP, Timer
from somart.core.model.calendar_schedule import Calendar
from somart.core.model.program_spec import ScaleSpec, TimerInfo


class Wall:
    def __init__(self) -> None:
        self.now = 1_000_000

    def monotonic(self) -> int:
        return self.now

    def wall(self) -> int:
        return self.now


def timer(kind: str, consistency: str | None, milliseconds: int = 1_000) -> Timer:
    scale = None if consistency is None else ScaleSpec(replicas=3, consistency=consistency)
    cell: Any = type("Made", (), {"soma_scale": scale})()
    served: Any = SimpleNamespace(last=lambda hints, positional, now: positional)
    info = TimerInfo(kind, milliseconds, "_every_1")
    return Timer(cell, info, "Made._every_1", f"Made: {info.title} #1", served=served)


class StubbedLeadership:
    """A leadership with made-up consensus and membership."""

    def __init__(self, started: int = 1_000_000) -> None:
        self.clock = Wall()
        self.clock.now = started
        self.leader = "a"
        self.leads = True
        self.ticks: dict[str, tuple[int, int]] = {}
        self.raft = SimpleNamespace(term=4)
        self.service = SimpleNamespace(leads=True)
        context = SimpleNamespace(linked={}, send=None, wake=lambda: None)
        self.schedules = TimerOwnership("a", lambda: self.leader)
        core: Any = SimpleNamespace(schedules=self.schedules, context=context)
        core.membership = SimpleNamespace(me=SimpleNamespace(ring=READY))
        order: Any = SimpleNamespace(fence=self.fence)
        self.gate = TimerLeadership(core, order, self.clock, None)

    def fence(self) -> ScheduleFence:
        return ScheduleFence(self.ticks, self.service.leads, self.raft.term)


def test_a_cell_without_scale_runs_its_blocks_on_every_node() -> None:
    node = StubbedLeadership()
    node.leader, node.service.leads = "b", False
    assert node.gate.judge(timer("every", None), None) == RUN


@pytest.mark.parametrize("consistency", ["eventual", "causal"])
def test_without_consensus_the_lowest_live_id_runs_timers(consistency: str) -> None:
    node = StubbedLeadership()
    assert node.gate.judge(timer("every", consistency), None) == RUN
    node.leader = "0"
    assert node.gate.judge(timer("every", consistency), None) == SKIP


def test_an_after_timer_waits_until_this_node_leads() -> None:
    node = StubbedLeadership()
    node.leader = "0"
    block = timer("after", "eventual")
    assert node.gate.judge(block, None) == LATER
    node.leader = "a"
    assert node.gate.judge(block, None) == RUN
    node.gate.finished(block, None)
    assert node.gate.judge(block, None) == SKIP


def test_a_new_schedule_begins_with_a_tick_that_runs_nothing() -> None:
    """That tick shows the leader at the first due time that this due time counts."""
    node = StubbedLeadership()
    block = timer("every", "strong", 60_000)
    node.clock.now += 320
    assert node.gate.judge(block, None)[:3] == (False, ("Made._every_1", 1_000_320, 4, 0), 500)
    node.ticks["Made._every_1"] = (1_000_320, 4)
    assert node.gate.judge(block, None)[:3] == (False, None, 1_020_000 - 1_000_320)
    node.clock.now = 1_020_001
    assert node.gate.judge(block, None).run


def test_ticks_are_aligned_and_each_runs_once() -> None:
    node = StubbedLeadership()
    block = timer("every", "strong")
    node.ticks["Made._every_1"] = (1_000_000, 4)
    early = node.gate.judge(block, None)
    assert (early.run, early.then) == (False, 1_000)
    node.clock.now += 1_250
    second = node.gate.judge(block, None)
    assert second.tick is not None
    assert (second.tick.due, second.tick.since, second.then) == (1_001_000, 1_000_000, 750)


def test_leaders_with_skewed_clocks_agree_on_due_times() -> None:
    old, new = StubbedLeadership(), StubbedLeadership()
    old.clock.now, new.clock.now = 1_000_010, 1_000_900
    old.ticks["Made._every_1"] = new.ticks["Made._every_1"] = (999_000, 3)
    block = timer("every", "strong")
    first, again = old.gate.judge(block, None).tick, new.gate.judge(block, None).tick
    assert first is not None
    assert again is not None
    assert first.due == again.due == 1_000_000


def test_the_last_missed_run_of_a_rare_schedule_is_caught_up_however_late() -> None:
    hour = 3_600_000
    hourly = TimerInfo("every", hour, "_every_1")
    assert next_due(10 * hour, 11 * hour + 5 * CATCH_UP_MS, hourly) == 11 * hour
    assert next_due(10 * hour, 14 * hour - 1, hourly) == 13 * hour
    assert next_due(10 * hour + 7, 10 * hour + 8, hourly) == 11 * hour


def test_leaders_agree_on_calendar_times() -> None:
    def due(text: str) -> int:
        return int(datetime.fromisoformat(text).timestamp() * 1000)

    nightly = TimerInfo("every", 0, "_every_1", Calendar(("02:00",), zone="Europe/Berlin"))
    served = due("2030-05-01T00:00Z")  # in Berlin it is two hours later
    assert next_due(served, due("2030-05-01T00:01Z"), nightly) == due("2030-05-02T00:00Z")
    assert next_due(served, due("2030-05-09T12:00Z"), nightly) == due("2030-05-09T00:00Z")


def test_a_new_leader_catches_up_missed_runs_in_order() -> None:
    node = StubbedLeadership()
    node.ticks["Made._every_1"] = (1_000_000, 3)
    node.clock.now += 3_500
    served = []
    while (verdict := node.gate.judge(timer("every", "strong"), None)).run:
        assert verdict.tick is not None
        node.ticks["Made._every_1"] = verdict.tick[1:3]
        served.append(verdict.tick.due)
    assert served == [1_001_000, 1_002_000, 1_003_000]


def test_missed_runs_older_than_the_limit_are_skipped() -> None:
    node = StubbedLeadership()
    node.ticks["Made._every_1"] = (1_000_000, 3)
    node.clock.now += 10 * CATCH_UP_MS + 10
    verdict = node.gate.judge(timer("every", "strong"), None)
    assert verdict.tick is not None
    assert node.clock.now - CATCH_UP_MS < verdict.tick.due <= node.clock.now
    assert (verdict.tick.due - 1_000_000) % 1_000 == 0


def test_a_follower_runs_no_fenced_timer() -> None:
    node = StubbedLeadership()
    node.service.leads = False
    assert not node.gate.judge(timer("every", "strong"), None).run
    assert node.gate.judge(timer("after", "strong"), None) == LATER


def test_a_fenced_after_timer_runs_once_for_all_live_nodes() -> None:
    node = StubbedLeadership()
    block = timer("after", "strong")
    node.clock.now += 5
    verdict = node.gate.judge(block, None)
    assert verdict.tick is not None
    node.ticks["Made._every_1"] = verdict.tick[1:3]
    assert node.gate.judge(block, None) == SKIP


def test_a_late_joiner_does_not_repeat_an_after_timer() -> None:
    """Not even if it becomes leader. After all nodes have stopped, the block runs again."""
    first, block = StubbedLeadership(), timer("after", "strong")
    verdict = first.gate.judge(block, None)
    first.gate.finished(block, None)
    assert not first.schedules.announcements(), "it has failed, and is left to the next leader"
    assert verdict.tick is not None
    first.ticks["Made._every_1"] = verdict.tick[1:3]
    first.gate.finished(block, None)
    late = StubbedLeadership(started=first.clock.now + 60_000)
    late.ticks = first.ticks
    assert late.gate.judge(block, None).run
    for message in first.schedules.announcements():
        late.schedules.on_timer_ran(message)
    assert late.gate.judge(block, None) == SKIP
