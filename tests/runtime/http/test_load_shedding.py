"""Running and queued calls are bounded, and a rejected call has no effect."""

import json
from functools import cache

import pytest
import trio

from somart import SomaError, StandaloneEngine
from somart.core.executor import call_queue
from somart.core.http.messages.limits import ServeLimits
from somart.core.http.messages.message import Caller
from tests.runtime.http.serve_cells import Harness, run, serving
from tests.support.programs import compile_text

SOURCE = """cell App {
    memory { n: Map<String, Int> [persistent] }
    on add() { n.set("n", total() + 1) }
    on slow() { let before = total()  sleep(1000)  n.set("n", before + 1) }
    on total() { n.get("n") ?? 0 }
}"""


@cache
def program():
    return compile_text(SOURCE)


class SlowDisk(StandaloneEngine):
    """Each commit takes a second, so inline calls keep running too."""

    def commit(self, transaction):
        is_write = transaction.has_writes
        return super().commit(transaction) + is_write

    async def wait_durable(self, ticket):
        await trio.sleep(1)


@pytest.fixture(autouse=True, params=[True, False], ids=["epoll", "tasks"])
def sockets(monkeypatch, request):
    monkeypatch.setattr(Harness, "transport", "sockets")
    if not request.param:
        monkeypatch.setattr("somart.core.http.servers.server.make_poller", lambda _: None)


async def crowd(server, handler):
    clients = [server.client() for _ in range(10)]
    for client in clients:
        await client.send(b"POST /%b HTTP/1.1\r\nHost: here\r\n\r\n" % handler)
    await trio.sleep(0.2)
    return clients


def test_calls_beyond_the_limits_get_503(monkeypatch):
    monkeypatch.setattr(call_queue, "QUEUED", 3)  # twice as many in a burst

    async def test():
        limits = ServeLimits(running_calls=1, queue_seconds=2.5)
        async with serving(limits=limits, program=program(), engine=SlowDisk(None)) as server:
            clients, queue = await crowd(server, b"add"), server.site.queue
            assert (queue.running, queue.queued) == (1, 6)
            assert (await server.client().ask("GET", "/__soma/health"))[0] == 200
            with pytest.raises(SomaError, match="overloaded"):  # as for a WebSocket message
                await server.site.calls.invoke_queued(server.site.cell, "add", [], "", Caller())
            responses = [await client.answer() for client in clients]
            rejected = [
                (s, h["retry-after"], json.loads(b)["definite"])
                for s, h, b in responses
                if s != 200
            ]
            assert rejected == [(503, "1", True)] * 7
            assert await clients[-1].json("GET", "/total") == {"result": 3}
            assert (queue.running, queue.queued, +queue.rejected) == (
                0,
                0,
                {"full": 4, "timeout": 4},
            )

    run(test)


def test_the_wait_for_a_cell_counts_as_queueing():
    async def test():
        async with serving(limits=ServeLimits(queue_seconds=2.5), program=program()) as server:
            statuses = [(await client.answer())[0] for client in await crowd(server, b"slow")]
            assert set(statuses) == {200, 503}
            assert await server.client().json("GET", "/total") == {"result": statuses.count(200)}

    run(test)


@pytest.mark.parametrize(("handler", "running"), [(b"add", 1), (b"slow", None)])
def test_a_call_whose_client_has_left_is_not_started(handler, running, monkeypatch):
    monkeypatch.setattr(call_queue, "HALF_CLOSE_SECONDS", 0)

    async def test():
        limits = ServeLimits(running_calls=running)
        async with serving(limits=limits, program=program(), engine=SlowDisk(None)) as server:
            await crowd(server, handler)
            await server.hang_up()
            await trio.sleep(30)
            assert await server.client().json("GET", "/total") == {"result": 1}
            assert +server.site.queue.rejected == {"disconnected": 9}
            assert not server.site.queue.running

    run(test)
