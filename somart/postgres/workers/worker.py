"""A worker's side of its supervisor: the connections that it is given, and its stop signal."""

import math
import socket
from collections import deque
from collections.abc import Mapping
from contextlib import suppress

import trio

from ...core.http.servers.batch_listener import BATCH
from ...core.node.backend_interface import PortKind, SupervisedWorker
from ...core.operations.site import Site
from .channel import ACCEPTING, FAILED, HTTP, METRICS, RETIRING, WEBSOCKET, next_streams
from .metrics import MetricsExchange, Source

_REASON_BYTES = 4_096


class _PassedConnections(trio.abc.Listener[trio.abc.Stream]):
    """A listener whose connections the supervisor has accepted. They arrive in batches."""

    def __init__(self, buffered: float) -> None:
        self.sender, self._receiver = trio.open_memory_channel[list[trio.SocketStream]](buffered)
        self._batch: deque[trio.SocketStream] = deque()

    async def accept(self) -> trio.abc.Stream:
        if not self._batch:
            self._batch.extend(await self._receiver.receive())
        return self._batch.popleft()

    async def aclose(self) -> None:
        await trio.lowlevel.checkpoint()


class Worker(SupervisedWorker):
    """See `SupervisedWorker`."""

    def __init__(
        self,
        channel: socket.socket,
        ports: Mapping[bytes, int],
        metrics: MetricsExchange,
        first: bool,
    ) -> None:
        super().__init__()
        self._ports = ports
        self.metrics = metrics
        self.first = first
        # Unbuffered, so that the server has every connection before it stops. WebSocket clients
        # are accepted only after `on init`, and must not hold up the others until then.
        self._listeners = {
            HTTP: _PassedConnections(0),
            WEBSOCKET: _PassedConnections(math.inf),
            METRICS: _PassedConnections(0),
        }
        self._channel = channel

    def port(self, kind: PortKind) -> tuple[list[_PassedConnections], int]:
        tag = {"http": HTTP, "websocket": WEBSOCKET, "metrics": METRICS}[kind]
        return [self._listeners[tag]], self._ports[tag]

    def attach(self, site: Site, nursery: trio.Nursery) -> None:
        site.pages.metrics = self.metrics.combined
        nursery.start_soon(self.run, site.metrics)

    def request(self) -> None:
        """Ask the supervisor to stop this worker, so that no connection is sent here too late."""
        self._send_to_supervisor(RETIRING)

    def fail(self, reason: str) -> None:
        self._send_to_supervisor(FAILED + reason.encode(errors="replace")[:_REASON_BYTES])

    def _send_to_supervisor(self, message: bytes) -> None:
        with suppress(OSError):  # the supervisor is gone, which `run` notices
            self._channel.send(message)

    async def run(self, own_metrics: Source) -> None:
        """Receive connections until the supervisor stops this worker, and serve its metrics."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.metrics.serve, own_metrics)
            self._send_to_supervisor(ACCEPTING)
            while received := await next_streams(self._channel, BATCH):
                for tag, streams in received.items():
                    await self._listeners[tag].sender.send(streams)
            super().request()
