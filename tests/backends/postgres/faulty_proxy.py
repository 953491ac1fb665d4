"""A TCP proxy between nodes and PostgreSQL that injects faults when it sees a chosen statement."""

import re
import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Self

COMMIT = rb"(?i)commit\b"
"""Matches both the call of `soma.commit` and the end of an explicit transaction."""
LATE_SECONDS = 0.3


class Link:
    """One proxied connection."""

    def __init__(self, client: socket.socket, server: socket.socket) -> None:
        self.client, self.server = client, server
        self.silent = False
        """Whether all data is discarded, and neither side learns that the other has closed."""
        self.request = b""
        """The data at which a fault is injected."""
        self.is_late = False
        self.before_response: Callable[[], None] | None = None
        self.closed = threading.Event()

    def close(self) -> None:
        self.closed.set()
        _shut_down(self.client)
        _shut_down(self.server)


def _shut_down(connection: socket.socket) -> None:
    with suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)


Fault = Callable[[Link], None]
"""Runs just before the proxy forwards a statement."""


def lose_request(link: Link) -> None:
    """Cut the connection before the statement reaches the server."""
    link.close()


def lose_response(link: Link) -> None:
    """Cut the connection after the server has run the statement."""
    link.before_response = link.close


def delay_request(link: Link) -> None:
    """Cut the node's side now, and deliver the statement when the node has given up on it."""
    link.is_late = True
    _shut_down(link.client)
    link.before_response = link.close
    link.closed.wait(LATE_SECONDS)


def truncate_request(link: Link) -> None:
    """Go silent before the final COMMIT of a request, so that the server keeps its locks."""
    link.silent = True
    link.server.sendall(link.request[: link.request.rindex(b"commit\0")])


def before_response(action: Callable[[], None]) -> Fault:
    """Return a fault that calls `action` when the server has run the statement."""
    return lambda link: setattr(link, "before_response", action)


CUTS = (lose_request, lose_response, delay_request)


class Proxy:
    """Forwards connections from `port` to a server's port on loopback."""

    def __init__(self, target: int) -> None:
        self._target = target
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port: int = self._listener.getsockname()[1]
        self._links: set[Link] = set()
        self._silent = False
        self._choose: Callable[[bytes], Fault | None] = lambda _: None
        self._lock = threading.Lock()
        self.injected = 0
        threading.Thread(target=self._accept, daemon=True).start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        _shut_down(self._listener)
        self._listener.close()
        for link in list(self._links):
            link.close()

    def once(self, fault: Fault, pattern: bytes = COMMIT) -> None:
        """Inject a fault at the next statement that matches."""
        faults = [fault]
        self._choose = lambda data: faults.pop() if faults and re.search(pattern, data) else None

    @contextmanager
    def injecting(self, choose: Callable[[], Fault | None]) -> Iterator[None]:
        """Inject the fault that `choose` returns, if any, at each commit during the block."""
        self._choose = lambda data: choose() if re.search(COMMIT, data) else None
        try:
            yield
        finally:
            self._choose = lambda _: None

    def silence(self) -> None:
        """Discard all data. The affected connections stay silent, as after a change of address."""
        self._silent = True
        for link in list(self._links):
            link.silent = True

    def heal(self) -> None:
        """Forward the data of new connections again."""
        self._silent = False

    def wait_for_late_requests(self) -> None:
        """Wait until the server has run all statements that `delay_request` has held back."""
        for link in list(self._links):
            assert not link.is_late or link.closed.wait(60)

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                threading.Thread(target=self._serve, args=[client], daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        address = "127.0.0.1", self._target
        with client, suppress(OSError), socket.create_connection(address) as server:
            for side in (client, server):
                side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            link = Link(client, server)
            self._links.add(link)
            link.silent = self._silent
            responses = threading.Thread(target=self._forward_responses, args=[link], daemon=True)
            responses.start()
            self._forward_requests(link)
            link.closed.wait()
            responses.join()
            self._links.discard(link)

    def _forward_requests(self, link: Link) -> None:
        with suppress(OSError):
            while data := link.client.recv(1 << 20):
                with self._lock:
                    fault = None if link.silent else self._choose(data)
                    self.injected += fault is not None
                if fault is not None:
                    link.request = data
                    fault(link)
                if not link.silent:
                    link.server.sendall(data)
        if not link.silent:  # the server still runs what it has received
            with suppress(OSError):
                link.server.shutdown(socket.SHUT_WR)

    def _forward_responses(self, link: Link) -> None:
        with suppress(OSError):
            while data := link.server.recv(1 << 20):
                action, link.before_response = link.before_response, None
                if action is not None:
                    action()
                if not link.silent:
                    link.client.sendall(data)
        if not link.silent:
            link.close()
