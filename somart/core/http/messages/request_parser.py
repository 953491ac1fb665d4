"""The HTTP request parser. httptools handles the syntax; this module adds limits and strictness.

It has no I/O and no clock: the caller feeds bytes and takes complete requests. Anything that two
chained servers could interpret differently (RFC 9112 §11.2) is rejected and ends the connection.
"""

from collections import deque
from collections.abc import Callable
from io import BytesIO

import httptools
from msgspec.structs import replace

from .incoming_body import IncomingBody, too_large
from .limits import ServeLimits
from .message import Request, RequestRejected

_ONCE = frozenset({b"host", b"content-length", b"transfer-encoding", b"expect", b"content-type"})

_SPECIAL = frozenset({b"transfer-encoding", b"expect", b"upgrade", b"connection"})
_OFFER = frozenset({b"upgrade", b"connection", b"http2-settings"})
"""The headers with which a client offers a protocol upgrade."""
_BUS = b"\x94\xa4SOMA"
"""The bytes that follow the length prefix in the first frame of a bus connection."""
_BUS_AT = 4
_KNOWN_HEAD_BYTES = 1024
_KNOWN_HEADS = 4
_CHUNK_ALLOWANCE = 1024
"""A deferred body may have one more chunk for so many of its bytes."""
_WITH_BODY = frozenset({b"POST", b"PUT", b"PATCH", b"DELETE"})

DeferredLimit = Callable[[Callable[[], Request], bool], int | None]
"""See `Uploads.deferred_limit`."""


