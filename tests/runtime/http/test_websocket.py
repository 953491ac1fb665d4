"""WebSocket over memory streams, with wsproto as the client."""

import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from types import SimpleNamespace
from typing import Any

import pytest
import trio
from trio.testing import memory_stream_pair, wait_all_tasks_blocked
from wsproto import ConnectionType, WSConnection
from wsproto.events import (
    AcceptConnection,
    BytesMessage,
    CloseConnection,
    Ping,
    Pong,
    RejectConnection,
    Request,
    TextMessage,
)

from somart import Cell, ProgramSpec, Value, handler
from somart.core.context import trace_context
from somart.core.http.messages.limits import ServeLimits
from somart.core.http.servers.application import SiteOptions
from somart.core.http.servers.websocket import SocketServer
from tests.runtime.http.serve_cells import Harness, run, serving


class SocketClient:
    """One client connection."""

    def __init__(self, stream: trio.abc.Stream) -> None:
        self.stream = stream
        self.protocol = WSConnection(ConnectionType.CLIENT)
        self.waiting: list[Any] = []

    async def send(self, event: Any) -> None:
        await self.stream.send_all(self.protocol.send(event))

    async def event(self) -> Any:
        while not self.waiting:
            data = await self.stream.receive_some(65536)
            self.protocol.receive_data(data or None)
            self.waiting = list(self.protocol.events())
        return self.waiting.pop(0)

    async def say(self, text: str) -> None:
        await self.send(TextMessage(text))

    async def heard(self) -> str:
        event = await self.event()
        assert isinstance(event, TextMessage), event
        return str(event.data)


@asynccontextmanager
async def sockets(
    limits: ServeLimits | None = None, options: SiteOptions | None = None
) -> AsyncIterator[tuple[Harness, SocketServer]]:
    async with serving(options, limits) as harness:
        yield harness, SocketServer(harness.site, harness.site.limits)


async def connect(harness: Harness, server: SocketServer, *headers: tuple[bytes, bytes]) -> Any:
    """Connect, and return the client and the handshake response."""
    ours, theirs = memory_stream_pair()
    harness.nursery.start_soon(server.handle, theirs)
    client = SocketClient(ours)
    await client.send(Request(host="here:8081", target="/any", extra_headers=list(headers)))
    return client, await client.event()


def test_messages_events_and_errors() -> None:
    async def test() -> None:
        async with sockets() as (harness, server):
            client, accepted = await connect(harness, server)
            assert isinstance(accepted, AcceptConnection)
            await client.say("hello")
            assert await client.heard() == '{"got": "hello"}'
            await client.say("silent")
            await client.say("fail")
            assert json.loads(await client.heard()) == {"error": "cannot add Int and String: 1 + x"}
            await harness.client().ask("POST", "/shout", b'say "hi"')
            assert await client.heard() == '{"event":"shouted","data":"say \\"hi\\""}'
            await harness.client().ask("POST", "/put/pen/3")
            assert await client.heard() == '{"event":"stocked","data":["pen", 3]}'

    run(test)


class Typed(Cell):
    soma_name = "Typed"

    @handler("ws", "order: Order", "times: Int = 2")
    def ws(self, order: Value, times: Value = 2) -> Value:
        return [order, times]


TYPED = ProgramSpec("typed", (Typed,), records={"Order": (("id", "String"), ("note", "String?"))})


def test_a_message_is_validated_against_its_type() -> None:
    async def test() -> None:
        async with serving(program=TYPED) as harness:
            client, _ = await connect(harness, SocketServer(harness.site, harness.site.limits))
            await client.say('{"id": "7"}')
            assert await client.heard() == '[{"id": "7", "note": null}, 2]'
            await client.say('{"no": 7}')
            answer = json.loads(await client.heard())
            assert answer["error"].split("; ") == [
                'order.no: expected a field of Order (id, note), got "no"',
                "order.id: expected String, got nothing",
            ]
            assert [field["field"] for field in answer["fields"]] == ["order.no", "order.id"]

    run(test)


class Told:
    """Records each span's name, kind and trace."""

    def __init__(self) -> None:
        self.work: list[tuple[str, str, str | None, str | None]] = []

    def begin(self, kind: str, parent: trace_context.TraceContext | None) -> Any:
        def end(name: str, _attributes: object, error: str | None = None) -> None:
            self.work.append((name, kind, parent and parent.id, error))

        return SimpleNamespace(trace=parent or trace_context.begin(), end=end)


