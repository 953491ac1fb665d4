"""`every` and `after`: the I/O-free schedule, and the timer loop in virtual time."""

from collections.abc import Callable

import trio
import trio.testing

from somart import App, TimerInfo
from somart.core.backends.sqlite.engine import StandaloneEngine
from somart.core.jobs.timers import Timer, TimerSchedule, run_timers
from tests.runtime.core.gauge_program import Gauge
from tests.support.programs import compile_text

Start = Callable[..., App]


def test_an_every_block_has_a_fixed_delay_and_an_after_block_runs_once(start: Start) -> None:
    cell = start(durable=False).top_level[0]
    every = Timer(cell, TimerInfo("every", 2_000, "a"))
    after = Timer(cell, TimerInfo("after", 3_000, "b"))
    schedule = TimerSchedule([every, after])
    schedule.start(10.0)
    assert schedule.take_due(11.9) == []
    assert schedule.next_due() == 12.0
    assert schedule.take_due(12.5) == [every]
    assert schedule.take_due(99.0) == [after]  # the other one still runs
    schedule.finished(every, 100.0)
    schedule.finished(after, 100.0)
    assert schedule.next_due() == 102.0  # no catching up


def test_ticks_run_as_transactions_and_errors_are_logged(start: Start) -> None:
    app = start(durable=False)
    log: list[str] = []

    async def main() -> None:
        with trio.move_on_after(3.05):
            await run_timers(app, log.append)

    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))
    assert app.call("Gauge", "peek", ["ticks"]) == 3
    assert app.call("Gauge", "peek", ["after"]) == 1
    assert log[:3] == [
        "scheduler: every 1000ms [Gauge]",
        "scheduler: every 700ms [Gauge]",
        "scheduler: after 1500ms [Gauge]",
    ]
    message = "require failed: tick: constraint violated"
    assert log[3:5] == [f"[scheduler] error: {message}", f"[scheduler:Gauge] tick error: {message}"]
    assert len(log) == 3 + 2 * 4  # 0.7, 1.4, 2.1, 2.8


def test_timers_are_declared_in_source_order() -> None:
    assert [timer.milliseconds for timer in Gauge.soma_timers] == [1_000, 700, 1_500]


def test_a_failed_tick_is_reported_with_its_location() -> None:

    spec = compile_text("cell A {\n    every 1s {\n        1 / 0\n    }\n    on f() { 1 }\n}\n")
    app = App(spec, StandaloneEngine())
    log: list[str] = []

    async def main() -> None:
        with trio.move_on_after(1.5):
            await run_timers(app, log.append)

    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))
    assert log[1:] == [
        "[scheduler] error: division by zero",
        "[scheduler:A] tick error: division by zero",
        "  at app.cell:3:9: 1 / 0",
    ]
