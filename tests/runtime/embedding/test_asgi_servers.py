"""The ASGI application of a built package, under common servers and in FastAPI."""

import http.client
import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from websockets.exceptions import InvalidStatus
from websockets.sync.client import connect

from somart.core.backends.sqlite.database import Database
from somart.core.base.limits import LOCK_WAIT_MS
from tests.runtime.embedding.shop_servers import SERVERS, SHOP, Answer, Server, serving
from tests.support.nodes import Node
from tests.support.programs import build_package

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def dist(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("shop")
    (folder / "shop.cell").write_text(SHOP)
    (folder / "static").mkdir()
    (folder / "static" / "a.css").write_text("b { color: red }")
    build_package(folder / "shop.cell", folder / "dist")
    return folder / "dist"


@pytest.fixture(scope="module", params=list(SERVERS))
def server(
    dist: Path, request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Server]:
    data = tmp_path_factory.mktemp("data")
    with serving(dist, data, SERVERS[request.param]) as running:
        yield running
    Database(data).close()  # the data directory was released


@pytest.fixture(scope="module")
def node(dist: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """Run the same package on its built-in server."""
    data = tmp_path_factory.mktemp("node")
    command = [sys.executable, "-m", "shop", "-p", "0", "--data", str(data)]
    with Node(command, cwd=dist) as running:
        yield Server(running.port, running.process)


REQUESTS: list[tuple[str, str, bytes, dict[str, str]]] = [
    ("POST", "/put", b'{"item": "pen", "level": 3}', {}),
    ("GET", "/level/pen", b"", {}),
    ("HEAD", "/level/pen", b"", {}),
    ("GET", "/level?item=pen", b"", {}),
    ("GET", "/level/a%2Fb%20%E2%82%AC", b"", {}),
    ("POST", "/put", b'{"item": "pen", "level": "many"}', {}),
    ("POST", "/put", b'{"item": "pen", "level": -1}', {}),
    ("POST", "/put", b'{"item"', {"Content-Type": "application/json"}),
    ("POST", "/put", b"item=pen&level=4", {"Content-Type": "application/x-www-form-urlencoded"}),
    ("POST", "/echo", b'{"b": [1, 2.5, null], "a": {"x": true}}', {}),
    ("GET", "/elsewhere", b"", {}),
    ("GET", "/page", b"", {}),
    ("GET", "/nothing", b"", {}),
    ("GET", "/fails", b"", {}),
    ("GET", "/", b"", {}),
    ("GET", "/none", b"", {}),
    ("GET", "/_secret", b"", {}),
    ("OPTIONS", "/put", b"", {}),
    ("POST", "/put/pen/1", b"", {"Origin": "https://elsewhere.example"}),
    ("POST", "/put/pen/5", b"", {"Idempotency-Key": "of PORT"}),
    ("POST", "/put/pen/5", b"", {"Idempotency-Key": "of PORT"}),
    ("POST", "/Prices/put", b'{"item": "pen", "price": 9}', {}),
    ("GET", "/Prices/level/pen", b"", {}),
    ("GET", "/Shop/level/pen", b"", {}),
    ("POST", "/Prices/raise/pen", b"", {"Idempotency-Key": "raise of PORT"}),
    ("POST", "/Prices/raise/pen", b"", {"Idempotency-Key": "raise of PORT"}),
    ("POST", "/Prices/raise/pen", b"", {}),
    ("POST", "/Prices/put/pen/dear", b"", {}),
    ("GET", "/static/a.css", b"", {}),
    ("GET", "/static/a.css", b"", {"Range": "bytes=0-2"}),
    ("GET", "/static/none.css", b"", {}),
    ("GET", "/static/..%2f..%2fshop.py", b"", {}),
    ("GET", "/__soma/health", b"", {}),
    ("GET", "/__soma/ready", b"", {}),
    ("GET", "/__soma/", b"", {"X-Forwarded-For": "192.0.2.1"}),
]


def told(answer: Answer) -> tuple[int, dict[str, str], bytes]:
    """Return a response without the headers that the server adds, and with a fixed request id."""
    servers = {"date", "server", "connection", "transfer-encoding", "alt-svc"}
    headers = {k: v for k, v in answer.headers.items() if k not in servers}
    body = answer.body
    if request_id := headers.get("soma-request-id"):
        headers["soma-request-id"] = "ID"
        body = body.replace(request_id.encode(), b"ID")
    return answer.status, headers, body


def test_each_request_is_served_as_by_a_node(server: Server, node: Server) -> None:
    for method, target, body, given in REQUESTS:
        headers = {name: value.replace("PORT", str(server.port)) for name, value in given.items()}
        expected = told(node.ask(method, target, body, **headers))
        assert told(server.ask(method, target, body, **headers)) == expected, (method, target)


def test_all_cells_are_reachable(server: Server) -> None:
    assert server.ask("POST", "/Prices/put/ink/5").body == b'{"result": 5}'
    assert server.ask("POST", "/Prices/raise/ink").body == b'{"result": 6}'
    assert server.ask("GET", "/Prices/level/ink").body == b'{"result": 6}'
    assert server.ask("GET", "/Shop/level/ink").body == server.ask("GET", "/level/ink").body


def test_a_body_has_a_limit(server: Server) -> None:
    answer = server.ask("POST", "/echo", b"[" + b" " * 8_400_000 + b"]")
    assert (answer.status, answer.body) == (413, b'{"error": "request body too large"}')


def check_events(server: Server, root: str = "") -> None:
    """Check that events arrive as they happen, and that the client can disconnect."""
    client = http.client.HTTPConnection("127.0.0.1", server.port, timeout=30)
    client.request("GET", f"{root}/feed")
    events = client.getresponse()
    assert events.getheader("content-type") == "text/event-stream"
    assert [events.readline() for _ in range(4)][1:3] == [
        b"event: connected\n",
        b'data: {"status":"connected"}\n',
    ]
    for level in range(3):
        assert server.ask("POST", f"{root}/put/ink/{level}").status == 200
        assert [events.readline() for _ in range(4)][1:] == [
            b"event: stocked\n",
            b'data: {"item": "ink", "level": %d}\n' % level,
            b"\n",
        ]
    client.close()


def check_websocket(server: Server, root: str = "") -> None:
    """Check that a WebSocket client receives replies and events."""
    with connect(f"ws://127.0.0.1:{server.port}{root}/any", subprotocols=["a", "b"]) as client:  # type: ignore[list-item]
        assert client.subprotocol == "a"
        client.send("hello")
        assert json.loads(client.recv(30)) == {"got": "hello"}
        server.ask("POST", f"{root}/put/pen/8")
        assert json.loads(client.recv(30)) == {
            "event": "stocked",
            "data": {"item": "pen", "level": 8},
        }
        client.send(b"bytes")
        with pytest.raises(Exception, match="1003"):
            client.recv(30)


def test_events_arrive_as_they_happen(server: Server) -> None:
    check_events(server)


def test_a_websocket_sends_and_receives(server: Server) -> None:
    check_websocket(server)


def test_cross_origin_pages_get_no_websocket(server: Server) -> None:
    with pytest.raises(InvalidStatus, match="403"):
        connect(f"ws://127.0.0.1:{server.port}/", origin="https://elsewhere.example")  # type: ignore[arg-type]


def test_a_second_process_on_the_same_data_is_rejected(dist: Path, tmp_path: Path) -> None:
    first = Database(tmp_path)
    try:
        done = subprocess.run(
            [sys.executable, "-m", "uvicorn", "shop:asgi", "--port", "0"],
            cwd=dist,
            env={**os.environ, "SOMA_DATA": str(tmp_path)},
            capture_output=True,
            text=True,
            timeout=60,
        )
    finally:
        first.close()
    assert done.returncode != 0
    assert "is in use by another process" in done.stderr
    assert "start the server with one worker" in done.stderr


@pytest.mark.parametrize(
    "worker", ["uvicorn.workers.UvicornWorker", pytest.param("asgi", marks=pytest.mark.soak)]
)
def test_gunicorn_reloads_with_an_open_stream(worker: str, dist: Path, tmp_path: Path) -> None:
    """The old worker is busy for longer than a new process normally waits for the data."""
    command = ["gunicorn", "--bind", "fd://FD", "--worker-class", worker, "--no-control-socket"]
    busy = LOCK_WAIT_MS + 2_500
    with serving(dist, tmp_path, command) as server:
        slow, feed = (http.client.HTTPConnection("127.0.0.1", server.port, 60) for _ in range(2))
        slow.request("POST", f"/slowly/ink/{busy}")
        feed.request("GET", "/feed")
        events = feed.getresponse()
        server.process.send_signal(signal.SIGHUP)
        assert events.read().endswith(b'data: {"status":"connected"}\n\n')
        assert slow.getresponse().read() == b'{"result": %d}' % busy
        slow.close()
        feed.close()
        assert server.ask("GET", "/level/ink").body == b'{"result": %d}' % busy
        check_events(server)
    assert server.process.returncode == 0
    assert not (tmp_path / "soma.stopping").exists()


def test_it_can_be_mounted_in_a_framework(dist: Path, tmp_path: Path) -> None:
    with serving(
        dist, tmp_path, SERVERS["uvicorn"], "tests.runtime.embedding.mounted_shop:application"
    ) as server:
        answer = server.ask("POST", "/shop/put", b'{"item": "pen", "level": 3}')
        assert (answer.status, answer.headers["x-signed"]) == (200, "yes")
        assert json.loads(answer.body) == {"item": "pen", "level": 3}
        assert server.ask("POST", "/shop/put/ink/4").status == 200
        assert server.ask("POST", "/shop/put/ink/5", x_blocked="yes").status == 403
        assert server.ask("GET", "/shop/static/a.css").body == b"b { color: red }"
        assert b"no handler for '/sum'" in server.ask("GET", "/shop/sum").body
        assert server.ask("GET", "/sum").body == b'{"sum":7}'
        assert b"less than nothing" in server.ask("GET", "/refused").body
        document = json.loads(server.ask("GET", "/shop/__soma/openapi.json").body)
        assert document["servers"] == [{"url": "/shop"}]
        check_events(server, "/shop")
        check_websocket(server, "/shop")
    Database(tmp_path).close()
