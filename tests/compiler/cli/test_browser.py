"""Browser-specific behavior against a node: forms, cookies, origins and reconnecting."""

import json
import socket
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import Browser, Page, Response

from tests.compiler.cli.web_program import SECONDS, wall
from tests.support.browser import needs_browser
from tests.support.nodes import Server

pytestmark = [pytest.mark.slow, needs_browser]
ASK = """async ([url, asked]) => {
    try { const answer = await fetch(url, asked); return [answer.status, await answer.text()]; }
    catch (error) { return error.name; }
}"""


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    with wall(tmp_path_factory.mktemp("wall")) as running:
        yield running


@pytest.fixture
def page(browser: Browser, server: Server) -> Iterator[Page]:
    """Open the program's page in a browser without cookies."""
    context = browser.new_context()
    opened = context.new_page()
    opened.goto(f"{server.url}/static/index.html")
    yield opened
    context.close()


def post(value: object, **headers: str) -> dict[str, object]:
    return {"method": "POST", "body": json.dumps(value), "headers": headers}


NOTE = {"text": "größer", "stars": 5}


def test_fetch(page: Page) -> None:
    before = json.loads(page.evaluate(ASK, ["/note", post(NOTE)])[1])["result"]
    as_json = post(NOTE, **{"Content-Type": "application/json"})
    assert page.evaluate(ASK, ["/note", as_json]) == [200, f'{{"result": {before + 1}}}']
    status, body = page.evaluate(ASK, ["/note", post({"text": "x", "stars": "many"})])
    assert (status, json.loads(body)["fields"][0]["field"]) == (422, "note.stars")


def test_a_session_lasts_until_logout(page: Page) -> None:
    assert page.evaluate(ASK, ["/mine", {}])[0] == 401
    assert page.evaluate(ASK, ["/enter/ann", {"method": "POST"}])[0] == 200
    assert page.evaluate("document.cookie") == "", "no script can read it"
    page.reload()
    assert page.evaluate(ASK, ["/mine", {}]) == [200, '{"result": "ann"}']
    assert page.evaluate(ASK, ["/leave", {"method": "POST"}])[0] == 200
    assert page.evaluate(ASK, ["/mine", {}])[0] == 401


def test_cross_origin_pages(page: Page, server: Server, tmp_path: Path) -> None:
    """Only origins listed in `cors` may call, including with cookies and custom headers."""
    page.evaluate(ASK, ["/enter/ann", {"method": "POST"}])
    home = urlsplit(server.url)
    listed = f"http://localhost:{home.port}"  # a different site from 127.0.0.1
    page.goto(f"{listed}/static/index.html")
    count = len(server.call("/all"))
    for asked in (post(NOTE), {"method": "PUT", "body": "{}"}, {}):
        assert page.evaluate(ASK, [f"{server.url}/note", asked]) == "TypeError"
    assert len(server.call("/all")) == count
    (tmp_path / "soma.toml").write_text(f'[serve]\ncors = ["{listed}"]\n')
    with wall(tmp_path) as open_to_it:
        own = post(NOTE, **{"Content-Type": "application/json", "X-Request-Id": "7"})
        assert page.evaluate(ASK, [f"{open_to_it.url}/note", own]) == [200, '{"result": 1}']
        assert page.evaluate(ASK, [f"{open_to_it.url}/note", own | {"method": "PUT"}])[0] == 200


def test_a_form_with_a_file(page: Page, tmp_path: Path) -> None:
    picture = tmp_path / "Tee & Käse.png"
    picture.write_bytes(b"\x89PNG" + bytes(100_000))
    page.fill("[name=title]", "Tea & cake")
    page.set_input_files("[name=picture]", picture)
    page.click("button")
    page.wait_for_url("**/send")
    shown = json.loads(page.inner_text("body"))
    about = {"title": "Tea & cake", "name": picture.name, "type": "image/png", "bytes": 100_004}
    assert shown == about


