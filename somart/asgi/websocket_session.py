"""WebSocket sessions under ASGI: messages go to `on ws(message)`, and events go to the client."""

from typing import Any

import anyio

from ..core.http.messages.message import RequestRejected
from ..core.http.servers.websocket import SocketAccess, broadcast
from .messages import Receive, Scope, Send, request_of
from .stream_relay import StreamRelay
lazy from ..core.node.event_loop_thread import LoopPortal
lazy from ..core.operations.site import Site

GOING_AWAY = 1001
UNSUPPORTED_DATA = 1003
POLICY_VIOLATION = 1008
MESSAGE_TOO_BIG = 1009
TRY_AGAIN_LATER = 1013


class AsgiSocketSession:
    """One WebSocket connection, from handshake to close. Messages are handled sequentially."""

    def __init__(self, site: Site, portal: LoopPortal[Any], scope: Scope, send: Send) -> None:
        self._site = site
        self._portal = portal
        self._scope = scope
        self._sending = anyio.Lock()
        self._send_message = send
        self._ending = GOING_AWAY
        self._access = SocketAccess(site, request_of(scope, b""))

    async def run(self, receive: Receive) -> None:
        """Serve the connection until either side closes it."""
        await receive()  # websocket.connect
        try:
            await self._portal.acall(self._access.admit)
        except RequestRejected:
            await self._close(POLICY_VIOLATION)  # not accepted yet, so the server responds with 403
            return
        relay = StreamRelay()
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(self._portal.acall, self._feed, relay)
            await self._portal.acall(relay.take)  # subscribed: no event is missed from here on
            # A browser that offers subprotocols fails unless one is selected (RFC 6455, 4.2.2).
            chosen = next(iter(self._scope.get("subprotocols", ())), None)
            await self._send({"type": "websocket.accept", "subprotocol": chosen})
            tasks.start_soon(self._read, receive, tasks.cancel_scope)
            while (data := await self._portal.acall(relay.take)) is not None:
                await self._send({"type": "websocket.send", "text": data.decode()})
            await self._close(self._ending)
            tasks.cancel_scope.cancel()

    async def _feed(self, relay: StreamRelay) -> None:
        """Relay the client's events for as long as it keeps up. Runs in the program's loop."""
        with self._access.subscribed() as feed:
            await relay.send(b"subscribed")
            while (event := await self._access.next_event(feed)) is not None:
                await relay.send(broadcast(event).encode("utf-8", "replace"))
            if self._access.is_denied:
                self._ending = POLICY_VIOLATION
            elif feed.dropped:
                self._ending = TRY_AGAIN_LATER
        relay.end()

    async def _read(self, receive: Receive, scope: anyio.CancelScope) -> None:
        while (message := await receive())["type"] == "websocket.receive":
            text = message.get("text")
            if text is None:
                await self._close(UNSUPPORTED_DATA)
                break
            if len(text) > self._site.limits.message_bytes:
                await self._close(MESSAGE_TOO_BIG)
                break
            try:
                with self._access.new_lease() as lease:
                    if not lease.resize(len(text)):
                        await self._close(TRY_AGAIN_LATER)
                        break
                    response = await self._portal.acall(self._access.handle_message, text)
            except RequestRejected:  # the session expired or the key was revoked
                await self._close(POLICY_VIOLATION)
                break
            if response is not None:
                await self._send({"type": "websocket.send", "text": response})
        scope.cancel()

    async def _close(self, code: int) -> None:
        await self._send({"type": "websocket.close", "code": code})

    async def _send(self, message: dict[str, object]) -> None:
        async with self._sending:
            await self._send_message(message)
