"""Request and response types, and the HTTP/1.1 encoding of responses (RFC 9112)."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass
from email.utils import formatdate
from functools import lru_cache
from http import HTTPStatus
from typing import Any, NamedTuple, Protocol

from msgspec import Struct

from ...model.header_syntax import CONTROL_CHARACTER, FRAMING, BadHeader, check_header
lazy from ...txn.sessions import Session, SessionToken
lazy from ...validation.forms import Form
lazy from .asgi_types import Application
lazy from .event_access import EventFilter, EventScreen

JSON_TYPE = "application/json"
TEXT_TYPE = "text/plain; charset=utf-8"
HTML_TYPE = "text/html; charset=utf-8"

PRIVATE = "private, no-cache"
"""The `Cache-Control` of a response that only its client may store, and must revalidate."""

METHODS = "GET, POST, PUT, PATCH, DELETE, OPTIONS"
"""The methods that handlers accept."""
READING = frozenset({"GET", "HEAD"})
ALLOW_WRITING = (("Allow", "POST, PUT, PATCH, DELETE, OPTIONS"),)
"""The header of the 405 for a GET that would write."""
LAST_ID = b"last-event-id"
"""The header with the last event that a reconnecting client saw (HTML Standard, 9.2.4)."""

Headers = tuple[tuple[str, str], ...]


class StreamPermission(Protocol):
    """A listener's permission to receive a stream, which it can lose while it listens."""

    async def begin(self) -> None:
        """Prepare the later checks. Called before the first event."""

    async def holds(self, at_once: bool = False) -> bool:
        """Return whether the listener had access a moment ago, or with `at_once` has it now."""


class TokenIdentity(NamedTuple):
    """What a valid bearer token proves, until `expires` in Unix seconds.

    `id` and `generation` serve its revocation, like those of a `Session`. It `is_own` if the
    program has issued it.
    """

    user: str
    roles: tuple[str, ...]
    expires: float
    claims: dict[str, Any] | None = None
    id: int = 0
    generation: int = 0
    is_operator: bool = False
    is_read_only_operator: bool = False
    is_own: bool = False

    @property
    def session(self) -> Session:
        return Session(self.user, self.roles, self.id, 0, self.generation)


class Caller(NamedTuple):
    """What authentication has verified about a request.

    `proof` names the headers that carried the key or token; `token` is the session cookie, if that
    identified the user.
    """

    user: str | None = None
    roles: tuple[str, ...] = ()
    proof: frozenset[bytes] = frozenset()
    token: SessionToken | None = None
    rejection: str = ""
    """Why a valid session cannot be used for this request."""
    claims: Any = None
    problem: str = ""
    """Why the credentials identify nobody, for the log."""
    has_effects: bool = False
    """Whether an `[authenticate, effects]` handler has run, which must not happen twice."""
    signers: frozenset[str] = frozenset()
    """The webhook senders whose signatures have been verified."""

    def is_signed_by(self, senders: Iterable[str]) -> bool:
        return not self.signers.isdisjoint(senders)


class Request(Struct, frozen=True, eq=False):
    """A request as it has arrived. What the node learns about it is in an `Exchange`.

    * `target`: the URL as sent. The names in `headers` are lowercase.
    * `sender`: the address of the connection's peer. `is_local`: whether that is this machine.
    * `secure`: whether it is known to have arrived over HTTPS.
    * `root`: the path under which an ASGI server has mounted the program.
    * `upload`: a form that was parsed as it arrived, in place of `body`.
    """

    method: str
    target: str
    headers: Mapping[bytes, bytes] = frozendict()
    body: bytes = b""
    keep_alive: bool = True
    http10: bool = False
    sender: str = ""
    is_local: bool = False
    secure: bool = False
    root: str = ""
    upload: Form | None = None

    @property
    def path(self) -> str:
        return self.target.partition("?")[0]

    @property
    def query(self) -> str:
        return self.target.partition("?")[2]


@dataclass(slots=True)
class Response:
    """A response.

    * `stream`: the channels of an event stream that is sent instead of a body.
    * `progress`: with `stream`, the cell and name of a progress stream that is sent instead.
    * `is_authorized`: ends the stream by returning False once the client is no longer authorized.
      It takes the number of the next event, if there is one.
    * `access`: with `stream`, whether its handler would still open it.
    * `admits`: with `stream`, whether the client may listen on one of an event's channels.
    * `screen`: with `stream`, what the row policies let the client receive for an event.
    * `application`: an ASGI application that produces the response, plus `headers`.
    * `error` and `location`: the message and location of a failure, for the log.
    * `close`: whether to close the connection afterwards.
    * `shaped`: returns the response to send instead, once the program's error handler has run.
    * `is_binary`: whether its body is a handler's Bytes, of which a client may request a part.
    * `caching`: its `Cache-Control`, unless its handler or its cell states one.
    * `renewal`: the header with a new session cookie, which is sent only if it is private.
    """

    status: int = 200
    body: bytes = b""
    content_type: str = JSON_TYPE
    headers: Headers = ()
    stream: tuple[str, ...] | None = None
    is_authorized: Callable[[int | None], Awaitable[bool]] | None = None
    application: Application | None = None
    error: str | None = None
    location: str | None = None
    close: bool = False
    progress: tuple[str, str] | None = None
    admits: EventFilter | None = None
    screen: EventScreen | None = None
    shaped: Callable[[], Awaitable[Response]] | None = None
    access: StreamPermission | None = None
    is_binary: bool = False
    caching: str = ""
    renewal: Headers = ()


class RequestRejected(Exception):
    """The server rejects a request with `status` instead of processing it.

    `silent` means that it is expected and need not be logged. `closes` means that further data on
    the connection cannot be trusted. `detail` tells the log why a caller was denied.
    """

    def __init__(
        self,
        status: int,
        reason: str,
        silent: bool = False,
        closes: bool = True,
        headers: Headers = (),
        detail: str = "",
    ) -> None:
        super().__init__(reason)
        self.detail = detail
        self.headers = headers
        self.status = status
        self.reason = reason
        self.silent = silent
        self.closes = closes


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
    """Return the encoded status line and Content-Type header."""
    if CONTROL_CHARACTER.search(content_type) is not None:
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
    """Encode a non-streaming response. Raises BadHeader for unsafe headers.

    `request` is None if it could not be parsed. HEAD, 204 and 304 responses have no body.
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
    """Encode the head of a stream, which is chunked or, in HTTP/1.0, ends with the connection."""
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
    """Encode the head of an ASGI response. The server sets all framing but Content-Length."""
    lines = [f"HTTP/1.1 {status} {_reason(status)}\r\n".encode(), date_line()]
    for name, value in headers:
        if name == b"content-length":
            lines.append(b"Content-Length: %d\r\n" % int(value))
        elif name.decode("latin-1") not in FRAMING:
            lines.append(_header_line(name.decode("latin-1"), value.decode("latin-1")))
    lines += [_header_line(*header) for header in more]
    if chunked:
        lines.append(b"Transfer-Encoding: chunked\r\n")
    if not keep_alive:
        lines.append(_CLOSE)
    elif request.http10:
        lines.append(_KEEP_ALIVE_10)
    return b"".join(lines) + b"\r\n"
