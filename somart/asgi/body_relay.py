"""Passes a deferred request body from an ASGI server to the program's event loop."""

from typing import Any

import trio

from ..core.http.messages.incoming_body import IncomingBody
from ..core.http.messages.message import RequestRejected
from .messages import Message, Receive
lazy from ..core.base.byte_budget import Lease
lazy from ..core.node.event_loop_thread import LoopPortal


class BodyRelay:
    """Receives one message for each `pull` of its `body`, so that nothing piles up."""

    def __init__(self, most: int, lease: Lease) -> None:
        self.body = IncomingBody(most, self._pull)
        self.body.lease = lease
        self._wanted = trio.Semaphore(0)
        self._put, self._take = trio.open_memory_channel[Message](1)

    async def feed(self, portal: LoopPortal[Any], receive: Receive) -> None:
        """Serve the pulls until the body ends. This runs in the server's event loop."""
        has_more = True
        while has_more:
            await portal.acall(self._wanted.acquire)
            message = await receive()
            has_more = message.get("more_body", False)
            await portal.acall(self._put.send, message)

    async def _pull(self) -> None:
        self._wanted.release()
        message = await self._take.receive()
        if message["type"] == "http.disconnect":
            raise RequestRejected(400, "the request ends before its body is complete")
        self.body.add(message.get("body", b""))
        self.body.is_complete = not message.get("more_body", False)
