"""Bytes that one event loop sends and another one takes, piece by piece."""

from __future__ import annotations

import trio

from ..http.socket_streams import Disconnected


class StreamRelay:
    """The client of a stream, as its sender sees it (`serve.pipes.Line`): `send` waits until the
    piece has been taken, so that a slow client is noticed."""

    def __init__(self) -> None:
        self._entry, self._exit = trio.open_memory_channel[bytes](0)

    async def send(self, data: bytes | memoryview) -> None:
        try:
            if data:
                await self._entry.send(bytes(data))
        except trio.BrokenResourceError as error:
            raise Disconnected from error

    async def receive(self, limit: int) -> bytes:
        """A client that leaves is noticed by the server in front, which cancels the stream."""
        await trio.sleep_forever()
        return b""

    async def take(self) -> bytes | None:
        """The next piece; None at the end."""
        try:
            return await self._exit.receive()
        except trio.EndOfChannel:
            return None

    def end(self) -> None:
        """There is nothing more to send."""
        self._entry.close()
