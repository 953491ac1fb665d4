"""Requests and responses as data, and a response as the bytes of HTTP/1.1 (RFC 9112)."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from email.utils import formatdate
from functools import lru_cache
from http import HTTPStatus
from typing import TYPE_CHECKING

from .request_head_cache import FastPath

if TYPE_CHECKING:
    from ..txn.trace_context import TraceContext, TraceSpan
    from .asgi_adapter import Application

JSON_TYPE = "application/json"
TEXT_TYPE = "text/plain; charset=utf-8"
HTML_TYPE = "text/html; charset=utf-8"

METHODS = "GET, POST, PUT, PATCH, DELETE, OPTIONS"
"""Those of handlers."""

Headers = tuple[tuple[str, str], ...]


class Request:
    """One received request. `target` is the URL as sent; header names are in lower case. `route` is
    kept for whoever goes on with it. `secure`: it is known to have come by HTTPS. `trace` is the
    one that it belongs to, `span` its part of it, where that is recorded. `entity` is the one that
    its handler asked or moved a lifecycle for. `fast_path` is shared by the requests of a
    connection that have the same head.
    """

    secure = False

    __slots__ = (
        "body",
        "entity",
        "fast_path",
        "headers",
        "http10",
        "keep_alive",
        "method",
        "path",
        "query",
        "route",
        "span",
        "target",
        "trace",
    )

    def __init__(
        self,
        method: str,
        target: str,
        headers: dict[bytes, bytes] | None = None,
        body: bytes = b"",
        keep_alive: bool = True,
        http10: bool = False,
    ) -> None:
        self.method = method
        self.target = target
        self.path, _, self.query = target.partition("?")
        self.headers = headers if headers is not None else {}
        self.body = body
        self.keep_alive = keep_alive
        self.http10 = http10
        self.route: object = None
        self.trace: TraceContext | None = None
        self.span: TraceSpan | None = None
        self.entity: str | None = None
        self.fast_path = FastPath()

    def again(self, body: bytes) -> Request:
        """A request with the same head and another body."""
        new = Request.__new__(Request)
        new.method = self.method
        new.target = self.target
        new.path = self.path
        new.query = self.query
        new.headers = self.headers
        new.body = body
        new.keep_alive = self.keep_alive
        new.http10 = self.http10
        new.route = new.trace = new.span = new.entity = None
        new.fast_path = self.fast_path
        return new


@dataclass(slots=True)
class Response:
    """An answer. `stream` names the events of a stream that follows instead of a body;
    `application` gives the whole answer, to which `headers` are added. A stream ends when `lasts`
    says that its reader may no longer have it.

    `error` and `place` are what the log says about a failure; `close` ends the connection.
    """

    status: int = 200
    body: bytes = b""
    content_type: str = JSON_TYPE
    headers: Headers = ()
    stream: tuple[str, ...] | None = None
    lasts: Callable[[], bool] | None = None
    application: Application | None = None
    error: str | None = None
    place: str | None = None
    close: bool = False


class RequestRejected(Exception):
    """A request that the server does not answer in earnest.

    `silent`: it is no mistake of anybody's, and not worth a line in the log. `closes`: what follows
    it on the connection cannot be trusted.
    """

    def __init__(
        self,
        status: int,
        reason: str,
        silent: bool = False,
        closes: bool = True,
        headers: Headers = (),
    ) -> None:
        super().__init__(reason)
        self.headers = headers
        self.status = status
        self.reason = reason
        self.silent = silent
        self.closes = closes


class BadHeader(ValueError):
    """A header that would break the framing of a response."""


_TOKEN = re.compile(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+")
_UNSAFE = re.compile(r"[\x00-\x08\x0a-\x1f\x7f]")
_FRAMING = frozenset(
    {"connection", "content-length", "date", "keep-alive", "te", "trailer", "transfer-encoding"}
    | {"upgrade"}
)


def check_header(name: str, value: str) -> None:
    """Raises BadHeader for what could end the header, or contradict the server's own framing."""
    if _TOKEN.fullmatch(name) is None:
        raise BadHeader(f"invalid response header name {name!r}")
    if name.lower() in _FRAMING:
        raise BadHeader(f"response header '{name}' is set by the server")
    if _UNSAFE.search(value) is not None:
        raise BadHeader(f"invalid value of response header '{name}': control characters")


