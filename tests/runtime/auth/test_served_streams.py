"""Sessions, event streams and WebSockets enforce the same access rules on a real node."""

import socket
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPResponse
from pathlib import Path

import pytest
from wsproto import ConnectionType, WSConnection
from wsproto.events import (
    AcceptConnection,
    CloseConnection,
    Event,
    RejectConnection,
    Request,
    TextMessage,
)

from somart.core.http.auth.api_keys import add_to_file, new_key
from tests.support.commands import SOMA
from tests.support.nodes import Node

HALL = """
cell Hall {
    memory { said: List<String> [persistent] }
    on enter(name: String) [public] { sign_in(name) }
    on say(text: String, req: Request) [user] { said.append(text)  emit said_by(req.user, text) }
    on listen() [user] { sse("said_by") }
    on ws(text: String, req: Request, times: Int = 2) [user] {
        { user: req.user, via: req.via, text: text, times: times }
    }
}
"""
SECONDS = 20


class Hall(Node):
    """`soma serve` on free ports, with a revocable API key."""

    def __init__(self, folder: Path) -> None:
        (folder / "hall.cell").write_text(HALL)
        (folder / "soma.toml").write_text(
            '[package]\nname = "hall"\n[auth]\nkeys = "file:api.keys"\n'
        )
        self.keys = folder / "api.keys"
        self.keys.touch()
        super().__init__([*SOMA, "serve", "hall.cell", "-p", "0"], cwd=folder)

    def new_key(self, user: str) -> dict[str, str]:
        """Create a key and return its header. It is valid until `keys` is emptied."""
        shown, key = new_key(user, ())
        add_to_file(self.keys, key)
        return {"X-API-Key": shown}

    def ask(
        self, target: str, headers: dict[str, str] | None = None, body: bytes | None = None
    ) -> HTTPResponse:
        url = f"http://127.0.0.1:{self.port}{target}"
        request = urllib.request.Request(url, data=body, headers=headers or {})
        answer: HTTPResponse = urllib.request.urlopen(request, timeout=SECONDS)
        return answer

    def enter(self, name: str) -> dict[str, str]:
        """Sign in and return the session's cookie header."""
        found = self.ask("/enter", body=f'{{"name": "{name}"}}'.encode()).headers["Set-Cookie"]
        return {"Cookie": str(found).partition(";")[0]}


class SocketClient:
    """A blocking WebSocket client."""

    def __init__(self, port: int, headers: dict[str, str]) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=SECONDS)
        self.protocol = WSConnection(ConnectionType.CLIENT)
        extra = [(name.encode(), value.encode()) for name, value in headers.items()]
        self.send(Request(host=f"127.0.0.1:{port}", target="/", extra_headers=extra))

    def close(self) -> None:
        self.socket.close()

    def send(self, event: Event) -> None:
        self.socket.sendall(self.protocol.send(event))

    def events(self) -> Iterator[Event]:
        while data := self.socket.recv(65_536):
            self.protocol.receive_data(data)
            yield from self.protocol.events()


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Hall]:
    with Hall(tmp_path_factory.mktemp("hall")) as running:
        running.wait_for_log("websocket: ")
        yield running
        assert running.stop() == 0


@pytest.mark.slow
def test_an_event_stream_requires_authorization(node: Hall) -> None:
    with pytest.raises(urllib.error.HTTPError, match="401") as refused:
        node.ask("/listen")
    refused.value.close()
    stream = node.ask("/listen", node.new_key("till"))
    assert b"".join(stream.readline() for _ in range(4)).endswith(b'{"status":"connected"}\n\n')
    ann = node.enter("ann")
    node.ask("/say", ann, b'{"text": "hello"}')
    lines = [stream.readline() for _ in range(4)]
    assert lines[1:3] == [b"event: said_by\n", b'data: ["ann", "hello"]\n']
    node.keys.write_text("")
    node.ask("/say", ann, b'{"text": "secret"}')
    assert stream.read() == b"", "the key is void: the stream ends before the event"


@pytest.mark.slow
def test_a_websocket_requires_authorization(node: Hall) -> None:
    with closing(SocketClient(node.socket_port, {})) as stranger:
        refused = next(stranger.events())
        assert isinstance(refused, RejectConnection)
        assert refused.status_code == 401
    for proof, last in ((node.enter, TextMessage), (node.new_key, CloseConnection)):
        with closing(SocketClient(node.socket_port, proof("ann"))) as client:
            events = client.events()
            assert isinstance(next(events), AcceptConnection)
            client.send(TextMessage("hello"))
            heard = next(events)
            assert isinstance(heard, TextMessage)
            assert heard.data == '{"user": "ann", "via": "websocket", "text": "hello", "times": 2}'
            node.keys.write_text("")
            client.send(TextMessage("still there?"))
            assert isinstance(next(events), last), "only the key is void"
