"""Client sockets under trio: TCP with readable errors, and WebSockets (wsproto)."""

import os
from collections import deque
from collections.abc import AsyncGenerator
from typing import TypeGuard
from urllib.parse import SplitResult, urlsplit
lazy import ssl

lazy import trio
lazy from wsproto import ConnectionType, WSConnection
lazy from wsproto.connection import ConnectionState
lazy from wsproto.events import AcceptConnection, CloseConnection, Event, Ping, Request, TextMessage
lazy from wsproto.utilities import LocalProtocolError, RemoteProtocolError

from ...base.tls_clients import client_context
from ...base.url_credentials import redacted
lazy from ...base.name_lookups import use_lookup_threads

CONNECT_SECONDS = 10.0  # a handler must not hang on a peer that never responds
MAX_LINE = 1024 * 1024  # per event or message, so that a peer cannot exhaust memory


class ConnectionFailed(Exception):
    """A connection attempt failed. The message is that of the operating system."""


def reason(error: BaseException) -> str:
    """Describe the innermost cause of `error`; trio wraps the errors of all addresses it tried."""
    while True:
        inner = error.exceptions if isinstance(error, BaseExceptionGroup) else ()
        cause = inner[0] if inner else error.__cause__
        if cause is None:
            break
        error = cause
    if isinstance(error, ssl.SSLError):  # its errno is not an operating system code
        return str(error.args[-1])
    if isinstance(error, OSError) and error.errno is not None:
        if error.errno > 0:
            return f"{os.strerror(error.errno)} (os error {error.errno})"
        return error.strerror or str(error)  # a name resolution error
    return str(error)


async def open_tcp(host: str, port: int, tls: bool = False) -> trio.abc.Stream:
    """Return a connected stream. Raises ConnectionFailed, including on timeout."""
    use_lookup_threads()
    try:
        with trio.fail_after(CONNECT_SECONDS):
            if not tls:
                return await trio.open_tcp_stream(host, port)
            stream = await trio.open_ssl_over_tcp_stream(
                host, port, ssl_context=client_context(), https_compatible=True
            )
            try:
                await stream.do_handshake()
            except BaseException:
                await trio.aclose_forcefully(stream)
                raise
            return stream
    except trio.TooSlowError as error:
        raise ConnectionFailed("timed out") from error
    except (OSError, UnicodeError, trio.BrokenResourceError) as error:
        raise ConnectionFailed(reason(error)) from error


class WebSocket:
    """The client side of a WebSocket, for text messages."""

    def __init__(self, stream: trio.abc.Stream, connection: WSConnection) -> None:
        self.stream = stream
        self._connection = connection
        self._waiting: deque[Event] = deque()
        self._sending = trio.StrictFIFOLock()  # one writer at a time, in frame order

    @classmethod
    async def connect(cls, url: str) -> WebSocket:
        """Connect to a `ws://` or `wss://` URL. Raises ConnectionFailed."""
        target = _target(url)
        tls = target.scheme == "wss"
        host = target.hostname or ""
        stream = await open_tcp(host, target.port or (443 if tls else 80), tls)
        socket = cls(stream, WSConnection(ConnectionType.CLIENT))
        path = (target.path or "/") + (f"?{target.query}" if target.query else "")
        request = Request(host=target.netloc.rpartition("@")[2], target=path)
        try:
            if await socket._try_to_send(request) and isinstance(
                await socket._next_event(), AcceptConnection
            ):
                return socket
            raise ConnectionFailed("the server refused the WebSocket")
        except BaseException:  # also a timeout, or each attempt to reconnect would leak a socket
            await trio.aclose_forcefully(stream)
            raise

    async def send(self, message: str) -> bool:
        """Send a text message. Return False if the connection is closed."""
        return await self._try_to_send(TextMessage(data=message))

    async def messages(self) -> AsyncGenerator[str]:
        """Yield text messages until the peer closes or exceeds `MAX_LINE`, and respond to pings."""
        parts: list[str] = []
        length = 0
        while (event := await self._next_event()) is not None:
            if isinstance(event, TextMessage):
                parts.append(event.data)
                length += len(event.data)
                if length > MAX_LINE:
                    return
                if event.message_finished:
                    yield "".join(parts)
                    parts.clear()
                    length = 0
            elif isinstance(event, Ping) or self._is_clean_close(event):
                await self._try_to_send(event.response())
            if isinstance(event, CloseConnection):  # wsproto repeats it for every further read
                return

    def _is_clean_close(self, event: Event) -> TypeGuard[CloseConnection]:
        request = self._connection.state is ConnectionState.REMOTE_CLOSING
        return isinstance(event, CloseConnection) and request

    async def _try_to_send(self, event: Event) -> bool:
        try:
            await self._send_event(event)
        except trio.BrokenResourceError, trio.ClosedResourceError, LocalProtocolError:
            return False
        return True

    async def _send_event(self, event: Event) -> None:
        data = self._connection.send(event)
        async with self._sending:
            await self.stream.send_all(data)

    async def _next_event(self) -> Event | None:
        """Return the next event, or None when the connection has ended."""
        while not self._waiting:
            try:
                data = await self.stream.receive_some()
                self._connection.receive_data(bytes(data) or None)
                self._waiting.extend(self._connection.events())
            except trio.BrokenResourceError, trio.ClosedResourceError, RemoteProtocolError:
                return None
            if not data:
                break
        return self._waiting.popleft() if self._waiting else None


def _target(url: str) -> SplitResult:
    try:
        target = urlsplit(url)
        target.port  # noqa: B018 - raises for a port that is no number
    except ValueError as error:
        raise ConnectionFailed(str(error)) from error
    if target.scheme not in ("ws", "wss") or not target.hostname:
        raise ConnectionFailed(f"not a WebSocket address: {redacted(url)}")
    return target
