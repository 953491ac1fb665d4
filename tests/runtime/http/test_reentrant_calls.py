"""Handlers that call their own server over HTTP terminate, without deadlock or lost updates."""

from collections.abc import Awaitable, Callable
from functools import partial

import pytest
import trio
import trio.testing

from somart import (
    App,
    Cell,
    ProgramSpec,
    SlotDecl,
    SomaError,
    StandaloneEngine,
    Value,
    handler,
    std,
)
from somart.core.http.messages.limits import ServeLimits
from somart.core.http.servers.application import SiteOptions
from somart.core.http.servers.server import HttpServer
from somart.core.operations.access_log import ServerLog
from somart.core.operations.site import Site

pytestmark = pytest.mark.slow


class Caller(Cell):
    """A cell that calls its own server."""

    soma_name = "Caller"
    numbers = SlotDecl("numbers", "Map<String, Int>")
    url = ""
    runs = 0

    @handler("bump", "key")
    def bump(self, key: Value) -> Value:
        number = (self.numbers.get(key) or 0) + 1
        self.numbers.set(key, number)
        return number

    @handler("slow_bump", "key")
    async def slow_bump(self, key: Value) -> Value:
        before = self.numbers.get(key) or 0
        await std.sleep(20)
        self.numbers.set(key, before + 1)
        return before + 1

    @handler("through", "name", "key")
    async def through(self, name: Value, key: Value) -> Value:
        """Read, let the server change what was read, and read again."""
        type(self).runs += 1
        before = [self.numbers.get(key) or 0, self.numbers.len(), self.numbers.values()]
        got = await std.http_request("POST", f"{self.url}/{name}/{key}")
        return [before[0], got["body"]["result"], self.numbers.get(key)]

    @handler("request", "name", "key")
    async def request(self, name: Value, key: Value) -> Value:
        """Like `through`, but with a PUT and a single read."""
        before = self.numbers.get(key) or 0
        got = await std.http_request("PUT", f"{self.url}/{name}/{key}")
        return [before, got["body"]["result"], self.numbers.get(key)]

    @handler("twice", "key")
    async def twice(self, key: Value) -> Value:
        return (await std.http_request("POST", f"{self.url}/through/slow_bump/{key}"))["body"]

    @handler("forever", "depth")
    async def forever(self, depth: Value) -> Value:
        got = await std.http_request("POST", f"{self.url}/forever/{depth + 1}")
        return depth if got["status"] != 200 else got["body"]["result"]


class Outside(Cell):
    """A cell that is not served."""

    soma_name = "Outside"

    @handler("ask", "url")
    async def ask(self, url: Value) -> Value:
        return (await std.http_request("POST", f"{url}/slow_bump/k"))["body"]["result"]


Body = Callable[[App, str], Awaitable[None]]


def serve(body: Body, opened: bool = True) -> None:
    """Serve the program on a free port while `body` runs, for at most ten seconds."""

    async def main() -> None:
        Caller.runs = 0
        with App(ProgramSpec("own", (Caller, Outside)), StandaloneEngine(None)) as app:
            site = Site(app, Caller, SiteOptions(), ServerLog(requests=False))
            server = HttpServer(site, ServeLimits())
            listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
            Caller.url = f"http://127.0.0.1:{listeners[0].socket.getsockname()[1]}"
            if opened:
                site.open()
            with trio.fail_after(60):
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(server.serve, listeners)
                    await body(app, Caller.url)
                    nursery.cancel_scope.cancel()
            for listener in listeners:
                await listener.aclose()
            assert not app.calls._running

    trio.run(main)


@pytest.mark.parametrize("name", ["bump", "slow_bump"])
def test_a_handler_may_call_its_own_server(name: str) -> None:
    async def body(app: App, url: str) -> None:
        assert await app.invoke("Caller", "through", [name, "k"]) == [0, 1, 1]
        assert await app.invoke("Caller", "through", [name, "k"]) == [1, 2, 2]

    serve(body)
    assert Caller.runs == 2, "what it asked for is no conflict, so it does not run again"


def test_any_http_method_can_call_the_same_server(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NO_PROXY", "*")

    async def body(app: App, url: str) -> None:
        for count in range(3):
            found = await app.invoke("Caller", "request", ["slow_bump", "k"])
            assert found == [count, count + 1, count + 1]

    serve(body)


def test_nested_reentrant_calls() -> None:
    async def body(app: App, url: str) -> None:
        assert await app.invoke("Caller", "twice", ["k"]) == [0, 1, 1]

    serve(body)


def test_reentrant_calls_during_startup() -> None:
    async def body(app: App, url: str) -> None:
        assert await app.invoke("Caller", "through", ["bump", "k"]) == [0, 1, 1]

    serve(body, opened=False)


def test_concurrent_updates_are_not_lost() -> None:
    async def body(app: App, url: str) -> None:
        async with trio.open_nursery() as nursery:
            for _ in range(5):
                nursery.start_soon(app.invoke, "Caller", "through", ["slow_bump", "k"])
                nursery.start_soon(app.invoke, "Outside", "ask", [url])
                nursery.start_soon(std.http_request, "POST", f"{url}/slow_bump/k")
        with app.transaction():
            total = app.top_level[0].numbers.get("k")  # type: ignore[attr-defined]
        assert total >= 15
        assert total == 10 + Caller.runs, "only a run that was undone has called again"

    serve(body)


def test_a_handler_that_calls_itself_forever_ends() -> None:
    async def body(app: App, url: str) -> None:
        assert await app.invoke("Caller", "forever", [0]) == 32

    serve(body)


def test_unknown_call_ids_are_ignored() -> None:
    async def body(app: App, url: str) -> None:
        stream = await trio.open_tcp_stream("127.0.0.1", int(url.rpartition(":")[2]))
        async with stream:
            head = "POST /bump/k HTTP/1.1\r\nHost: a\r\nSoma-Call: {}\r\n\r\n"
            await stream.send_all(head.format("0123456789abcdef, \xff").encode("latin-1"))
            assert (await stream.receive_some(4096)).endswith(b'{"result": 1}')
            await stream.send_all(head.format(",".join("a" * 33)).encode())
            assert (await stream.receive_some(4096)).startswith(b"HTTP/1.1 508 ")

    serve(body)


def test_call_ids_are_not_sent_to_other_hosts(monkeypatch: pytest.MonkeyPatch) -> None:
    sent: list[bytes] = []

    async def answer(stream: trio.SocketStream) -> None:
        sent.append(await stream.receive_some())
        await stream.send_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")

    async def connect_to_recorder(nursery: trio.Nursery) -> None:
        (listener,) = await nursery.start(partial(trio.serve_tcp, answer, 0, host="127.0.0.1"))
        connect = partial(trio.testing.open_stream_to_socket_listener, listener)
        monkeypatch.setattr(trio, "open_tcp_stream", lambda *_, **__: connect())
        monkeypatch.setenv("no_proxy", "*")

    async def main() -> None:
        async with trio.open_nursery() as nursery:
            await connect_to_recorder(nursery)
            await call_all()
            nursery.cancel_scope.cancel()

    async def call_all() -> None:
        with App(ProgramSpec("own", (Caller, Outside)), StandaloneEngine(None)) as app:
            app.calls.ports.add(8080)
            for url in ("http://example.org", "http://example.org:8080", "http://127.0.0.1"):
                try:
                    await app.invoke("Outside", "ask", [url])
                except SomaError:
                    continue

    trio.run(main)
    assert [b"Soma-Call" in head for head in sent] == [False, True, True]