class RequestParser:
    """Parses the requests of one connection.

    After `feed`, `requests` holds the complete requests in order. If the data after them is
    invalid, `rejection` is set and further input is ignored. A request whose body `defer` claims
    is there as soon as its head is complete, and its body goes to its entry in `incoming`.
    """

    __slots__ = (
        "_body",
        "_body_bytes",
        "_body_parts",
        "_defer",
        "_header_count",
        "_headers",
        "_http10",
        "_in_head",
        "_incoming",
        "_is_local",
        "_known",
        "_limits",
        "_misses",
        "_parser",
        "_sender",
        "_size",
        "_target",
        "_wire",
        "expects_continue",
        "incoming",
        "receiving",
        "rejection",
        "requests",
        "upgrade",
    )

    def __init__(
        self,
        limits: ServeLimits,
        defer: DeferredLimit | None = None,
        sender: str = "",
        is_local: bool = False,
    ) -> None:
        self._sender = sender
        self._is_local = is_local
        self._defer = defer
        self._limits = limits
        self._parser = httptools.HttpRequestParser(self)
        self.requests: deque[Request] = deque()
        self.incoming: dict[Request, IncomingBody] = {}
        self.rejection: RequestRejected | None = None
        self.receiving = False
        self.expects_continue = False
        self.upgrade = False
        self._misses = 0
        self._known: dict[bytes, tuple[Request, int]] = {}
        self._clear()

    def _clear(self) -> None:
        self._target = b""
        self._headers: dict[bytes, bytes] = {}
        self._header_count = 0
        self._body: bytes | BytesIO = b""
        self._incoming: IncomingBody | None = None
        self._body_bytes = self._body_parts = 0
        self._size = 0
        self._wire = 0
        self._in_head = True
        self._http10 = False

    def feed(self, data: bytes) -> None:
        """Parse the next bytes from the client, of any length."""
        if self.rejection is not None or self.upgrade:
            return
        fresh = not self.receiving
        if fresh and self._known and self._is_known(data):
            return
        try:
            self._parser.feed_data(data)
        except httptools.HttpParserUpgrade as upgrade:
            self._ignore_upgrade(data[upgrade.args[0] :])
        except httptools.HttpParserCallbackError as error:
            self.rejection = _callback_rejection(error)
        except httptools.HttpParserError as error:
            self.rejection = _rejection_of(error, data)
        else:
            if self.receiving:
                self._bound_unfinished(len(data))
            elif fresh and len(self.requests) == 1:
                # Heads with a request id never repeat, so after many misses cache only a sample.
                self._misses += 1
                if self._misses <= _KNOWN_HEADS or self._misses % _KNOWN_HEADS == 0:
                    self._remember(data, self.requests[0])

    @property
    def buffered(self) -> int:
        """The bytes that it holds of an unfinished body."""
        return self._body_bytes if self._incoming is None else 0

    def abandon(self, rejection: RequestRejected) -> None:
        """Reject the unfinished request, and free its body now: the parser is part of a cycle."""
        self.rejection = rejection
        self._body, self._body_bytes = b"", 0

    def unfinished(self) -> Request:
        """Return the headers that have arrived of a request that is being rejected."""
        return Request("GET", "/", self._headers, sender=self._sender)

    def request_line(self) -> tuple[str, str]:
        """Return the method and target of a request that is being rejected, or `-` for both."""
        if self._in_head and not self._headers:
            return "-", "-"
        return self._parser.get_method().decode("ascii"), self._target.decode("latin-1")

    def _ignore_upgrade(self, rest: bytes) -> None:
        """Continue in HTTP/1.1 with a request that offers an upgrade (RFC 9110 §7.8).

        Java's HTTP client and `curl --http2` offer HTTP/2 with every request. httptools stops after
        the head of such a request and would lose its body, so the head is parsed again without the
        offer.
        """
        request = self.requests[-1]
        length = request.headers.get(b"content-length", b"0").strip(b" \t")
        chunked = b"transfer-encoding" in request.headers
        if request.method == "CONNECT" or not (chunked or length.strip(b"0")):
            self.upgrade = True  # handled as an ordinary request, then the connection closes
            return
        self.incoming.pop(self.requests.pop(), None)
        closes = b"close" in request.headers.get(b"connection", b"").lower()
        retained = {n: v for n, v in request.headers.items() if n not in _OFFER}
        lines = [b"%b: %b\r\n" % header for header in retained.items()]
        version = b"1.0" if request.http10 else b"1.1"
        opening = b"%b %b HTTP/%b\r\n" % (
            request.method.encode("ascii"),
            request.target.encode("ascii"),
            version,
        )
        lines += [b"connection: close\r\n"] if closes else []
        self._parser = httptools.HttpRequestParser(self)
        self.feed(opening + b"".join(lines) + b"\r\n" + rest)

    @property
    def between(self) -> bool:
        """Whether the input ends on a request boundary and another request may follow."""
        return not (self.receiving or self.upgrade or self.rejection is not None)

    # Clients repeat the same heads. A head that was accepted at the start of one message means the
    # same at the start of another, so it need not be parsed again.

    def _is_known(self, data: bytes) -> bool:
        """Queue `data` and return True if it is one complete request with a cached head."""
        end = data.find(b"\r\n\r\n") + 4
        known = self._known.get(data[:end])
        if known is None or len(data) != end + known[1]:
            return False
        self.requests.append(replace(known[0], body=data[end:]))
        self._misses = 0
        return True

    def _remember(self, data: bytes, request: Request) -> None:
        """Cache the head of a simple request that arrived alone and complete."""
        head = data[: len(data) - len(request.body)]
        headers = request.headers
        if (
            request.keep_alive
            and request not in self.incoming
            and not request.http10
            and not headers.keys() & _SPECIAL
            and len(head) <= _KNOWN_HEAD_BYTES
            and head.endswith(b"\r\n\r\n")
            and head.find(b"\r\n\r\n") == len(head) - 4
            and headers.get(b"content-length", b"0").isdigit()
            and int(headers.get(b"content-length", b"0")) == len(request.body)
        ):
            if len(self._known) >= _KNOWN_HEADS:
                del self._known[next(iter(self._known))]
            self._known[head] = replace(request, body=b""), len(request.body)

    def _bound_unfinished(self, received: int) -> None:
        """Enforce the limits on the bytes received for an incomplete message."""
        self._wire += received
        limits = self._limits
        if self._in_head:
            if self._wire > limits.head_bytes + limits.receive_bytes:
                self.rejection = RequestRejected(431, "request header too large")
            elif not self._headers and self._wire > limits.target_bytes + limits.receive_bytes:
                self.rejection = RequestRejected(414, "URL too long")
        elif self._wire > limits.framing_factor * (self._body_bytes + limits.receive_bytes):
            self.rejection = RequestRejected(400, "chunked encoding overhead is too large")

    # --- httptools callbacks ----------------------------------------------------------------------

    def on_message_begin(self) -> None:
        self.receiving = True

    def on_url(self, part: bytes) -> None:
        self._target += part
        if len(self._target) > self._limits.target_bytes:
            raise RequestRejected(414, "URL too long")

    def on_header(self, name: bytes, value: bytes) -> None:
        self._header_count += 1
        self._size += len(name) + len(value) + 4
        limits = self._limits
        if self._size > limits.head_bytes or self._header_count > limits.header_count:
            raise RequestRejected(431, "request header too large")
        if not self._in_head:  # trailers are ignored
            return
        name = name.lower()
        known = self._headers
        if name not in known:
            known[name] = value
        else:
            known[name] = join_header(name, known[name], value)

    def on_headers_complete(self) -> None:
        self._in_head = False
        headers = self._headers
        version = self._parser.get_http_version()
        if version not in ("1.1", "1.0"):
            raise RequestRejected(505, "only HTTP/1.1 and HTTP/1.0 are supported")
        self._http10 = version == "1.0"
        if b"host" not in headers and not self._http10:
            raise RequestRejected(400, "missing header 'host'")
        length = 0
        if is_chunked := b"transfer-encoding" in headers:
            self._check_encoding(headers[b"transfer-encoding"])
        elif b"content-length" in headers:
            length = _length_of(headers[b"content-length"])
        if b"expect" in headers:
            self._check_expectation(headers[b"expect"])
        most = None
        if self._defer is not None and self._parser.get_method() in _WITH_BODY:
            is_costly = is_chunked or self.expects_continue or length > self._limits.receive_bytes
            most = self._defer(self._head, is_costly)
        if length > (most or self._limits.body_bytes):
            raise too_large(most) if most else RequestRejected(413, "request body too large")
        if most is not None:
            self.requests.append(request := self._head())
            self._incoming = self.incoming[request] = IncomingBody(most)

    def _head(self, body: bytes = b"") -> Request:
        parser = self._parser
        method, target = parser.get_method().decode("ascii"), self._target.decode("ascii")
        keep_alive, http10 = parser.should_keep_alive(), self._http10
        return Request(
            method, target, self._headers, body, keep_alive, http10, self._sender, self._is_local
        )

    def _check_encoding(self, encoding: bytes) -> None:
        if self._http10:
            raise RequestRejected(400, "transfer-encoding in HTTP/1.0")
        if encoding.strip(b" \t").lower() != b"chunked":
            raise RequestRejected(501, "unknown transfer-encoding")

    def _check_expectation(self, value: bytes) -> None:
        if value.strip().lower() != b"100-continue":
            raise RequestRejected(417, "unknown expectation")
        self.expects_continue = not self._http10

    def on_body(self, part: bytes) -> None:
        self.expects_continue = False  # the client did not wait
        self._body_bytes += len(part)
        self._body_parts += 1
        most_parts = self._limits.body_chunks
        if self._incoming is not None:
            self._incoming.add(part)
            most_parts += self._body_bytes // _CHUNK_ALLOWANCE
        elif self._body_bytes > self._limits.body_bytes:
            raise RequestRejected(413, "request body too large")
        elif self._body_parts == 1:
            self._body = part
        else:
            if isinstance(first := self._body, bytes):  # a list and its join would be two copies
                self._body = BytesIO()
                self._body.write(first)
            assert isinstance(self._body, BytesIO)
            self._body.write(part)
        if self._body_parts > most_parts:
            raise RequestRejected(400, "chunked encoding overhead is too large")

    def on_message_complete(self) -> None:
        if self._incoming is not None:
            self._incoming.is_complete = True
        else:
            body = self._body
            self.requests.append(self._head(body if isinstance(body, bytes) else body.getvalue()))
        self.receiving = self.expects_continue = False
        self._clear()


