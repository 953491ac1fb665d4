"""Two served programs as subprocesses: WebSocket, `subscribe`, `link` and event streams."""

import re
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.support.commands import SOMA
from tests.support.nodes import Server
from tests.support.waiting import WAIT_SECONDS, wait_until

UP = """
cell Up {
    memory { got: List<String> }
    on ws(m: String) [events(said, other)] {
        got.append(m)
        if m == "bad" { return 1 / 0 }
        emit said(m)
        "echo {m}"
    }
    on say(x: String) { emit said(x) emit other(1) }
    on pub(x: String) { publish("{x}ed", { x: x }) }
    on received() { got.list }
    on stream() { sse("said", "pushed") }
}
"""

DOWN = """
cell Down {
    memory { heard: List<String> }
    on sub(url: String) { subscribe(external_url(url)) }
    on con(url: String) { ws_connect(external_url(url)) }
    on send(t: String) { ws_send(t) }
    on lnk(peer: String) { try { link(external_url(peer)) } }
    on said(d: String) { heard.append(d) }
    on told() { heard.list }
}
"""


@contextmanager
def serving(folder: Path, name: str, source: str) -> Iterator[Server]:
    (folder / f"{name}.cell").write_text(source, encoding="utf-8")
    command = [*SOMA, "serve", f"{name}.cell"]
    server = Server(command, folder, folder / name)
    try:
        yield server
    finally:
        server.stop()


def eventually(get: Callable[[], Any], wanted: Any) -> None:
    wait_until(lambda: get() == wanted, lambda: f"{get()!r} is not {wanted!r}")


def socket_of(server: Server) -> str:
    lines: list[str] = []
    eventually(lambda: bool(lines.extend(re.findall(r"ws://\S+", server.log)) or lines), True)
    return lines[0].replace("localhost", "127.0.0.1")


@pytest.mark.slow
def test_events_of_one_program_reach_the_other(tmp_path: Path) -> None:
    with serving(tmp_path, "up", UP) as up, serving(tmp_path, "down", DOWN) as down:
        url = socket_of(up)
        assert down.call("/sub", {"url": url}) == {"status": "subscribed", "url": url}
        assert down.call("/con", {"url": url}) == {"status": "connected", "url": url}
        for message in ("hello", "bad"):
            assert down.call("/send", {"t": message}) == {}
        eventually(lambda: up.call("/received"), ["hello"])  # the failed handler left nothing
        up.call("/say/yo", method="POST")
        eventually(lambda: down.call("/told"), ["hello", "yo"])
        refused = down.call("/lnk", {"peer": "127.0.0.1:1"})
        assert refused["error"] == "connect: Connection refused (os error 111)"
        eventually(lambda: "[bus] no handler for 'other'\n" in down.log, True)


@pytest.mark.slow
def test_stream_delivers_only_subscribed_events(tmp_path: Path) -> None:
    with (
        serving(tmp_path, "up", UP) as up,
        urllib.request.urlopen(up.url + "/stream", timeout=WAIT_SECONDS) as stream,
    ):
        assert stream.headers["Content-Type"] == "text/event-stream"
        ids, lines = [stream.readline().decode()], []  # now subscribed
        assert ids[0].startswith("id: ")
        for path in ("/say/a", "/pub/pass", "/pub/push"):
            up.call(path, method="POST")
        while len(lines) < 9:  # includes the blank line that ends each event
            line = stream.readline().decode()
            (ids if line.startswith("id: ") else lines).append(line)
    assert "".join(lines) == (
        'event: connected\ndata: {"status":"connected"}\n\nevent: said\ndata: a\n\n'
        'event: pushed\ndata: {"x": "push"}\n\n'
    )
    assert len(set(ids)) == 3
