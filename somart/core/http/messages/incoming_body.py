"""A request body that is read only once its route and its caller are known."""

from collections import deque
from collections.abc import Awaitable, Callable
from io import BytesIO

from ...base.byte_budget import Lease
from .message import RequestRejected

NO_ROOM = "the server holds too much data for its clients: retry later"


def no_room() -> RequestRejected:
    return RequestRejected(503, NO_ROOM, headers=(("Retry-After", "1"),))


def too_large(most: int) -> RequestRejected:
    return RequestRejected(413, f"request body too large: the limit is {most} bytes")


class IncomingBody:
    """A body of at most `most` bytes. Its transport calls `add`, and then sets `is_complete`.

    `pull` makes the transport receive more, and raises RequestRejected if that fails. A
    server also sets the `lease`, which counts what has been read.
    """

    def __init__(self, most: int, pull: Callable[[], Awaitable[None]] | None = None) -> None:
        self.most = most
        self.pull = pull
        self.lease: Lease | None = None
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

    async def read(self, retained: int | None = None) -> bytes:
        """Return the next data, or b"" at the end. Raises RequestRejected.

        A reader that does not keep all earlier data in memory says how much it has `retained`.
        """
        data = await self.peek()
        self._parts.clear()
        held = self.size if retained is None else retained
        if self.lease is not None and not self.lease.resize(held):
            self._failure = no_room()
            raise self._failure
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
        while await self.peek():
            self._parts.clear()

    def close(self) -> None:
        """End all reading. The traceback of a failure would otherwise keep the data in a cycle."""
        self.pull = self._failure = None

    async def read_all(self, most: int) -> bytes:
        """Return the whole body, if it has at most `most` bytes. Raises RequestRejected."""
        body = BytesIO()
        while data := await self.read():
            if body.tell() + len(data) > most:
                raise too_large(most)
            body.write(data)
        return body.getvalue()