def test_each_message_is_a_span_in_the_trace_of_the_handshake(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    told, trace = Told(), "4bf92f3577b34da6a3ce929d0e0e4736"
    monkeypatch.setattr(trace_context, "recorder", told)
    parent = (b"traceparent", f"00-{trace}-00f067aa0ba902b7-01".encode())

    async def test() -> None:
        async with sockets() as (harness, server):
            for headers in ((), (parent,)):
                client, _ = await connect(harness, server, *headers)
                await client.say("fail")
                await client.heard()

    run(test)
    error = "cannot add Int and String: 1 + x"
    assert [one[1:] for one in told.work] == [("server", None, error), ("server", trace, error)]
    assert {one[0] for one in told.work} == {"WS Shop.ws"}


def test_ping_close_and_binary() -> None:
    async def test() -> None:
        async with sockets() as (harness, server):
            client, _ = await connect(harness, server)
            await client.send(Ping(b"x"))
            assert await client.event() == Pong(b"x")
            await client.send(CloseConnection(code=1000))
            assert (await client.event()).code == 1000
            binary, _ = await connect(harness, server)
            await binary.send(BytesMessage(b"x"))
            assert (await binary.event()).code == 1003

    run(test)


def test_a_long_message_is_rejected() -> None:
    async def test() -> None:
        async with sockets(ServeLimits(message_bytes=1000)) as (harness, server):
            client, _ = await connect(harness, server)
            for _ in range(3):
                await client.send(TextMessage("x" * 400, message_finished=False))
            assert (await client.event()).code == 1009

    run(test)


def test_protocol_errors_close_with_their_code() -> None:
    async def test() -> None:
        async with sockets() as (harness, server):
            client, _ = await connect(harness, server)
            await client.stream.send_all(b"\x81\x05hello")  # not masked
            closed = await client.event()
            assert isinstance(closed, CloseConnection)
            assert closed.code == 1002

    run(test)


def test_a_dead_client_is_noticed() -> None:
    async def test() -> None:
        async with sockets(ServeLimits(ping_seconds=1)) as (harness, server):
            client, _ = await connect(harness, server)
            pings = [await client.event() for _ in range(2)]
            assert all(isinstance(ping, Ping) for ping in pings)
            assert isinstance(await client.event(), CloseConnection)
            await wait_all_tasks_blocked()
            assert not harness.site.app.events._subscribers

    run(test)


def test_shutdown_sends_a_close_frame() -> None:
    async def test() -> None:
        async with sockets() as (harness, server):
            client, _ = await connect(harness, server)
            server.stop()
            harness.site.app.events.close()
            assert (await client.event()).code == 1001

    run(test)


def test_cross_origin_pages_may_not_connect() -> None:
    async def test() -> None:
        async with sockets() as (harness, server):
            _, refused = await connect(harness, server, (b"Origin", b"https://evil.example"))
            assert isinstance(refused, RejectConnection)
            assert refused.status_code == 403
            _, same = await connect(harness, server, (b"Origin", b"http://here:8080"))
            assert isinstance(same, AcceptConnection)
        async with sockets(options=SiteOptions(cors=("https://a.example",))) as (harness, server):
            _, allowed = await connect(harness, server, (b"Origin", b"https://a.example"))
            assert isinstance(allowed, AcceptConnection)

    run(test)


def test_an_invalid_handshake_gets_an_error() -> None:
    async def test() -> None:
        for data in (b"GET / HTTP/1.1\r\nHost: a\r\n\r\n", b"\x00\x01garbage\r\n\r\n"):
            async with sockets() as (harness, server):
                ours, theirs = memory_stream_pair()
                harness.nursery.start_soon(server.handle, theirs)
                await ours.send_all(data)
                assert (await ours.receive_some(65536)).startswith(b"HTTP/1.1 4")

    run(test)


def test_a_silent_handshake_times_out() -> None:
    async def test() -> None:
        async with sockets(ServeLimits(handshake_seconds=3)) as (harness, server):
            ours, theirs = memory_stream_pair()
            harness.nursery.start_soon(server.handle, theirs)
            begin = trio.current_time()
            assert await ours.receive_some(100) == b""
            assert 2 < trio.current_time() - begin < 4

    run(test)


def test_a_client_is_told_of_a_gap_and_stays_connected() -> None:
    async def test() -> None:
        async with sockets() as (harness, server):
            client, _ = await connect(harness, server)
            harness.site.app.events.report_gap()
            await harness.client().ask("POST", "/shout", b"hi")
            assert await client.heard() == '{"event":"gap","data":{}}'
            assert await client.heard() == '{"event":"shouted","data":"hi"}'

    run(test)
