"""`examples/agent` on a real node, against its mock, through a crash and in a browser."""

import http.client
import json
import runpy
import shutil
from contextlib import closing
from http.server import ThreadingHTTPServer
from threading import Event, Thread

import pytest
from playwright.sync_api import expect

from tests.support.browser import needs_browser, opened_browser
from tests.support.clusters import MANIFEST, Cluster, build
from tests.support.paths import ROOT
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

EXAMPLE = ROOT / "examples" / "agent"
WAIT_MS = 60_000
SECOND_TURN = "The order arrived damaged, so I will refund it."


class Provider(runpy.run_path(str(EXAMPLE / "mock.py"))["Mock"]):
    """Records the requests, and stalls after each word in `stalls` until the client leaves."""

    def log_message(self, *_):
        return

    def complete(self, request):
        self.server.requests.append(len(request["messages"]))
        return super().complete(request)

    def call_tool(self, request):
        self.server.requests.append(request["params"]["name"])
        return super().call_tool(request)

    def pause(self, word):
        if word in self.server.stalls:
            self.server.stalls.remove(word)
            try:
                self.rfile.read(1)
            finally:
                self.server.abandoned.set()


@pytest.fixture(scope="module")
def agent(tmp_path_factory):
    folder = tmp_path_factory.mktemp("agent")
    shutil.copytree(EXAMPLE / "static", folder / "static")
    return build((EXAMPLE / "app.cell").read_text("utf-8"), folder, f"{MANIFEST}")


@pytest.fixture
def provider():
    with ThreadingHTTPServer(("127.0.0.1", 0), Provider) as server:
        server.requests, server.stalls, server.abandoned = [], {"damaged, "}, Event()
        thread = Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield server
        server.shutdown()
        thread.join()


@pytest.fixture
def node(agent, provider, tmp_path):
    url = f"http://127.0.0.1:{provider.server_port}"
    environment = {"MODEL_URL": f"{url}/v1", "TOOLS_URL": f"{url}/mcp", "NO_PROXY": "*"}
    with Cluster(agent, tmp_path) as cluster:
        node = cluster.add(environment=environment)
        node.start()
        node.wait_ready()
        yield node


def events_until(node, run, value):
    """Replay a run's stream up to the event with `value`."""
    events = []
    with closing(http.client.HTTPConnection(node.host, node.port, timeout=60)) as connection:
        connection.request("GET", f"/events/{run}")
        with connection.getresponse() as response:
            for line in response:
                if line.startswith(b'data: {"job"'):
                    events.append(json.loads(line.removeprefix(b"data: ")))
                    if events[-1]["value"] == value:
                        return events
    raise AssertionError(f"the stream ended after {events}")


def test_a_run_continues_after_a_crash_and_repeats_no_finished_step(node, provider):
    run = node.request("POST", "/runs", {"prompt": "A17 is broken"}).body["id"]
    before = events_until(node, run, {"text": "damaged, "})
    node.kill()
    node.start()
    node.wait_ready()
    events = events_until(node, run, {"state": "asking"})
    assert events[: len(before)] == before
    retry = events[len(before) : -1]
    assert "".join(event["value"]["text"] for event in retry) == SECOND_TURN
    assert {(event["job"], event["attempt"]) for event in retry} == {(before[-1]["job"], 2)}
    assert provider.requests == [1, "find_order", 3, 3]

    assert node.request("POST", f"/approve/{run}", {"call": "call_0"}).status == 409
    assert node.request("POST", f"/approve/{run}", {"call": "call_1"}).status == 200
    wait_until(lambda: node.get(f"/runs/{run}")["state"] == "answered", "the run ends")
    assert provider.requests[4:] == ["refund", 5]
    messages = node.get(f"/runs/{run}")["messages"]
    assert messages[3]["tool_calls"][0]["function"]["arguments"] == '{"order": "A17"}'
    assert messages[-1]["content"] == "This is the outcome: Refunded 24 €."


@needs_browser
def test_the_page_streams_stops_and_escapes_html(node, provider):
    prompt = "<img src=x onerror=alert(1)> & <b>A17</b>"
    with opened_browser() as browser:
        page = browser.new_page()
        page.goto(f"http://127.0.0.1:{node.port}/")
        page.get_by_label("Prompt").fill(prompt)
        page.get_by_role("button", name="Start").click()
        expect(page.locator("#draft")).to_have_text("The order arrived damaged,", timeout=WAIT_MS)
        page.reload()
        expect(page.locator("#draft")).to_have_text("The order arrived damaged,", timeout=WAIT_MS)
        expect(page.locator(".user")).to_have_text(prompt, timeout=WAIT_MS)
        page.get_by_role("button", name="Stop").click()
        expect(page.locator("#state")).to_have_text("Stopped.", timeout=WAIT_MS)
        assert provider.abandoned.wait(20)

        page.get_by_label("Prompt").fill("again")
        page.get_by_role("button", name="Start").click()
        page.get_by_role("button", name="Reject").click()
        expect(page.locator("#state")).to_have_text("Done.", timeout=WAIT_MS)
        expect(page.locator("#messages p").last).to_contain_text("A person has rejected")
    assert provider.requests == [1, "find_order", 3, 1, "find_order", 3, 5]
