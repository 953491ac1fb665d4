"""Sends the rows of `stream_csv` and `stream_jsonl`, as fast as the client takes them."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from ..base.log_escaping import printable
from ..errors import SomaError
from ..values.row_source import NextChunk
from .asgi_types import Message
from .message import Response

_INCOMPLETE = b'"error: the response is incomplete'
"""Neither valid CSV nor JSON, for clients and proxies that overlook the missing last chunk."""


class StreamedResponse(Response):
    """A response whose body comes from `source`. It counts as a `stream` for limits and access."""

    source: NextChunk

    async def next_chunk(self) -> bytes:
        """Return the next part of the body, on the app's event loop. Raises SomaError."""
        if self.is_authorized is not None and not await self.is_authorized(None):
            raise SomaError("the client is no longer authorized")
        return await self.source()

    async def send(
        self,
        read: NextChunk,
        send: Callable[[Message], Awaitable[None]],
        log: Callable[[str], None],
    ) -> bool:
        """Send it as ASGI messages, and return whether it is complete. `read` gets the chunks."""
        headers = [(b"content-type", self.content_type.encode())]
        await send({"type": "http.response.start", "status": self.status, "headers": headers})
        try:
            while chunk := await read():
                await send({"type": "http.response.body", "body": chunk, "more_body": True})
        except SomaError as error:
            log(f"error: a streamed response was aborted: {printable(str(error))}")
            await send({"type": "http.response.body", "body": _INCOMPLETE, "more_body": True})
            return False
        await send({"type": "http.response.body"})
        return True
