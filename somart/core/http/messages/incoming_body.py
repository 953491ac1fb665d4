"""A request body that is read only once its route and its caller are known."""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable
from io import BytesIO

from .message import RequestRejected


def too_large(most: int) -> RequestRejected:
    return RequestRejected(413, f"request body too large: the limit is {most} bytes")


class IncomingBody:
    """A body of at most `most` bytes. Its transport calls `add`, and then sets `is_complete`.

    `pull` makes the transport receive more, and raises RequestRejected if that fails.
    """

    def __init__(self, most: int, pull: Callable[[], Awaitable[None]] | None = None) -> None:
        self.most = most
        self.pull = pull
        self.size = 0
        self.is_complete = False
        self._parts: deque[bytes] = deque()
        self._failure: RequestRejected | None = None

    def add(self, part: bytes) -> None:
        """Append received data. Raises RequestRejected if the body is too large."""
        self.size += len(part)
        if self.size > self.most:
            raise too_large(self.most)
        if part:
            self._parts.append(part)

    async def read(self) -> bytes:
        """Return the next data, or b"" at the end. Raises RequestRejected."""
        data = await self.peek()
        self._parts.clear()
        return data

    async def peek(self) -> bytes:
        """Return what `read` would, and leave it unread."""
        while not (self._parts or self.is_complete):
            if self._failure is not None:
                raise self._failure
            assert self.pull is not None
            try:
                await self.pull()
            except RequestRejected as failure:
                self._failure = failure
                raise
        return b"".join(self._parts)

    async def discard(self) -> None:
        """Skip the rest of the body. Raises RequestRejected."""
        while await self.read():
            pass

    async def read_all(self, most: int) -> bytes:
        """Return the whole body, if it has at most `most` bytes. Raises RequestRejected."""
        body = BytesIO()
        while data := await self.read():
            if body.tell() + len(data) > most:
                raise too_large(most)
            body.write(data)
        return body.getvalue()