@lru_cache(maxsize=512)
def _header_line(name: str, value: str) -> bytes:
    check_header(name, value)
    return f"{name}: {value.strip(' ')}\r\n".encode("utf-8", "replace")


def _reason(status: int) -> str:
    try:
        return HTTPStatus(status).phrase
    except ValueError:
        return "Unknown"


@lru_cache(maxsize=256)
def _status_head(status: int, content_type: str) -> bytes:
    """The status line and the content type."""
    if _UNSAFE.search(content_type) is not None:
        raise BadHeader("invalid content type: control characters")
    line = f"HTTP/1.1 {status} {_reason(status)}\r\n"
    if status not in (204, 304) and content_type:
        line += f"Content-Type: {content_type.strip()}\r\n"
    return line.encode("utf-8", "replace")


class DateHeader:
    """The `Date` header, formatted once a second."""

    __slots__ = ("_clock", "_line", "_second")

    def __init__(self, clock: Callable[[], float] = time.time) -> None:
        self._clock = clock
        self._second = -1
        self._line = b""

    def __call__(self) -> bytes:
        now = int(self._clock())
        if now != self._second:
            self._second = now
            self._line = f"Date: {formatdate(now, usegmt=True)}\r\n".encode()
        return self._line


date_line = DateHeader()

_CLOSE = b"Connection: close\r\n"
_KEEP_ALIVE_10 = b"Connection: keep-alive\r\n"


def encode(response: Response, request: Request | None, keep_alive: bool) -> bytes:
    """The bytes of a response with a body. Raises BadHeader for headers that are not safe.

    `request` is None when it could not be read. HEAD and 204 carry no body.
    """
    status = response.status
    body = response.body
    extra = _CLOSE if not keep_alive else b""
    if request is not None and request.http10 and keep_alive:
        extra = _KEEP_ALIVE_10
    if response.headers:
        extra = b"".join([_header_line(*header) for header in response.headers]) + extra
    opening = _status_head(status, response.content_type)
    if status in (204, 304):
        return b"%b%b%b\r\n" % (opening, date_line(), extra)
    length = len(body)
    if request is not None and request.method == "HEAD":
        body = b""
    return b"%bContent-Length: %d\r\n%b%b\r\n%b" % (opening, length, date_line(), extra, body)


def encode_stream_head(response: Response, request: Request) -> bytes:
    """The head of a body of unknown length: chunked, or until the connection closes (HTTP/1.0)."""
    framing = _CLOSE if request.http10 else b"Transfer-Encoding: chunked\r\n"
    extra = b"".join([_header_line(*header) for header in response.headers])
    opening = _status_head(response.status, response.content_type)
    return b"%b%b%b%b\r\n" % (opening, date_line(), extra, framing)


def encode_hosted_head(
    status: int,
    headers: Iterable[tuple[bytes, bytes]],
    more: Headers,
    request: Request,
    keep_alive: bool,
    chunked: bool,
) -> bytes:
    """The head of an answer that an application gives. Framing is the server's, but for the length,
    which the application knows."""
    lines = [f"HTTP/1.1 {status} {_reason(status)}\r\n".encode(), date_line()]
    for name, value in headers:
        if name == b"content-length":
            lines.append(b"Content-Length: %d\r\n" % int(value))
        elif name.decode("latin-1") not in _FRAMING:
            lines.append(_header_line(name.decode("latin-1"), value.decode("latin-1")))
    lines += [_header_line(*header) for header in more]
    if chunked:
        lines.append(b"Transfer-Encoding: chunked\r\n")
    if not keep_alive:
        lines.append(_CLOSE)
    elif request.http10:
        lines.append(_KEEP_ALIVE_10)
    return b"".join(lines) + b"\r\n"
