"""The dashboard in a real browser: it alone must show an operator what is wrong."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple
from urllib.request import urlopen

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Browser, Page, expect

from tests.compiler.cli.hour_ago import MARKUP, live_an_hour_ago, write_program
from tests.support.browser import needs_browser, sign_in
from tests.support.commands import SOMA
from tests.support.nodes import Server
from tests.support.ports import free_port

pytestmark = [pytest.mark.slow, needs_browser]
SERVE = [*SOMA, "serve", "queue.cell", "--dashboard-behind-proxy"]
PATIENCE_MS = 30_000


class Place(NamedTuple):
    folder: Path
    key: str


@pytest.fixture(scope="module")
def place(tmp_path_factory: pytest.TempPathFactory) -> Place:
    folder = tmp_path_factory.mktemp("queue")
    key = write_program(folder)
    live_an_hour_ago(folder)
    return Place(folder, key)


@pytest.fixture(scope="module")
def server(place: Place) -> Iterator[Server]:
    running = Server(SERVE, place.folder, place.folder / "data")
    running.call("/share/0")
    running.call("/charge/4711", method="POST")
    yield running
    running.stop()


@pytest.fixture(scope="module", autouse=True)
def patient_expectations() -> None:
    expect.set_options(timeout=PATIENCE_MS)


@pytest.fixture
def page(browser: Browser, server: Server) -> Iterator[Page]:
    """Open the dashboard, and require that its console stays empty."""
    context = browser.new_context(color_scheme="dark")
    opened = context.new_page()
    said: list[str] = []
    opened.on("console", lambda message: said.append(message.text))
    opened.on("pageerror", lambda error: said.append(str(error)))
    opened.goto(f"{server.url}/__soma/")
    yield opened
    context.close()
    assert said == []


def test_the_dashboard_shows_problems(page: Page) -> None:
    todo = page.locator("#todo li")
    expect(todo.filter(has_text="stuck")).to_contain_text("1 entity has been running for too long")
    expect(todo.filter(has_text="every 1 s")).to_contain_text("division by zero, queue.cell:17")
    expect(todo.filter(has_text="Queue.share")).to_contain_text("division by zero, queue.cell:13")
    expect(todo.filter(has_text="Queue.pay")).to_contain_text("is in the dead-letter queue: ")
    expect(page.locator("#verdict")).to_contain_text("Degraded.")
    expect(page).to_have_title(re.compile("▲ 4 problems · queue"))
    expect(page.locator("#changes")).to_contain_text("Queue.share began to fail: division by zero")
    expect(page.locator("#changes")).to_contain_text(re.compile(r"build \w{8}"))
    expect(page.locator("#lives svg")).to_have_attribute("aria-label", re.compile("9 completed"))


def test_stuck_entities_are_reported_in_json(server: Server) -> None:
    with urlopen(f"{server.url}/__soma/metrics", timeout=30) as answer:
        lines = answer.read().decode().splitlines()
    assert 'soma_entities{cell="Queue",lifecycle="job",state="completed"} 9' in lines
    assert 'soma_late_entities{cell="Queue",lifecycle="job",state="running"} 1' in lines


def test_an_entity_shows_its_history_and_user_text_is_escaped(page: Page, place: Place) -> None:
    sign_in(page, place.key)
    page.get_by_role("button", name="4711").first.click()
    one = page.locator("#entity")
    expect(one).to_contain_text("running for 6")
    expect(one.locator("li")).to_contain_text(re.compile(r"running .*by claim for Python"))
    expect(one.locator("pre")).to_contain_text(MARKUP)
    expect(page.locator("#forged")).to_have_count(0)
    expect(one.get_by_role("button")).to_have_text(["completed", "failed"])


def test_the_dashboard_is_accessible(page: Page) -> None:
    page.get_by_role("button", name="4711").first.click()
    expect(page.locator("#entity pre")).to_be_visible()
    page.get_by_role("button", name="Sign in to act").click()
    for details in page.locator("footer summary").all():
        details.click()
    for scheme in ("dark", "light"):
        page.emulate_media(color_scheme=scheme)
        for width in (1200, 390):
            page.set_viewport_size({"width": width, "height": 900})
            found = Axe().run(page)
            assert found.violations_count == 0, found.generate_report()
            wider = "document.documentElement.scrollWidth - document.documentElement.clientWidth"
            assert page.evaluate(wider) == 0


def test_text_selection_survives_a_refresh(page: Page) -> None:
    timer = page.locator("#todo li").filter(has_text="every 1 s")
    timer.wait_for()  # a selection would keep it from appearing
    page.evaluate("getSelection().selectAllChildren(document.querySelector('#todo li'))")
    expect(page.locator("#age")).to_have_text("paused where text is selected")
    marked, counted = page.evaluate("getSelection().toString()"), timer.inner_text()
    now = page.evaluate("state.now")
    while page.evaluate("state.now") < now + 2000:  # until the timer has failed again
        page.wait_for_timeout(100)
    assert page.evaluate("getSelection().toString()") == marked
    assert timer.inner_text() == counted
    page.evaluate("getSelection().removeAllRanges()")
    expect(timer).not_to_have_text(counted)


def show_state(page: Page, state: dict[str, object]) -> None:
    answer = {"content_type": "text/event-stream", "body": f"data: {json.dumps(state)}\n\n"}
    page.route("**/events", lambda route: route.fulfill(**answer))
    page.reload()


def test_errors_and_latency_come_first(page: Page, server: Server) -> None:
    state = server.call("/__soma/state")
    fields = ("handler", "calls", "rate", "failed", "refused", "p99")
    rows = [("busy", 900, 3, 0, 40, 0.25), ("broken", 100, 0.3, 5, 10, 0.01)]
    state["calls"] = [state["calls"][0] | dict(zip(fields, row, strict=True)) for row in rows]
    show_state(page, state)
    figures = ["✖ 5 0.5%", "50 5%", "250 ms Queue.busy", "1,000 3.3 per s"]
    expect(page.locator("#traffic dd")).to_have_text(figures)
    expect(page.locator("#calls td code")).to_have_text(["Queue.broken", "Queue.busy"])
    for width in (1200, 390):
        page.set_viewport_size({"width": width, "height": 700})
        expect(page.locator("#traffic")).to_be_in_viewport(ratio=1)
        sections = ("#traffic", "#todo", "#calls", "#lives")
        tops = [page.locator(section).bounding_box()["y"] for section in sections]
        assert tops == sorted(tops)
    show_state(page, state | {"calls": []})
    expect(page.locator("#traffic")).to_contain_text("No calls.")


@pytest.mark.parametrize("name_length", [1, 30], ids=["across", "down"])
def test_no_transition_is_behind_a_state(page: Page, server: Server, name_length: int) -> None:
    state = server.call("/__soma/state")
    pairs = ("ab", "ac", "bd", "ce", "df", "ba", "da", "fb")
    state["lifecycles"][0] |= {
        "initial": "a" * name_length,
        "states": [{"name": name * name_length, "count": 0} for name in "abcdef"],
        "arrows": [[name * name_length for name in pair] for pair in pairs],
    }
    show_state(page, state)
    transitions = page.locator("#lives svg > path")
    expect(transitions).to_have_count(len(pairs))
    assert not transitions.evaluate_all("""paths => paths.some(path => {
        const boxes = [...path.parentNode.querySelectorAll("rect")];
        for (let at = 2; at < path.getTotalLength(); at += 4)
            if (boxes.some(box => box.isPointInFill(path.getPointAtLength(at)))) return true;
    })""")


def test_a_lagging_node_is_named_and_stuck_entities_are_counted(page: Page, server: Server) -> None:
    """The dashboard for a cluster with an absent member, and for many stuck entities."""
    state = server.call("/__soma/state")
    member = {**state["nodes"][0], "id": "n3", "status": "dead", "outbox": 1204}
    state["nodes"].append(member)
    since = state["now"] - 60_000
    away = {"kind": "node", "level": "bad", "node": "n3", "count": 1204, "since": since}
    stuck = next(one for one in state["attention"] if one["kind"] == "stuck")
    many = {**stuck, "count": 1000, "at_least": True, "entities": stuck["entities"] * 3}
    state["attention"] = [away, many]
    show_state(page, state)
    todo = page.locator("#todo li")
    expect(todo.first).to_contain_text("n3 cannot be reached; 1,204 writes wait")
    expect(todo.last).to_contain_text("1,000+ entities have been running for too long")
    expect(page.locator("#nodes")).to_contain_text("✖ dead")


def test_operators_move_entities_and_pause_timers(page: Page, server: Server, place: Place) -> None:
    page.on("dialog", lambda dialog: dialog.accept())
    sign_in(page, place.key)
    page.get_by_role("button", name="4711").first.click()
    page.locator("#entity").get_by_role("button", name="failed").click()
    expect(page.locator("#told")).to_have_text("4711 went from running to failed.")
    expect(page.locator("#entity li").first).to_contain_text("manual transition for ann")
    # The timer's row appears after its first tick. Until then, the first button is the queue's.
    page.locator("#calls table").get_by_role("button", name="Pause").first.click()
    expect(page.locator("#calls")).to_contain_text("paused")
    page.locator("#calls p").get_by_role("button", name="Pause").click()
    queue = page.locator("#todo li").filter(has_text="The queue Queue.pay was paused by ann")
    queue.get_by_role("button", name="Resume").click()
    expect(queue).to_have_count(0)
    expect(page.locator("#changes")).to_contain_text("paused by ann")


def test_dashboard_survives_a_node_outage(browser: Browser, place: Place) -> None:
    port = free_port()  # any connection could take an ephemeral port during the outage
    first = Server(SERVE, place.folder, place.folder / "other", port)
    page = browser.new_page()
    page.goto(f"{first.url}/__soma/")
    expect(page.locator("#age")).to_have_text("live")
    first.kill()
    expect(page.locator("#age")).to_contain_text("no response")
    expect(page).to_have_title("✖ no response · queue")
    second = Server(SERVE, place.folder, place.folder / "other", port)
    try:
        expect(page.locator("#age")).to_have_text("live")
        expect(page).not_to_have_title(re.compile("no response"))
    finally:
        page.close()
        second.stop()
