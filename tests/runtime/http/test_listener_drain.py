"""During shutdown, no connection is accepted by the kernel and then reset."""

import errno
import select
import socket
import sys

import pytest
import trio
from trio.testing import MockClock

from somart.core.http.messages.limits import ServeLimits
from somart.core.http.servers.listener_drain import block_new_connections
from somart.core.http.servers.server import HttpServer
from tests.runtime.http.serve_cells import run, serving

SYN_SENT = b"\x02"  # of TCP_INFO's first field
SECONDS = 10


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="filters on sockets are Linux's")
def test_new_connections_are_refused_and_existing_ones_stay() -> None:
    with socket.socket() as listener, socket.socket() as late:
        listener.bind(("127.0.0.1", 0))
        listener.listen(8)
        address = listener.getsockname()
        with socket.create_connection(address, timeout=SECONDS) as early:
            assert block_new_connections(listener)
            late.setblocking(False)
            assert late.connect_ex(address) == errno.EINPROGRESS
            assert late.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1) == SYN_SENT
            early.sendall(b"question")
            served, _ = listener.accept()
            with served:
                listener.setblocking(False)
                with pytest.raises(BlockingIOError):
                    listener.accept()
                listener.close()
                assert served.recv(100) == b"question"
                served.sendall(b"answer")
                assert early.recv(100) == b"answer"
        assert select.select([], [late], [], SECONDS)[1], "its second try ends"
        assert late.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) == errno.ECONNREFUSED


def test_draining_works_without_socket_filters(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("somart.core.http.servers.listener_drain.IS_LINUX", False)
    with socket.socket() as listener:
        assert not block_new_connections(listener)
    monkeypatch.undo()
    assert not block_new_connections(listener), "a closed socket takes none"


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="filters on sockets are Linux's")
def test_the_whole_accept_backlog_is_drained() -> None:
    clients = 20
    accepted = []

    async def test() -> None:
        clock = trio.lowlevel.current_clock()
        assert isinstance(clock, MockClock)

        async def handle(stream: trio.abc.Stream) -> None:
            accepted.append(stream)
            clock.jump(1)  # simulate a busy machine
            await stream.aclose()

        async with serving() as harness:
            (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
            address = listener.socket.getsockname()
            waiting = [socket.create_connection(address, timeout=SECONDS) for _ in range(clients)]
            server = HttpServer(harness.site, ServeLimits())
            server.handle = handle  # type: ignore[method-assign]
            server.stop()
            await server.serve([listener])
            for client in waiting:
                client.close()

    run(test)
    assert len(accepted) == clients