def test_seeking_in_a_media_file(page: Page, server: Server) -> None:
    """The end can be played without downloading everything before it."""
    answers: list[Response] = []
    page.on("response", answers.append)
    played = page.evaluate(
        """async seconds => {
            const video = document.createElement("video");
            const happens = name => new Promise(done => video.addEventListener(name, done));
            const known = happens("loadedmetadata");
            video.preload = "metadata";
            video.src = "/static/long.wav";
            await known;
            const sought = happens("seeked");
            video.currentTime = seconds;
            await sought;
            return [video.duration, video.currentTime];
        }""",
        SECONDS - 5,
    )
    assert played == [SECONDS, SECONDS - 5]
    assert {answer.status for answer in answers} == {206}
    starts = [int(answer.headers["content-range"].split()[1].split("-")[0]) for answer in answers]
    assert starts[0] == 0
    assert max(starts) > 2 * 8000 * (SECONDS - 60)


def test_a_websocket(page: Page, server: Server) -> None:
    line = next(line for line in server.lines if " websocket: " in line)
    address = line.split()[-1].replace("localhost", "127.0.0.1")
    heard = page.evaluate(
        """address => new Promise((done, failed) => {
            const socket = new WebSocket(address);
            socket.onopen = () => socket.send("größer");
            socket.onmessage = message => { socket.close(); done(message.data); };
            socket.onerror = () => failed(new Error("no connection"));
        })""",
        address,
    )
    assert json.loads(heard) == {"heard": "größer"}


class Line:
    """A proxy whose connections can be dropped, as on a mobile network."""

    def __init__(self, port: int) -> None:
        self._port = port
        self._ends: list[socket.socket] = []
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port: int = self._listener.getsockname()[1]
        self._threads: list[threading.Thread] = []
        self._begin(self._accept)

    def _begin(self, work: Callable[..., None], *args: socket.socket) -> None:
        self._threads.append(threading.Thread(target=work, args=args, daemon=True))
        self._threads[-1].start()

    def _accept(self) -> None:
        while True:
            try:
                near, _ = self._listener.accept()
                self._ends.append(near)
                far = socket.create_connection(("127.0.0.1", self._port))
                self._ends.append(far)
            except OSError:
                return
            for source, sink in ((near, far), (far, near)):
                self._begin(self._pass_on, source, sink)

    @staticmethod
    def _pass_on(source: socket.socket, sink: socket.socket) -> None:
        try:
            while data := source.recv(65536):
                if data.startswith(b"HTTP/") and b"text/event-stream" in data:
                    # Browsers wait three seconds before reconnecting, unless the stream sets this.
                    data = data.replace(b"\r\n\r\n", b"\r\n\r\nb\r\nretry: 300\n\r\n", 1)
                sink.sendall(data)
            sink.shutdown(socket.SHUT_WR)
        except OSError:
            return

    def cut(self) -> None:
        """Drop all current connections. New ones still succeed."""
        for end in self._ends:
            try:
                end.shutdown(socket.SHUT_RDWR)
            except OSError:
                continue

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)  # unblocks the accepting thread
        self._threads[0].join(timeout=30)
        self.cut()
        for thread in self._threads:
            thread.join(timeout=30)
        for end in (self._listener, *self._ends):
            end.close()


def test_events_arrive_once_across_reconnects(page: Page, server: Server) -> None:
    line = Line(urlsplit(server.url).port or 0)
    try:
        page.goto(f"http://127.0.0.1:{line.port}/static/index.html")
        page.evaluate("""() => new Promise(done => {
                window.heard = [];
                const stream = new EventSource("/news");
                stream.addEventListener("noted", event => heard.push(event.data));
                stream.onmessage = event => heard.push(event.data);
                stream.onopen = done;
            })""")
        for number in range(3):
            server.call("/note", {"text": f"n{number}", "stars": 1})
            page.wait_for_function(f"heard.includes('n{number}')")
            line.cut()
            server.call("/note", {"text": f"missed{number}", "stars": 1})
            page.wait_for_function(f"heard.includes('missed{number}')")
        heard = [text for text in page.evaluate("heard") if text.startswith(("n", "missed"))]
        assert heard == ["n0", "missed0", "n1", "missed1", "n2", "missed2"]
    finally:
        line.close()
