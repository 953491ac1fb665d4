"""Five cluster faults are visible on the dashboard of a node that had none of the errors."""

import re
import signal
import time
from pathlib import Path

import pytest
from playwright.sync_api import expect

from somac.cli.pipeline.compile_pipeline import compile_in_memory, read_runnable
from somart import App, StandaloneEngine
from somart.core.base.dashboard_token import dashboard_token
from tests.support.browser import needs_browser, opened_browser
from tests.support.clusters import Cluster, build
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.slow, needs_browser]

PROGRAM = """
cell Notes {
    memory { notes: Map<String, Int> [persistent] }
    state note { initial: new  new -> open -> done }
    scale { replicas: 3, consistency: eventual }
    on put(key: String, n: Int) { notes.set(key, n)  n }
    on move(key: String, to: String) { transition(key, to) }
    on share(n: Int) { 100 / n }
    on charge() { later pay() [tries 1] }
    on pay() { require false else 402 "no money" }
    every 1s { let _ = _sweep(0) }
    on _sweep(n: Int) { 1 / n }
}
"""
PATIENCE_MS = 15_000


def live_an_hour_ago(source: Path, data: Path) -> None:
    """Five notes were done within seconds, and 4711 is still open."""
    unit, now = read_runnable(str(source)), [int(time.time() * 1000) - 3_600_000]
    assert unit is not None
    with App(compile_in_memory(unit), StandaloneEngine(data, clock=lambda: now[0])) as app:
        for key in ("1", "2", "3", "4", "5", "4711"):
            states = ("open",) if key == "4711" else ("open", "done")
            for state in states:
                now[0] += 2_000
                app.call("Notes", "move", [key, state])


def test_the_dashboard_of_any_node_shows_five_kinds_of_fault(tmp_path: Path) -> None:
    with (
        Cluster(build(PROGRAM, tmp_path / "built"), tmp_path) as nodes,
        opened_browser() as browser,
    ):
        live_an_hour_ago(tmp_path / "built" / "nodes.cell", tmp_path / "n1" / "data")
        nodes.of(3)
        leader, one, other = sorted(nodes.nodes, key=lambda n: n.name != n.status()["leader"])
        assert other.request("POST", "/share/0").status == 500
        assert leader.request("POST", "/share/0").status == 500
        assert leader.request("POST", "/charge").status == 200
        expect.set_options(timeout=PATIENCE_MS)
        page = browser.new_page()
        page.goto(f"http://127.0.0.1:{one.port}/__soma/?token={dashboard_token()}")
        todo = page.locator("#todo li")
        expect(todo.filter(has_text="stuck")).to_contain_text(re.compile("been open .* 4711"))
        expect(todo.filter(has_text="every 1 s")).to_contain_text(re.compile(r"cell:12 on n\d"))
        both = ", ".join(sorted((leader.name, other.name)))
        expect(todo.filter(has_text="share")).to_contain_text(f"nodes.cell:8 on {both}2 times")
        expect(todo.filter(has_text="Notes.pay")).to_contain_text("dead-letter queue")
        expect(page.locator("#changes")).to_contain_text(re.compile("share began to fail.*build"))

        other.signal(signal.SIGSTOP)
        for n in range(20):
            assert one.request("POST", f"/put/k{n}/{n}").status == 200
        wait_until(lambda: one.observe_change()[other.name] == "dead", "it is dead")
        behind = todo.filter(has_text="cannot be reached")
        expect(behind).to_contain_text(re.compile(rf"{other.name} cannot be reached; \d+ writes"))
        expect(page.locator("#verdict")).to_contain_text("the other 2 of 3 serve")
        expect(page.locator("#nodes")).to_contain_text("✖ dead")

        other.signal(signal.SIGCONT)
        expect(behind).to_have_count(0)
        expect(page.locator("#nodes")).not_to_contain_text("dead")
