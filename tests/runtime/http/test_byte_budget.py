"""Bodies, responses, downloads and events share one budget, which no client can take alone."""

import asyncio
import json
import socket
import sys
from contextlib import ExitStack, suppress
from dataclasses import replace
from functools import cache

import httpx
import pytest
import trio

from somart.asgi import AsgiApp
from somart.core.base import limits
from somart.core.base.byte_budget import ByteBudget, Lease
from somart.core.http.messages.limits import ServeLimits
from somart.core.http.messages.message import Request
from somart.core.txn.event_hub import Event, EventHub
from tests.runtime.http.serve_cells import Harness, run, serving
from tests.support.exchanges import respond
from tests.support.nodes import Node
from tests.support.programs import compile_text
from tests.support.waiting import wait_until

MIB = 1024 * 1024
SOURCE = """cell type Note { id: Int, text: String }
cell App {
    memory { notes: Map<Int, Note> [persistent] }
    on ping() [GET "/ping"] { 1 }
    on size(text: String) [POST "/size"] { len(text) }
    on limited(text: String) [POST "/limited", max_body("4MiB")] { len(text) }
    on blob() [GET "/blob"] { bytes(pad_end("", 1000000)) }
    on written() [POST "/blob"] { notes.set(0, { id: 0, text: "" })  bytes(pad_end("", 1000000)) }
    on fill() [POST "/fill"] {
        for id in range(0, 1000) { notes.set(id, { id, text: pad_end("", 15000, "x") }) }
    }
    on rows() [GET "/rows"] { stream_csv(notes.values) }
    on listen() [GET "/events"] { sse("news") }
    on tell() [POST "/tell"] { publish("news", pad_end("", 200000, "x")) }
}"""


@cache
def program():
    return compile_text(SOURCE)


def small_node():
    return serving(limits=ServeLimits(buffered_bytes=4 * MIB), program=program())


def head(method, path, length=0):
    return (
        f"{method} {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {length}\r\n\r\n".encode()
    )


@pytest.fixture(params=["memory", "sockets"])
def transport(monkeypatch, request):
    monkeypatch.setattr(Harness, "transport", request.param)


def test_each_client_gets_half_of_what_the_others_leave():
    budget = ByteBudget(64 * MIB)

    def take_all(client):
        return sum(1 for _ in iter(lambda: Lease(budget, client).resize(MIB), False))

    assert [take_all(client) for client in "abc"] == [32, 16, 8]
    assert Lease(budget, "a").resize(limits.LIGHT_BYTES)


def test_the_addresses_of_an_ipv6_network_are_one_client():
    async def test():
        async with small_node() as server:

            def take(address):
                request = Request("GET", "/blob", sender=address)
                return server.site.lease_for(request).resize(MIB)

            assert [take(f"2001:db8::{host}") for host in range(1, 4)] == [True, True, False]
            assert take("2001:db8:1::1")

    run(test)


@pytest.mark.usefixtures("transport")
def test_a_response_that_is_larger_than_the_budget_is_not_sent():
    async def test():
        async with serving(limits=ServeLimits(buffered_bytes=900_000), program=program()) as server:
            status, _, body = await server.client().ask("GET", "/blob")
            assert (status, b"max_buffered" in body) == (503, True)

    run(test)


def test_a_single_lease_may_exceed_the_budget():
    budget = ByteBudget(MIB)
    with Lease(budget, "a") as lease:
        assert lease.resize(5 * MIB)
        assert not Lease(budget, "b").resize(MIB)
    assert budget.used == 0


@pytest.mark.usefixtures("transport")
@pytest.mark.parametrize("path", ["/size", "/limited"])
def test_a_body_without_room_gets_503_until_others_have_ended(path):
    async def test():
        async with small_node() as server:
            body = json.dumps({"text": "x" * 3_000_000}).encode()
            slow, late = server.client(), server.client()
            await slow.send(head("POST", path, len(body)) + body[:-1])
            await trio.sleep(1)
            status, headers, _ = await late.ask("POST", path, body)
            assert (status, headers["retry-after"]) == (503, "1")
            assert await server.client().json("POST", path, {"text": "abc"}) == {"result": 3}
            await slow.send(body[-1:])
            assert (await slow.answer())[0] == 200
            assert (await server.client().ask("POST", path, body))[0] == 200
            await trio.sleep(1)
            assert server.site.budget.used == 0

    run(test)


