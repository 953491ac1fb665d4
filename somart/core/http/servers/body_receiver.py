"""Reads a deferred request body from its connection, with the limits on time."""

import trio

from ...base.limits import UPLOAD_STEP_BYTES
from ..messages.incoming_body import IncomingBody
from ..messages.limits import ServeLimits
from ..messages.message import RequestRejected
from ..messages.request_parser import RequestParser
from .socket_streams import Disconnected, Pipe

CONTINUE = b"HTTP/1.1 100 Continue\r\n\r\n"


class BodyReceiver:
    """The `pull` of one body. Only the time that it waits for the client counts."""

    def __init__(
        self, parser: RequestParser, pipe: Pipe, limits: ServeLimits, body: IncomingBody
    ) -> None:
        self._parser, self._pipe, self._limits, self._body = parser, pipe, limits, body
        self._seconds_left = limits.request_seconds
        self._steps = 0

    async def pull(self) -> None:
        """Receive and parse more of the body. Raises RequestRejected."""
        parser, body = self._parser, self._body
        if parser.rejection is not None:
            raise parser.rejection
        steps = body.size // UPLOAD_STEP_BYTES
        if steps > self._steps and body.most != self._limits.body_bytes:
            self._steps, self._seconds_left = steps, self._limits.request_seconds
        began, data = trio.current_time(), None
        with trio.move_on_after(max(0, self._seconds_left)):
            data = await self._receive()
        self._seconds_left -= trio.current_time() - began
        if data is None:
            raise RequestRejected(408, "the request took too long")
        if not data:
            raise RequestRejected(400, "the request ends before its body is complete")
        parser.feed(data)

    async def _receive(self) -> bytes:
        try:
            if self._parser.expects_continue:
                self._parser.expects_continue = False
                await self._pipe.send(CONTINUE)
            return await self._pipe.receive(self._limits.receive_bytes)
        except Disconnected:
            return b""
