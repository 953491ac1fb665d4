"""The byte streams that the servers use, which access a socket's descriptor where possible.

Two system calls and one wait make up most of the cost of a small request, so plain sockets bypass
the overhead of a generic stream.
"""

import ipaddress
import os
import socket
from collections.abc import Callable
from functools import lru_cache
from typing import Protocol

import trio

from ...base.byte_budget import Lease

_BROKEN = (trio.BrokenResourceError, trio.ClosedResourceError, OSError)
LINGER_SECONDS = 30.0
_LINGER_SILENCE = 2.0
"""The seconds of silence that end a lingering close.

A client that is still sending reads its response only afterwards. Its data is discarded until then,
because closing would reset the connection and lose the response (RFC 9112 §9.6).
"""


MORE = 0
"""The data has been handled. Keep delivering data."""

HOLD = 1
"""A response is pending. Deliver no more data until `release`."""

LEAVE = 2
"""Return control to the receiving task."""

Take = Callable[[bytes], int]
"""A callback for received data (empty at EOF), which returns MORE, HOLD or LEAVE."""


class Disconnected(Exception):
    """The client has disconnected."""


class Duplex(Protocol):
    """A minimal interface for sending and receiving on a connection."""

    async def receive(self, limit: int) -> bytes:
        """Return the next bytes, or b"" at EOF. Raises Disconnected."""

    async def send(self, data: bytes | memoryview) -> None:
        """Send all of `data`. Raises Disconnected."""

    def try_send(self, data: bytes | memoryview) -> int:
        """Send what fits without blocking and return the byte count. Raises Disconnected."""


async def send_within(pipe: Duplex, data: bytes, lease: Lease, seconds: float) -> None:
    """Send a message of a stream. Raises Disconnected, also without the time or room for it."""
    sent = pipe.try_send(data)
    if sent == len(data):
        return
    before = lease.size
    if not lease.resize(before + 2 * len(data)):  # the caller holds it without its framing too
        raise Disconnected
    try:
        with trio.fail_after(seconds):
            await pipe.send(memoryview(data)[sent:])
    except trio.TooSlowError:
        raise Disconnected from None
    finally:
        lease.resize(before)


class Pipe(Duplex, Protocol):
    """A client connection.

    `address` is the peer's address, or "" if it has none, and `local` is whether the peer is on
    this machine. If `is_inline` is true, `serve` runs its callback outside the connection's task,
    so any waiting must happen elsewhere (see HOLD).
    """

    address: str
    local: bool
    is_inline: bool

    async def serve(self, limit: int, take: Take) -> None:
        """Pass received data to `take` until it returns LEAVE. Raises Disconnected."""

    def release(self, step: int) -> None:
        """End a HOLD with MORE or LEAVE."""

    def has_ended(self) -> bool:
        """Return whether the client is known to have closed its side of the connection."""

    def try_receive(self, limit: int) -> bytes:
        """Return the available bytes, if any, without blocking. Raises Disconnected."""

    async def linger(self, seconds: float = LINGER_SECONDS) -> None:
        """Half-close and discard input, so that a reset does not destroy the last response."""

    async def close(self) -> None:
        """Close the connection."""


class StreamPipe:
    """A pipe over any trio stream."""

    is_inline = False

    def __init__(self, stream: trio.abc.Stream, address: str = "", local: bool = True) -> None:
        self._stream = stream
        if isinstance(stream, trio.SocketStream):
            address = _address_of(stream)
            local = _is_loopback(address)
        self.address = address
        self.local = local

    async def receive(self, limit: int) -> bytes:
        try:
            return bytes(await self._stream.receive_some(limit))
        except _BROKEN as error:
            raise Disconnected from error

    async def serve(self, limit: int, take: Take) -> None:
        while take(await self.receive(limit)) is not LEAVE:
            continue

    def release(self, step: int) -> None:
        raise RuntimeError("this pipe does not support inline handling")

    def has_ended(self) -> bool:
        if not isinstance(self._stream, trio.SocketStream):
            return False
        own = self._stream.socket
        try:
            if not own.is_readable():
                return False
            with socket.fromfd(own.fileno(), own.family, own.type) as copy:
                return not copy.recv(1, socket.MSG_PEEK)
        except OSError, ValueError:
            return True

    def try_receive(self, limit: int) -> bytes:
        return b""

    def try_send(self, data: bytes | memoryview) -> int:
        return 0

    async def send(self, data: bytes | memoryview) -> None:
        try:
            await self._stream.send_all(data)
        except _BROKEN as error:
            raise Disconnected from error

    async def linger(self, seconds: float = LINGER_SECONDS) -> None:
        try:
            if isinstance(self._stream, trio.abc.HalfCloseableStream):
                await self._stream.send_eof()
            with trio.move_on_after(seconds):
                data = b"begun"
                while data:
                    with trio.move_on_after(_LINGER_SILENCE) as silence:
                        data = await self.receive(65536)
                    if silence.cancelled_caught:
                        break
        except (*_BROKEN, Disconnected):
            return  # already closed

    async def close(self) -> None:
        await trio.aclose_forcefully(self._stream)


class SocketPipe(StreamPipe):
    """A plain TCP socket, read and written through its descriptor."""

    def __init__(self, stream: trio.SocketStream) -> None:
        super().__init__(stream)
        self._socket, self._fd = stream.socket, stream.socket.fileno()

    async def receive(self, limit: int) -> bytes:
        try:
            while True:
                await trio.lowlevel.wait_readable(self._fd)
                try:
                    return os.read(self._fd, limit)
                except BlockingIOError:
                    continue
        except _BROKEN as error:
            raise Disconnected from error

    def try_receive(self, limit: int) -> bytes:
        try:
            return os.read(self._fd, limit)
        except BlockingIOError:
            return b""
        except OSError as error:
            raise Disconnected from error

    def try_send(self, data: bytes | memoryview) -> int:
        try:
            return os.write(self._fd, data)
        except BlockingIOError:
            return 0
        except OSError as error:
            raise Disconnected from error

    async def close(self) -> None:
        self._socket.close()


def _address_of(stream: trio.SocketStream) -> str:
    try:
        return str(stream.socket.getpeername()[0])
    except OSError, IndexError:
        return ""


@lru_cache(256)
def _is_loopback(address: str) -> bool:
    try:
        return ipaddress.ip_address(address).is_loopback
    except ValueError:
        return False