@pytest.mark.parametrize(
    ("method", "path", "is_definite"),
    [("GET", "/blob", True), ("POST", "/blob", False), ("GET", "/rows", True)],
)
def test_a_response_without_room_becomes_503(monkeypatch, method, path, is_definite):
    monkeypatch.setattr(Harness, "transport", "sockets")

    async def test():
        async with small_node() as server:
            await server.client().ask("POST", "/fill")
            for _ in range(4):
                await server.client().send(head(method, path))
            await trio.sleep(1)
            assert server.site.budget.used < 4 * MIB
            status, _, body = await server.client().ask(method, path)
            assert (status, json.loads(body).get("definite", False)) == (503, is_definite)
            assert await server.client().json("GET", "/ping") == {"result": 1}
            await server.hang_up()
            await trio.sleep(1)
            assert server.site.budget.used == 0

    run(test)


def test_events_count_once_and_only_stalled_subscribers_are_dropped():
    async def main():
        hub, budget = EventHub(), ByteBudget(4 * MIB)
        hub.use_budget(budget)
        with ExitStack() as stack:
            reader, *stalled = (stack.enter_context(hub.subscribe()) for _ in range(50))
            for count in range(1, 30):
                hub.deliver([Event("news", ("x" * 200_000,))])
                await reader.receive()
                assert budget.used < 3 * MIB
                assert count > 10 or not hub.dropped
            assert all(feed.dropped for feed in stalled)
            assert not reader.dropped
            hub.deliver([Event("news", ("unread",))])
        assert budget.used == 0

    trio.run(main)


def test_the_history_of_events_is_bounded_in_bytes(monkeypatch):
    monkeypatch.setattr(limits, "EVENT_HISTORY_BYTES", MIB)
    hub = EventHub()
    with hub.subscribe((), resumes=True):
        start = hub.history.last_id
        hub.deliver([Event("news", ("x" * 200_000,))] * 20)
    missed, has_gap = hub.history.since(start, None)
    assert (len(missed), has_gap) == (5, True)


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="others do not keep to the bound")
def test_a_node_with_512_mib_outlasts_slow_clients(tmp_path):
    (tmp_path / "app.cell").write_text(SOURCE)
    bounded = ["sh", "-c", 'ulimit -v 524288 && exec "$@"', "sh", sys.executable, "-m", "somac"]
    command = [*bounded, "serve", "app.cell", "-p", "0"]
    with Node(command, cwd=tmp_path) as node, ExitStack() as clients:
        node.wait_ready()
        assert node.request("POST", "/fill").status == 200

        def stall(data):
            client = clients.enter_context(socket.create_connection((node.host, node.port), 30))
            with suppress(ConnectionError):  # a rejected client is not heard for long
                client.sendall(data)

        for _ in range(20):
            stall(head("GET", "/events"))
        for _ in range(600):
            assert node.request("POST", "/tell").status == 200
        for _ in range(60):
            stall(head("GET", "/rows"))
        for _ in range(80):
            stall(head("POST", "/size", 8_000_000) + b" " * 7_000_000)
        wait_until(
            lambda: b'reason="memory"} 0' not in node.exchange("GET", "/__soma/metrics").body
        )
        assert node.request("GET", "/ping").body == {"result": 1}
        assert "MemoryError" not in node.log


def test_a_download_of_large_rows_has_small_pages():
    async def test():
        async with small_node() as server:
            await server.client().ask("POST", "/fill")
            response = await respond(server.site, Request("GET", "/rows"), True)
            chunks = []
            while chunk := await response.next_chunk():
                chunks.append(chunk)
            assert max(map(len, chunks)) <= limits.DOWNLOAD_PAGE_BYTES
            ids = [line.partition(b",")[0] for line in b"".join(chunks).splitlines()[1:]]
            assert list(map(int, ids)) == list(range(1000))

    run(test)


@pytest.mark.slow
def test_bodies_under_asgi_have_the_budget_of_the_manifest(tmp_path, monkeypatch):
    monkeypatch.setenv("SOMA_DATA", str(tmp_path))
    serve = replace(program().manifest.serve, max_buffered=4 * MIB)
    application = AsgiApp(replace(program(), manifest=replace(program().manifest, serve=serve)))
    body = json.dumps({"text": "x" * 3_000_000}).encode()

    async def main():
        has_begun, may_end = asyncio.Event(), asyncio.Event()

        async def slowly():
            yield body[:-1]
            has_begun.set()
            await may_end.wait()
            yield body[-1:]

        transport = httpx.ASGITransport(application)
        async with httpx.AsyncClient(transport=transport, base_url="http://test") as client:
            slow = asyncio.create_task(client.post("/size", content=slowly()))
            await has_begun.wait()
            late = await client.post("/size", content=body)
            may_end.set()
            responses = [late, await slow, await client.post("/size", content=body)]
        return [response.status_code for response in responses]

    try:
        assert asyncio.run(main()) == [503, 200, 200]
    finally:
        application.app.close()
