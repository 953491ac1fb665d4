"""Conversion of requests and responses to and from ASGI 3.0 (HTTP and WebSocket 2.4). No I/O."""

import ipaddress
from collections.abc import Awaitable, Callable, MutableMapping
from typing import Any
from urllib.parse import quote

from ..core.errors import type_error
from ..core.http.messages.message import Headers, Request, Response
from ..core.http.messages.request_parser import join_header
from ..core.http.routes.response_builder import error_reply
from ..core.model.header_syntax import BadHeader, check_header

Scope = MutableMapping[str, Any]
Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]

_EMPTY = (204, 304)


def request_of(scope: Scope, body: bytes) -> Request:
    """Build a `Request` from an ASGI scope. A WebSocket scope becomes a GET with an upgrade header.

    Raises RequestRejected for conflicting headers.
    """
    headers: dict[bytes, bytes] = {}
    for name, value in scope["headers"]:
        name = name.lower()
        headers[name] = join_header(name, headers[name], value) if name in headers else value
    query = scope.get("query_string", b"").decode("latin-1")
    target = path_of(scope) + (f"?{query}" if query else "")
    if scope["type"] == "websocket":
        headers[b"upgrade"] = b"websocket"
    return Request(
        scope.get("method", "GET"),
        target,
        headers,
        body,
        http10=scope.get("http_version") == "1.0",
        sender=client_address(scope),
        is_local=is_local(scope),
        secure=scope.get("scheme") in ("https", "wss"),
        root=quote(scope.get("root_path", "").rstrip("/")),
    )


def path_of(scope: Scope) -> str:
    """Return the path below the application's mount point, percent-encoded as it was sent."""
    path, root = scope["path"], scope.get("root_path", "").rstrip("/")
    sent = scope.get("raw_path")
    raw = quote(path) if sent is None else sent.decode("latin-1")
    if not root or not f"{path}/".startswith(f"{root}/"):
        return raw
    # The raw and decoded paths have the same segments but not the same characters.
    return "/" + "/".join(raw.split("/")[root.count("/") + 1 :])


def client_address(scope: Scope) -> str:
    """Return the client's address, or an empty string if the server does not know it."""
    return str((scope.get("client") or ("",))[0])


def is_local(scope: Scope) -> bool:
    """Return whether the client is on this machine. An unknown address counts as remote."""
    try:
        return ipaddress.ip_address(client_address(scope)).is_loopback
    except ValueError:
        return False


def start_of(response: Response) -> Message:
    """Return the `http.response.start` message of a response, without a content length."""
    headers = response.headers
    if response.content_type and response.status not in _EMPTY:
        headers = (("Content-Type", response.content_type), *headers)
    return {
        "type": "http.response.start",
        "status": response.status,
        "headers": encode_headers(headers),
    }


def messages_of(response: Response, request: Request | None) -> tuple[Message, Message]:
    """Return the start and body messages of a response. The body is empty for HEAD, 204 and 304."""
    try:
        start = start_of(response)
    except BadHeader as error:  # a header that `response_builder` did not validate
        response = error_reply(type_error(str(error)))
        start = start_of(response)
    body = response.body
    if response.status in _EMPTY:
        body = b""
    else:
        start["headers"].append((b"content-length", b"%d" % len(body)))
    if request is not None and request.method == "HEAD":
        body = b""
    return start, {"type": "http.response.body", "body": body}


def encode_headers(headers: Headers) -> list[tuple[bytes, bytes]]:
    """Encode headers for ASGI. Raises BadHeader for one that could break the framing."""
    for name, value in headers:
        check_header(name, value)
    return [(n.lower().encode(), v.strip(" ").encode("utf-8", "replace")) for n, v in headers]
