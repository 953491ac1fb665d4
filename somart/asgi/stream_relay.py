"""A channel that passes chunks of bytes from one event loop to another."""

import trio

from ..core.http.servers.socket_streams import Disconnected


class StreamRelay:
    """A stand-in for the client connection of a stream.

    `send` blocks until the chunk has been taken, so the sender notices a slow client.
    """

    def __init__(self) -> None:
        self._entry, self._exit = trio.open_memory_channel[bytes](0)

    async def send(self, data: bytes | memoryview) -> None:
        try:
            if data:
                await self._entry.send(bytes(data))
        except trio.BrokenResourceError as error:
            raise Disconnected from error

    def try_send(self, data: bytes | memoryview) -> int:
        return 0

    async def receive(self, limit: int) -> bytes:
        """Wait forever. The ASGI server detects a disconnect and cancels the stream."""
        await trio.sleep_forever()
        return b""

    async def take(self) -> bytes | None:
        """Return the next chunk, or None at the end of the stream."""
        try:
            return await self._exit.receive()
        except trio.EndOfChannel:
            return None

    def end(self) -> None:
        """Mark the end of the stream."""
        self._entry.close()
