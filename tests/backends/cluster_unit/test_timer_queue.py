"""An idle core does not poll its components; a component that has work wakes it."""

import sys
from functools import partial
from pathlib import Path
from types import FrameType
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from somart.cluster.timer_queue import NEVER, TimerQueue
from tests.backends.cluster_unit.core_network import cluster


@pytest.mark.slow
@given(st.lists(st.tuples(st.integers(0, 9), st.booleans())), st.integers(0, 9))
def test_due_tasks_run_in_order_unless_cancelled(plan: list[tuple[int, bool]], now: int) -> None:
    queue, ran = TimerQueue(), list[int]()
    timers = [queue.add(at, partial(ran.append, n)) for n, (at, _) in enumerate(plan)]
    for timer, (_, cancelled) in zip(timers, plan, strict=True):
        if cancelled:
            timer.cancel()
    left = sorted((at, n) for n, (at, cancelled) in enumerate(plan) if not cancelled)
    assert queue.next_deadline == min((at for at, _ in left), default=NEVER)
    queue.run(now)
    assert ran == [n for at, n in left if at <= now]
    assert queue.next_deadline == min((at for at, _ in left if at > now), default=NEVER)


def test_a_closed_queue_runs_nothing() -> None:
    queue, ran = TimerQueue(), list[int]()
    queue.add(1, partial(ran.append, 1))
    queue.close()
    queue.add(2, partial(ran.append, 2))
    queue.run(9)
    assert (ran, queue.next_deadline) == ([], NEVER)


def test_an_idle_core_polls_no_component() -> None:
    core = cluster(2).living[0].core
    core.take()
    entered: set[str] = set()

    def note(frame: FrameType, event: str, _: Any) -> None:
        if event == "call":
            entered.add(Path(frame.f_code.co_filename).name)

    before = sys.getprofile()
    sys.setprofile(note)
    try:
        outputs, due = core.take(), core.next_wakeup()
    finally:
        sys.setprofile(before)
    assert entered == {"core.py"}
    assert outputs == []
    assert core.context.clock.monotonic() <= due < NEVER
