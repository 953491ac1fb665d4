"""Byte streams as the servers use them: a socket's own descriptor when there is one.

Two system calls and one wait per request are most of what a small answer costs, so plain sockets
are read and written without the bookkeeping of a general stream.
"""

from __future__ import annotations

import ipaddress
import os
from collections.abc import Callable
from typing import Protocol

import trio

_BROKEN = (trio.BrokenResourceError, trio.ClosedResourceError, OSError)
LINGER_SECONDS = 30.0
_LINGER_SILENCE = 2.0
"""A client that is still sending does not read its answer before the end: what it sends is thrown
away until then, or the system would reset the connection and the answer be lost (RFC 9112 §9.6)."""


MORE = 0
"""What has come is dealt with; pass on what comes next."""

HOLD = 1
"""The same, but pass on nothing until `release`: an answer comes first."""

LEAVE = 2
"""The task that receives has to go on."""

Take = Callable[[bytes], int]
"""Takes what has arrived, empty at the end; gives MORE, HOLD or LEAVE."""


class Disconnected(Exception):
    """The client is gone; nobody reads an answer any more."""


class Duplex(Protocol):
    """The two directions of a connection, for those who only talk."""

    async def receive(self, limit: int) -> bytes:
        """The next bytes, empty at the end. Raises Disconnected."""

    async def send(self, data: bytes | memoryview) -> None:
        """Sends everything. Raises Disconnected."""


class Pipe(Duplex, Protocol):
    """A connection. `address` is that of the other end, "" when it has none; `local` says whether
    it is on this machine.

    `in_place` says that `serve` passes on what arrives without a task of its own, so that waiting
    has to be done elsewhere (HOLD).
    """

    address: str
    local: bool
    in_place: bool

    async def serve(self, limit: int, take: Take) -> None:
        """Passes on what arrives until `take` gives LEAVE. Raises Disconnected."""

    def release(self, step: int) -> None:
        """Ends a HOLD with MORE or LEAVE."""

    def try_receive(self, limit: int) -> bytes:
        """What has arrived already, perhaps nothing. Raises Disconnected."""

    def try_send(self, data: bytes) -> int:
        """Sends what fits without waiting; how many bytes that was. Raises Disconnected."""

    async def linger(self, seconds: float = LINGER_SECONDS) -> None:
        """Ends sending, and reads on, so that the last answer is not reset away."""

    async def close(self) -> None:
        """Closes the connection."""


class StreamPipe:
    """Any trio stream."""

    in_place = False

    def __init__(self, stream: trio.abc.Stream, address: str = "", local: bool = True) -> None:
        self._stream = stream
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
        raise RuntimeError("a stream is not held")

    def try_receive(self, limit: int) -> bytes:
        return b""

    def try_send(self, data: bytes) -> int:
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
            return  # it ended even sooner

    async def close(self) -> None:
        await trio.aclose_forcefully(self._stream)


class SocketPipe(StreamPipe):
    """A plain TCP socket, read and written through its descriptor."""

    def __init__(self, stream: trio.SocketStream) -> None:
        address = _address_of(stream)
        super().__init__(stream, address, _is_loopback(address))
        self._fd = stream.socket.fileno()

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

    def try_send(self, data: bytes) -> int:
        try:
            return os.write(self._fd, data)
        except BlockingIOError:
            return 0
        except OSError as error:
            raise Disconnected from error


def _address_of(stream: trio.SocketStream) -> str:
    try:
        return str(stream.socket.getpeername()[0])
    except (OSError, IndexError):
        return ""


def _is_loopback(address: str) -> bool:
    try:
        return ipaddress.ip_address(address).is_loopback
    except ValueError:
        return False
