"""The test clock controls all of a program's time, and only the test advances it."""

import subprocess
import sys
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from unittest.mock import Mock

import pytest

from somac.cli import run_command
from somart import SomaError
from somart.core.jobs import timers
from somart.core.schema.check import identify
from somart.testing import TestApp
from tests.support.programs import compile_text

OFFERS = """
cell Offers {
    memory {
        offers: Map<String, Int> [persistent, ttl(1h)]
        log: List<String> [persistent]
    }

    on offer(item: String, price: Int) { offers.set(item, price) }
    on price(item: String) { offers.get(item) }
    on lines() { log.list }
    on time() { [idiv(now_ms(), 1000), now_ms(), today()] }
    on soon(item: String) { sleep(1ms) log.append(item) }

    every 20min { log.append("a {now_ms()}") }
    every 30min { log.append("b {now_ms()}") }
    after 50min { log.append("c {now_ms()}") }
}
"""
FAILING = """
cell Worker {
    memory { runs: Map<String, Int> }
    on runs_of(name: String) { runs.get(name) ?? 0 }
    every 1min {
        require (runs.get("good") ?? 0) < 2 else "worn out"
        runs.set("good", (runs.get("good") ?? 0) + 1)
    }
}
"""
CALLING = """
cell Invoices {
    memory { log: List<String> [persistent] }
    on write(id: String) {
        later ask(id)
        later remind(id) [in 14d]
    }
    on ask(id: String) [outside] {
        if id == "bad" { { error: "no", retry: false } } else { "{id} is open" }
    }
    on ask_done(id: String, answer: String) { log.append(answer) }
    on remind(id: String) { log.append("{id} at {now_ms()}") }
    on lines() { log.list }
}
"""
NOON = datetime(2030, 1, 31, 12, tzinfo=UTC)


@pytest.fixture
def offers(tmp_path: Path) -> Iterator[TestApp]:
    with TestApp(compile_text(OFFERS), tmp_path) as app:
        yield app


def minute(line: str) -> tuple[str, float]:
    """Parse a timer's record into its name and the minutes since noon."""
    name, milliseconds = line.split()
    return name, (int(milliseconds) / 1000 - NOON.timestamp()) / 60


def test_the_clock_advances_only_when_moved(offers: TestApp) -> None:
    assert abs(offers.clock.now - datetime.now(UTC)) < timedelta(minutes=1)
    offers.clock.set(NOON)
    seconds = int(NOON.timestamp())
    assert offers.Offers.time() == [seconds, seconds * 1000, "2030-01-31"]
    offers.Offers.soon("x")
    assert offers.clock.now == NOON
    offers.clock.move(hours=12, seconds=0.5)
    assert offers.Offers.time() == [seconds + 43_200, seconds * 1000 + 43_200_500, "2030-02-01"]


def test_jobs_run_when_due(tmp_path: Path) -> None:
    with TestApp(compile_text(CALLING), tmp_path) as app:
        app.clock.set(NOON)
        app.Invoices.write("a")
        assert app.Invoices.lines() == []
        app.clock.move()
        assert app.Invoices.lines() == ["a is open"]
        app.clock.move(days=30)
        due = int((NOON + timedelta(days=14)).timestamp() * 1000)
        assert app.Invoices.lines() == ["a is open", f"a at {due}"]
        app.Invoices.write("bad")
        with pytest.raises(SomaError, match=r"Invoices.ask has failed permanently: no"):
            app.clock.move()


def test_each_timer_runs_at_its_own_time(offers: TestApp) -> None:
    offers.clock.set(NOON)
    offers.clock.move(minutes=19, seconds=59.999)
    assert offers.Offers.lines() == []
    offers.clock.move(seconds=0.001)
    offers.clock.move(minutes=45)
    noted = [("a", 20), ("b", 30), ("a", 40), ("c", 50), ("a", 60), ("b", 60)]
    assert [minute(line) for line in offers.Offers.lines()] == noted


def test_entries_expire_by_the_moved_clock(offers: TestApp) -> None:
    offers.Offers.offer("pen", 3)
    offers.clock.move(minutes=59)
    assert offers.Offers.price("pen") == 3
    offers.clock.move(minutes=1)
    assert offers.Offers.price("pen") is None


def test_pending_waits_continue_when_the_clock_is_set(offers: TestApp) -> None:
    offers.clock.move(minutes=15)
    offers.clock.set(NOON - timedelta(days=4000))
    offers.clock.set(NOON)
    offers.clock.move(minutes=5)
    assert [minute(line) for line in offers.Offers.lines()] == [("a", 5)]