def _length_of(header: bytes) -> int:
    digits = header.strip(b" \t")
    if not digits.isdigit():
        raise RequestRejected(400, "invalid content-length")
    if len(digits) > 15:
        raise RequestRejected(413, "request body too large")
    return int(digits)


def join_header(name: bytes, first: bytes, second: bytes) -> bytes:
    """Combine the values of a repeated header. Raises RequestRejected if it must be unique."""
    if name in _ONCE:
        raise RequestRejected(400, f"repeated header '{name.decode('latin-1')}'")
    return first + (b"; " if name == b"cookie" else b", ") + second


def _rejection_of(error: httptools.HttpParserError, data: bytes) -> RequestRejected:
    """Return the rejection for a parse error.

    A bus frame is rejected silently: nodes and commands given the HTTP address try it before the
    bus port.
    """
    if data.startswith(_BUS, _BUS_AT):
        return RequestRejected(
            400, "this is the HTTP port: the bus listens on this port + 2", silent=True
        )
    return RequestRejected(400, f"malformed request: {error}")


def _callback_rejection(error: httptools.HttpParserCallbackError) -> RequestRejected:
    """Return the RequestRejected that a callback raised. Re-raise `error` for any other cause."""
    cause = error.__context__
    if isinstance(cause, RequestRejected):
        return cause
    raise error
