"""Runs an ASGI application for a single request of our own server.

Handler calls never use this. It is the minimal server interface for responses that are better left
to libraries, such as files with range and conditional requests. See the ASGI HTTP specification,
version 2.4.
"""

from collections.abc import Awaitable, Callable
from typing import Any
from urllib.parse import unquote

import trio

from ..messages.asgi_types import Application, Message
from ..messages.message import Headers, Request, encode_hosted_head


def scope_of(request: Request) -> dict[str, Any]:
    """Return the ASGI scope for a request."""
    path = request.path
    return {
        "type": "http",
        "asgi": {"version": "3.0", "spec_version": "2.4"},
        "http_version": "1.0" if request.http10 else "1.1",
        "method": request.method,
        "scheme": "http",
        "path": unquote(path, errors="replace"),
        "raw_path": path.encode("latin-1"),
        "root_path": "",
        "query_string": request.query.encode("latin-1"),
        "headers": list(request.headers.items()),
        "client": None,
        "server": None,
    }


class HostedResponse:
    """One response of an ASGI application.

    `write` sends bytes to the client, and an exception from it aborts the application. `more` holds
    headers that the server adds.
    """

    def __init__(
        self,
        request: Request,
        write: Callable[[bytes], Awaitable[None]],
        keep_alive: bool,
        more: Headers = (),
    ) -> None:
        self._request = request
        self._write = write
        self._more = more
        self._request_delivered = False
        self._head: bytes | None = None
        self._chunked = False
        self.keep_alive = keep_alive
        """Whether another request may follow on the connection."""
        self.status = 500
        self.complete = False

    async def run(self, application: Application) -> None:
        """Run the application to completion."""
        await application(scope_of(self._request), self._receive, self.send)

    async def _receive(self) -> Message:
        if self._request_delivered:
            await trio.sleep_forever()  # a disconnect is detected on the next write
        self._request_delivered = True
        return {"type": "http.request", "body": self._request.body, "more_body": False}

    async def send(self, message: Message) -> None:
        if message["type"] == "http.response.start":
            self._start(message)
            return
        body, last = message.get("body", b""), not message.get("more_body", False)
        if self._request.method == "HEAD" or self.status in (204, 304):
            body = b""
        elif self._chunked:
            body = b"%x\r\n%b\r\n" % (len(body), body) if body else b""
            if last:
                body += b"0\r\n\r\n"
        head, self._head = self._head or b"", None
        self.complete = self.complete or last
        if head or body:
            await self._write(head + body)

    def _start(self, message: Message) -> None:
        self.status = message["status"]
        headers = [(name.lower(), value) for name, value in message.get("headers", ())]
        measured = any(name == b"content-length" for name, _ in headers)
        empty = self._request.method == "HEAD" or self.status in (204, 304)
        self._chunked = not (measured or empty or self._request.http10)
        if not (measured or empty or self._chunked):
            self.keep_alive = False  # closing the connection marks the end of the body
        self._head = encode_hosted_head(
            self.status, headers, self._more, self._request, self.keep_alive, self._chunked
        )
