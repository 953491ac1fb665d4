"""Handling of one HTTP request from an ASGI server."""

from functools import partial
from typing import Any

import anyio
from msgspec.structs import replace

from ..core.errors import ungrouped
from ..core.executor.call_queue import HALF_CLOSE_SECONDS, Permit
from ..core.http.access.exchange import Exchange
from ..core.http.messages.incoming_body import no_room
from ..core.http.messages.limits import DEFAULT_LIMITS
from ..core.http.messages.message import LAST_ID, Request, RequestRejected, Response
from ..core.http.routes.file_response import FileResponse
from ..core.http.routes.response_builder import rejection_reply
from ..core.http.routes.streamed_body import StreamedResponse
from ..core.http.servers.socket_streams import Disconnected
from ..core.http.servers.sse import EventStream
from .body_relay import BodyRelay
from .messages import (
    Message,
    Receive,
    Scope,
    Send,
    client_address,
    encode_headers,
    messages_of,
    request_of,
    start_of,
)
from .stream_relay import StreamRelay
lazy from ..core.base.byte_budget import Lease
lazy from ..core.node.event_loop_thread import LoopPortal
lazy from ..core.operations.site import Site


class AsgiExchange:
    """One request and response, run in a server task. The site runs in the program's loop."""

    def __init__(self, site: Site, portal: LoopPortal[Any], scope: Scope, send: Send) -> None:
        self._site = site
        self._portal = portal
        self._scope = scope
        self._send = send

    async def run(self, receive: Receive) -> None:
        """Read the request body, call the site and send the whole response."""
        with self._site.lease_for(self._headers()) as lease:
            await self._run(receive, lease)

    def _headers(self) -> Request:
        """Return a request with only the headers, even if those are invalid."""
        return Request("GET", "/", dict(self._scope["headers"]), sender=client_address(self._scope))

    async def _run(self, receive: Receive, lease: Lease) -> None:
        request = None
        try:
            request, relay = request_of(self._scope, b""), None
            head = partial(request_of, self._scope, b"")
            if most := self._site.uploads.deferred_limit(head, _is_costly(request)):
                relay = BodyRelay(most, lease)
            elif (body := await self._body(receive, lease)) is None:
                return  # the client disconnected
            else:
                request = replace(request, body=body)
            exchange = Exchange(request, incoming=None if relay is None else relay.body)
            response = await self._respond(exchange, receive, relay)
            response = self._site.within_budget(exchange, response, lease)
            if type(response) is FileResponse and response.is_sent_for(request.method):
                response = await self._portal.acall(self._site.checked_download, exchange, response)
        except RequestRejected as rejection:
            response = rejection_reply(
                rejection.status, rejection.reason, headers=rejection.headers
            )
            if request is not None:
                response = self._site.errors.pages.for_unread_body(request, response)
            self._site.add_common_headers(Exchange(self._headers()), response)
        self._log(response)
        if response.application is not None:
            await response.application(self._scope, receive, self._send_with_headers(response))
        elif isinstance(response, StreamedResponse) and response.is_sent_for(self._scope["method"]):
            await self._send_rows(response, receive)
        elif request is not None and response.stream is not None and request.method != "HEAD":
            await self._stream(request, response, receive, lease)
        else:
            for message in messages_of(response, request):
                await self._send(message)

    async def _send_rows(self, response: StreamedResponse, receive: Receive) -> None:
        """Send a streamed body until the client disconnects."""

        async def watch() -> None:
            if (await receive())["type"] == "http.disconnect":
                tasks.cancel_scope.cancel()

        read, is_aborted = partial(self._portal.acall, response.next_chunk), False
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(watch)
            send = self._send_with_headers(response)
            is_aborted = not await response.send(read, send, self._site.log.line)
            tasks.cancel_scope.cancel()
        if is_aborted:  # middleware would otherwise end the response as if it were complete
            raise ConnectionAbortedError("the streamed response is incomplete")

    async def _respond(
        self, exchange: Exchange, receive: Receive, relay: BodyRelay | None
    ) -> Response:
        """Call the site, and tell it if the client disconnects while the call is queued."""
        site, has_left = self._site, False

        async def watch() -> None:
            nonlocal has_left
            if relay is not None:
                await relay.feed(self._portal, receive)
            await anyio.sleep(HALF_CLOSE_SECONDS)
            has_left = (await receive())["type"] == "http.disconnect"

        exchange.permit = Permit(site.limits.queue_seconds, lambda: has_left)
        response: Response
        try:
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(watch)
                response = await self._portal.acall(site.respond, exchange)
                tasks.cancel_scope.cancel()
        except ExceptionGroup as group:
            raise ungrouped(group) from None
        if relay is not None:
            relay.body.close()
        return response

    async def _body(self, receive: Receive, lease: Lease) -> bytes | None:
        """Return the whole body, or None if the client disconnects first.

        Raises RequestRejected if the body is too large, or there is no room for it.
        """
        parts, size = [], 0
        while True:
            message = await receive()
            if message["type"] == "http.disconnect":
                return None
            parts.append(message.get("body", b""))
            size += len(parts[-1])
            if size > self._site.limits.body_bytes:
                raise RequestRejected(413, "request body too large")
            if not lease.resize(size):
                raise no_room()
            if not message.get("more_body", False):
                return b"".join(parts)

    def _log(self, response: Response) -> None:
        """Log program failures only; the ASGI server has its own access log."""
        if response.error is not None and response.status == 500:
            log = self._site.log
            path, error = log.shown_request(self._scope["path"], response.error)
            log.line(f"error: {self._scope['method']} {path}: {error}")
            if response.location is not None:
                log.location(response.location)

    def _send_with_headers(self, response: Response) -> Send:
        """Return a `send` function that adds the site's headers to a mounted application's
        response.
        """

        async def send(message: Message) -> None:
            if message["type"] == "http.response.start":
                more = encode_headers(response.headers)
                message = {**message, "headers": [*message.get("headers", ()), *more]}
            await self._send(message)

        return send

    async def _stream(
        self, request: Request, response: Response, receive: Receive, lease: Lease
    ) -> None:
        """Stream events until the client disconnects or the program stops."""
        relay = StreamRelay()
        seen = request.headers.get(LAST_ID, b"").decode("latin-1")
        events = EventStream(self._site, relay, response, False, seen, lease)

        async def produce() -> None:
            try:
                await events.run(b"")
            except* Disconnected:
                pass  # the normal end of a stream
            finally:
                relay.end()

        async with anyio.create_task_group() as tasks:
            tasks.start_soon(_watch_disconnect, receive, tasks.cancel_scope)
            tasks.start_soon(self._portal.acall, produce)
            await self._send(start_of(response))
            while (data := await self._portal.acall(relay.take)) is not None:
                await self._send({"type": "http.response.body", "body": data, "more_body": True})
            await self._send({"type": "http.response.body", "body": b""})
            tasks.cancel_scope.cancel()


def _is_costly(head: Request) -> bool:
    """Return whether a body should wait for authentication. See `Uploads.deferred_limit`."""
    length = head.headers.get(b"content-length", b"")
    is_large = length.isdigit() and int(length[:18]) > DEFAULT_LIMITS.receive_bytes
    return is_large or b"expect" in head.headers or b"transfer-encoding" in head.headers


async def _watch_disconnect(receive: Receive, scope: anyio.CancelScope) -> None:
    while (await receive())["type"] != "http.disconnect":
        continue
    scope.cancel()
