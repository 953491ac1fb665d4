"""Due times of `every` survive restarts, and are neither lost nor repeated."""

from datetime import UTC, datetime, timedelta

import pytest

from somart import SomaError
from tests.runtime.core.restartable_apps import BEGIN, Machine
from tests.support.programs import compile_text

BILLS = """
cell Bills {
    memory { sent: Log<Int> [persistent] }
    every 1d { sent.append(idiv(now_ms(), 1000)) }
    on all() { sent.list }
}
"""


def hours(times: list[int]) -> list[float]:
    """Since the beginning."""
    return [(time - BEGIN.timestamp()) / 3600 for time in times]


@pytest.mark.slow
def test_a_daily_timer_runs_once_a_day_despite_restarts(machine: Machine) -> None:
    spec = compile_text(BILLS)
    for _ in range(3):
        machine.run(spec, hours=23.5)
        for _ in range(10):
            machine.run(spec, minutes=6)
    with machine.process(spec) as app:
        assert hours(app.Bills.all()) == [24, 48, 72]


def test_runs_missed_during_downtime_are_coalesced(machine: Machine) -> None:
    spec = compile_text(BILLS)
    machine.run(spec, hours=1)
    machine.now += timedelta(days=5)
    machine.run(spec, seconds=1)
    machine.run(spec, hours=23.9)
    machine.run(spec, hours=0.2)
    with machine.process(spec) as app:
        assert hours(app.Bills.all()) == [121, 145]


def test_a_failed_run_is_not_repeated(machine: Machine) -> None:
    spec = compile_text(
        "cell Bills { memory { sent: Map<String, Int> [persistent] } every 1d { 1 / 0 } }"
    )
    with machine.process(spec) as app, pytest.raises(SomaError, match="division by zero"):
        app.clock.move(days=1)
    machine.run(spec, hours=23)
    with machine.process(spec) as app, pytest.raises(SomaError, match="division by zero"):
        app.clock.move(hours=1)


def test_timers_of_a_stateless_cell_count_from_startup(machine: Machine) -> None:
    spec = compile_text(
        "cell Beat { memory { n: Map<String, Int> [ephemeral] }"
        ' every 1h { n.set("n", (n.get("n") ?? 0) + 1) }'
        ' on beats() { n.get("n") ?? 0 } }'
    )
    machine.run(spec, minutes=50)
    with machine.process(spec) as app:
        app.clock.move(minutes=50)
        assert app.Beat.beats() == 0
        app.clock.move(minutes=10)
        assert app.Beat.beats() == 1


@pytest.mark.parametrize("interval", ["every 1s", "every 30s"])
def test_a_frequent_timer_does_not_persist_its_schedule(machine: Machine, interval: str) -> None:
    spec = compile_text(
        f"cell Poll {{ memory {{ todo: Map<String, Int> [persistent] }} {interval}"
        " { for id in todo.keys { todo.delete(id) } } }",
    )
    with machine.process(spec) as app:
        app.clock.move(minutes=1)  # the first run records that the timer exists
        before = app.portal.value.engine.last_ticket
        app.clock.move(minutes=1)
        written = app.portal.value.engine.last_ticket - before
    assert written == (0 if interval == "every 1s" else 2)


def test_a_clock_that_is_set_back_delays_a_timer_by_one_interval(machine: Machine) -> None:
    spec = compile_text(BILLS)
    machine.run(spec, hours=1)
    machine.now -= timedelta(days=300)
    with machine.process(spec) as app:
        app.clock.move(hours=23)
        assert app.Bills.all() == []
        app.clock.move(hours=1)
        assert len(app.Bills.all()) == 1


def test_timer_schedules_survive_a_program_change(machine: Machine) -> None:
    """A new version has another block before it, and another interval."""
    machine.run(compile_text(BILLS), hours=20)
    spec = compile_text(BILLS.replace("every 1d", "every 7d { sent.append(0) } every 1d"))
    with machine.process(spec) as app:
        app.clock.move(hours=4)
        assert hours(app.Bills.all()) == [24]


NIGHTLY = """
cell Reports {
    memory { made: Log<Int> [persistent] }
    every day at 02:30 in "Europe/Berlin" { made.append(idiv(now_ms(), 1000)) }
    on all() { made.list }
}
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("begin", "wanted"),
    [
        ("2030-03-29T22:00", ["30T01:30", "31T01:00", "01T00:30"]),  # 02:30 is left out on the 31st
        ("2030-10-25T22:00", ["26T00:30", "27T00:30", "28T01:30"]),  # it comes twice on the 27th
    ],
)
def test_a_daily_timer_runs_once_across_a_dst_change(
    machine: Machine, begin: str, wanted: list[str]
) -> None:
    """Each process runs for 25 minutes, with one minute of downtime in between."""
    spec = compile_text(NIGHTLY)
    machine.now = datetime.fromisoformat(f"{begin}+00:00")
    end = machine.now + timedelta(days=3)
    while machine.now < end:
        machine.run(spec, minutes=25)
        machine.now += timedelta(minutes=1)
    with machine.process(spec) as app:
        runs = [datetime.fromtimestamp(at, UTC) for at in app.Reports.all()]
    due = [
        datetime.strptime(f"2030 {run:%m} {text}", "%Y %m %dT%H:%M").replace(tzinfo=UTC)
        for run, text in zip(runs, wanted, strict=True)
    ]
    late = [run - at for run, at in zip(runs, due, strict=True)]
    assert all(timedelta(0) <= wait <= timedelta(minutes=1) for wait in late), late


def test_a_new_daily_timer_waits_for_its_first_occurrence(machine: Machine) -> None:
    spec = compile_text(NIGHTLY)
    with machine.process(spec) as app:
        assert app.Reports.all() == []
        app.clock.move(hours=15)
        assert app.Reports.all() == []
        app.clock.move(hours=1)
        assert hours(app.Reports.all()) == [15.5]


@pytest.mark.slow
def test_a_calendar_timer_runs_again_after_a_clock_that_was_ahead(machine: Machine) -> None:
    spec = compile_text("""cell A {
        memory { runs: List<Int> [persistent] }
        every day at 09:30 { runs.append(idiv(now_ms(), 1000)) }
        on count() { runs.len }
    }""")
    correct = machine.now
    machine.now = correct.replace(year=correct.year + 1)
    machine.run(spec)
    machine.now = correct
    with machine.process(spec) as app:
        app.clock.move(hours=1)
        assert app.A.count() == 1
