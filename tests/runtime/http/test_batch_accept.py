"""Waiting connections are accepted in batches, by a node and by a worker."""

import socket
from contextlib import ExitStack

import pytest
import trio

from somart.core.http.messages.limits import ServeLimits
from somart.core.http.servers.batch_listener import BATCH
from somart.core.http.servers.server import HttpServer
from somart.postgres.workers.channel import HTTP, send_socket, socket_pair
from somart.postgres.workers.worker import Worker
from tests.runtime.http.serve_cells import run, serving

CLIENTS = 4 * BATCH + 1


async def turns_to_accept(listeners):
    """Return how many turns of the event loop pass until the server has all clients."""
    accepted, turns = [], 0

    async def handle(stream):
        accepted.append(stream)
        await stream.aclose()

    async with serving() as harness, trio.open_nursery() as nursery:
        server = HttpServer(harness.site, ServeLimits())
        server.handle = handle
        nursery.start_soon(server.serve, listeners)
        while len(accepted) < CLIENTS:
            turns += 1
            await trio.lowlevel.checkpoint()
        server.stop()
    assert len(accepted) == CLIENTS
    return turns


def test_a_batch_fits_the_reserved_connections():
    assert ServeLimits().probe_connections >= BATCH


@pytest.mark.slow
def test_a_node_accepts_several_connections_in_a_turn():
    async def test():
        (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
        with ExitStack() as stack:
            for _ in range(CLIENTS):
                stack.enter_context(socket.create_connection(listener.socket.getsockname()))
            assert await turns_to_accept([listener]) < CLIENTS / 2

    run(test)


def test_a_worker_receives_several_connections_in_a_turn():
    class NoMetrics:
        async def serve(self, _source):
            pass

    async def test():
        supervisor, channel = socket_pair()
        with supervisor, channel:
            for _ in range(CLIENTS):
                client, passed = socket_pair()
                with client, passed:
                    assert send_socket(supervisor, HTTP, passed)
            worker = Worker(channel, {HTTP: 0}, NoMetrics(), first=True)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(worker.run, None)
                assert await turns_to_accept(worker.port("http")[0]) < CLIENTS / 2
                nursery.cancel_scope.cancel()

    run(test)
