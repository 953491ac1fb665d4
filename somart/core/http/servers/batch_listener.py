"""Accepts several connections in one turn of the event loop.

trio accepts one per turn. Turns are slow while handlers compute, so clients of an overloaded node
would fill the kernel's backlog, where probes wait behind them and an overflow resets connections.
"""

import socket
from collections import deque
from contextlib import suppress

import trio

BATCH = 16
"""No more than the reserved connections, so that a batch cannot displace a probe of its own."""


class BatchListener(trio.abc.Listener[trio.abc.Stream]):
    """Wraps a listener for `serve_listeners`, and leaves it open so that it can be drained.

    Within a batch, `accept` is no checkpoint, so a cancellation cannot strand a connection here.
    """

    def __init__(self, listener: trio.abc.Listener[trio.abc.Stream]) -> None:
        self._listener = listener
        self._accepted: deque[trio.abc.Stream] = deque()

    async def accept(self) -> trio.abc.Stream:
        if not self._accepted:
            self._accepted.append(await self._listener.accept())
            if isinstance(self._listener, trio.SocketListener):
                self._accept_waiting(self._listener.socket)
        return self._accepted.popleft()

    def _accept_waiting(self, listening: trio.socket.SocketType) -> None:
        # trio has no synchronous accept. An error that lasts is raised by its next one.
        with (
            suppress(OSError),
            socket.fromfd(listening.fileno(), listening.family, listening.type) as duplicate,
        ):
            duplicate.setblocking(False)
            while len(self._accepted) < BATCH:
                client = trio.socket.from_stdlib_socket(duplicate.accept()[0])
                self._accepted.append(trio.SocketStream(client))

    async def aclose(self) -> None:
        await trio.lowlevel.checkpoint()