def test_timer_failures_are_reported_after_all_timers_run() -> None:
    with TestApp(compile_text(FAILING), None) as app:
        app.clock.move(minutes=2)
        with pytest.raises(SomaError, match="worn out") as caught:
            app.clock.move(minutes=2)
        assert str(caught.value).count("[scheduler:Worker] tick error") == 2
        assert app.Worker.runs_of("good") == 2


def test_the_clock_requires_a_zone_and_cannot_go_back(offers: TestApp) -> None:
    with pytest.raises(ValueError, match="needs a time zone"):
        offers.clock.set(datetime(2030, 1, 31))
    with pytest.raises(ValueError, match="must not be negative"):
        offers.clock.move(seconds=-1)


def test_a_directory_can_be_opened_again(tmp_path: Path) -> None:
    for times in (1, 2):
        with TestApp(compile_text(OFFERS), tmp_path) as app:
            app.clock.set(NOON)
            app.Offers.soon("x")
            assert app.Offers.lines() == ["x"] * times


NAMESAKES = "cell Testing { on one() { 1 } }  cell Asgi { on two() { 2 } }"
"""Cells whose names collide with modules of every package."""

PROJECT = {
    "offers.cell": OFFERS + NAMESAKES,
    "pyproject.toml": '[tool.pytest.ini_options]\npythonpath = ["dist"]\n',
    "tests/conftest.py": 'pytest_plugins = ["offers.testing"]\n',
    "tests/test_offers.py": """
from offers.testing import TestApp


def test_an_offer_ends(soma_app: TestApp) -> None:
    soma_app.Offers.offer("pen", 3)
    assert soma_app.Offers.price("pen") == 3
    soma_app.clock.move(hours=1)
    assert soma_app.Offers.price("pen") is None


def test_the_next_test_begins_anew(soma_app: TestApp) -> None:
    assert soma_app.Offers.lines() == []
    soma_app.clock.move(minutes=20)
    assert len(soma_app.Offers.lines()) == 1
    assert soma_app.Testing.one() + soma_app.Asgi.two() == 3


def test_that_fails(soma_app: TestApp) -> None:
    assert soma_app.Offers.price("pen") == 3
""",
}


@pytest.mark.slow
def test_a_project_tests_its_package_with_the_fixture(tmp_path: Path) -> None:
    for name, text in PROJECT.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    built = run_command(["build", str(tmp_path / "offers.cell"), "-o", str(tmp_path / "dist")])
    assert built == 0
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-W", "error", "-p", "no:cacheprovider"],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        timeout=120,
    )
    assert "1 failed, 2 passed" in done.stdout, done.stdout + done.stderr
    assert "assert None == 3" in done.stdout


NIGHTLY = """
cell type Run { at: Int [ge(0)] }
cell Billing {
    memory { runs: Map<Int, Run> [persistent] }
    on total() { runs.len }
    every day at 03:00 in "UTC" { runs.set(next_id(), Run { at: now_ms() }) }
}
"""


def test_a_calendar_timer_wakes_only_when_it_is_due_or_the_clock_is_set(monkeypatch) -> None:
    decisions = Mock(wraps=timers.decide_timer)
    monkeypatch.setattr("somart.core.node.manual_clock.decide_timer", decisions)
    monkeypatch.setattr(timers, "decide_timer", decisions)
    with TestApp(compile_text(NIGHTLY), None) as app:
        app.clock.set(datetime(2020, 1, 1, 2, 59, 50, tzinfo=UTC))
        app.clock.move(seconds=10)
        assert app.Billing.total() == 1
        app.clock.move(days=10)
        assert app.Billing.total() == 11
        app.clock.set(datetime(2021, 1, 1, 12, tzinfo=UTC))
        app.clock.move(seconds=1)
        assert app.Billing.total() == 12  # the missed runs are made up for once
    assert decisions.call_count < 20


def test_successive_test_apps_share_codecs_and_schema_but_no_data() -> None:
    spec = compile_text(NIGHTLY)
    with TestApp(spec, None) as first:
        first.clock.move(days=1)
        assert first.Billing.total() == 1
        codecs = first.portal.value.codecs
        schema = identify(first.portal.value)[0]
    with TestApp(spec, None) as second, TestApp(spec, None) as concurrent:
        assert second.Billing.total() == 0
        assert identify(second.portal.value)[0] is schema
        assert second.portal.value.codecs is codecs
        assert concurrent.portal.value.codecs is not codecs
