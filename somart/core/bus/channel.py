"""An authenticated trio connection with a bounded send queue and batched delivery."""

import errno
import os
import secrets
import ssl
from collections import deque
from collections.abc import Awaitable, Callable, Sequence

import trio

from ..base.name_lookups import lookups_as
from ..base.system import IS_UNIX
from ..base.worker_threads import Work
from ..protocols.wire.cluster_config import ClusterConfig
from ..protocols.wire.cluster_options import split_address
from ..protocols.wire.frames import FrameError, FrameReader, FrameWriter, Received, frame
from ..protocols.wire.handshake import (
    HANDSHAKE_BYTES,
    NONCE_BYTES,
    Handshake,
    HandshakeError,
    Hello,
    Judge,
)
from ..protocols.wire.large_message_queue import WHOLE_BYTES, LargeMessageQueue
from ..protocols.wire.messages import Message
from ..protocols.wire.transport_security import BusSecurity

RECEIVE_BYTES = 64 * 1024
BATCH_BYTES = 256 * 1024
"""Small frames are coalesced into writes of about this many bytes."""

FAREWELL_SECONDS = 1.0
"""How long a graceful close may take to send the queued messages."""

HUNG_UP = "connection closed during the handshake"
_OPTIONS = (
    ("TCP_KEEPIDLE", 10),
    ("TCP_KEEPINTVL", 5),
    ("TCP_KEEPCNT", 4),
    ("TCP_NOTSENT_LOWAT", 128 * 1024),  # data queued in the kernel cannot be overtaken
)
_LOST = (trio.BrokenResourceError, trio.ClosedResourceError)

Receive = Callable[[Sequence[Received]], Awaitable[None]]


class LinkError(Exception):
    """A connection attempt failed. `speaks_http` is set if the peer is a web server.

    `key_file` is set if an operator has yet to prove the node's key.
    """

    def __init__(self, reason: str, speaks_http: bool = False, key_file: str = "") -> None:
        super().__init__(reason)
        self.key_file = key_file
        self.speaks_http = speaks_http


class CertificateError(LinkError):
    """The TLS handshake failed, because a certificate was invalid or missing."""


class Channel:
    """A link to an authenticated peer. `dialled` is true if this side opened it.

    Sending never blocks. A peer that reads too slowly is disconnected, which bounds memory use.
    """

    def __init__(
        self,
        stream: trio.abc.Stream,
        reader: FrameReader,
        handshake: Handshake,
        protection: BusSecurity,
        config: ClusterConfig,
        dialled: bool,
    ) -> None:
        assert handshake.peer is not None
        keys = handshake.keys if protection.uses_mac else None
        reader.begin(config.frame_bytes, keys.receiving if keys else None)
        self.peer: Hello = handshake.peer
        self.keys = handshake.keys
        self.dialled = dialled
        self.reason: str | None = None
        self.ended = trio.Event()
        self.since = trio.current_time()
        self._stream = stream
        self._descriptor: int | None = None
        if isinstance(stream, trio.SocketStream) and IS_UNIX:
            self._descriptor = stream.socket.fileno()
        self._reader = reader
        self._writer = FrameWriter(config.frame_bytes, keys.sending if keys else None)
        self._config = config
        self._held = LargeMessageQueue(self._writer)
        self._most_frames = config.queue_frames
        self._most_bytes = config.queue_bytes
        self._frames: deque[bytes] = deque()
        self._waiting = 0
        self._more: trio.Event | None = None
        self._finishing = False
        self._closed = False
        self._scope = trio.CancelScope()

    @property
    def backlog(self) -> tuple[int, int]:
        """The number of frames and bytes waiting to be sent."""
        return len(self._frames) + len(self._held.bodies), self._waiting + self._held.waiting

    def send(self, message: Message) -> int:
        """Queue a message and return its size, or 0 if the link is closed or has overflowed.

        Raises ValueError if the message cannot be encoded.
        """
        size = self.post(message)
        if self._more is not None:
            self._more.set()
        return size

    def post(self, message: Message) -> int:
        """Queue a message like `send`, but leave it to the caller to call `flush` afterwards."""
        if self._finishing or self._closed:
            return 0
        frames, waiting = self._frames, self._waiting
        if self._held.bodies:
            waiting += self._held.waiting
            if not self._held.can_overtake(message):
                return 0 if self._is_full(waiting) else self._held.add(self._writer.body(message))
        if (len(frames) >= self._most_frames or waiting >= self._most_bytes) and self._is_full(
            waiting
        ):
            return 0
        body = self._writer.body(message)
        if len(body) > WHOLE_BYTES:
            return self._held.add(body)
        data = self._writer.seal(body, message)
        frames.append(data)
        self._waiting += len(data)
        return len(data)

    def _is_full(self, waiting: int) -> bool:
        """Return whether the send queue is at its limit, and close the link if so."""
        count = len(self._frames) + len(self._held.bodies)
        if count < self._most_frames and waiting < self._most_bytes:
            return False
        self.close(f"peer reads too slowly: {count} frames ({waiting} bytes) are queued")
        return True

    def flush(self) -> None:
        """Send the posted messages.

        If the writer task is idle, write directly to the socket, which saves the event loop
        iterations needed to wake it.
        """
        if self._more is None or not self._frames:
            if self._more is not None and self._held.bodies:
                self._more.set()
            return  # the writer task sends the rest
        if self._descriptor is not None:
            batch = self._batch()
            try:
                sent = os.write(self._descriptor, batch)
            except OSError:  # full or broken; the writer task handles both
                sent = 0
            if sent < len(batch):
                self._frames.appendleft(batch[sent:])
                self._waiting += len(batch) - sent
            if not self._frames and not self._held.bodies:
                return
        self._more.set()

    def close(self, reason: str) -> None:
        """Close the link immediately, discarding queued messages."""
        if self.reason is None:
            self.reason = reason
        self._closed = True
        self._frames.clear()
        self._scope.cancel()

    async def abandon(self) -> None:
        """Close a link on which `run` has not been called."""
        await trio.aclose_forcefully(self._stream)

    def finish(self) -> None:
        """Close the link once the queue is sent, waiting `FAREWELL_SECONDS` for the peer."""
        self._finishing = True
        if self._more is not None:
            self._more.set()

    async def run(self, receive: Receive) -> None:
        """Pass incoming messages to `receive` until the link closes.

        Afterwards `reason` holds the cause, or None for a graceful close. Exceptions from `receive`
        propagate.
        """
        try:
            with self._scope:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self._write, nursery.cancel_scope)
                    await self._read(receive)
                    nursery.cancel_scope.cancel()
        finally:
            self._closed = True
            self._descriptor = None
            self._frames.clear()
            await _close(self._stream)
            self.ended.set()

    async def _read(self, receive: Receive) -> None:
        reader = self._reader
        try:
            while True:
                if found := reader.messages():
                    await receive(found)
                data = await self._receive_some()
                if not data:
                    return
                reader.feed(data)
        except FrameError as error:
            self.close(str(error))
        except _LOST:
            self._on_broken()

    async def _receive_some(self) -> bytes | bytearray:
        """Wait for readability before reading, since an immediate read usually finds no data."""
        if self._descriptor is None:
            return await self._stream.receive_some(RECEIVE_BYTES)
        while True:
            await trio.lowlevel.wait_readable(self._descriptor)
            try:
                return os.read(self._descriptor, RECEIVE_BYTES)
            except BlockingIOError:
                continue
            except OSError as error:
                raise trio.BrokenResourceError from error

    def _on_broken(self) -> None:
        if self._finishing:  # losing the last messages of a closing link is not an error
            self._scope.cancel()
        else:
            self.close("connection lost")

    async def _write(self, link: trio.CancelScope) -> None:
        seconds = self._config.send_ms / 1000
        try:
            while self._frames or self._held.bodies or not self._finishing:
                if self._frames or self._held.bodies:
                    batch = self._batch() if self._frames else self._held.next_frame()
                    with trio.fail_after(seconds):
                        await self._stream.send_all(batch)
                else:
                    self._more = trio.Event()
                    await self._more.wait()
                    self._more = None
            await self._close_gracefully(link)
        except trio.TooSlowError:
            self.close(f"send timed out after {seconds:g} s")
        except _LOST:
            self._on_broken()

    async def _close_gracefully(self, link: trio.CancelScope) -> None:
        """Let the peer read to the end. Closing the socket at once could discard unread data."""
        if isinstance(self._stream, trio.SocketStream):
            await self._stream.send_eof()
            link.deadline = trio.current_time() + FAREWELL_SECONDS
        else:
            link.cancel()

    def _batch(self) -> bytes:
        frames = self._frames
        batch = [frames.popleft()]
        size = len(batch[0])
        while frames and size < BATCH_BYTES:
            batch.append(frames.popleft())
            size += len(batch[-1])
        self._waiting -= size
        return b"".join(batch) if len(batch) > 1 else batch[0]


async def _close(stream: trio.abc.Stream) -> None:
    """Close the stream gracefully, or forcefully after `FAREWELL_SECONDS`."""
    with trio.CancelScope(shield=True, deadline=trio.current_time() + FAREWELL_SECONDS):
        try:
            await stream.aclose()
        except _LOST:
            return


# --- opening channels -----------------------------------------------------------------------------


async def dial(
    address: str, me: Hello, protection: BusSecurity, config: ClusterConfig, judge: Judge
) -> Channel:
    """Connect to the bus at `host:port`. Raises LinkError."""
    found = split_address(address)
    if found is None:
        raise LinkError(f"'{address}' is not a valid address")
    try:
        with trio.fail_after(config.handshake_ms / 1000):
            with lookups_as(Work.PEER_LOOKUPS):
                stream = await trio.open_tcp_stream(*found)
    except trio.TooSlowError as error:
        raise LinkError("timed out") from error
    except (OSError, UnicodeError) as error:
        raise LinkError(reason_of(error)) from error
    return await perform_handshake(stream, me, protection, config, judge, dials=True)


async def perform_handshake(
    stream: trio.SocketStream,
    me: Hello,
    protection: BusSecurity,
    config: ClusterConfig,
    judge: Judge,
    dials: bool,
) -> Channel:
    """Authenticate a connection and return its channel, or close it and raise LinkError."""
    keep_alive(stream, config.send_ms)
    secured: trio.abc.Stream = stream
    nonce = secrets.token_bytes(NONCE_BYTES)
    reader = FrameReader(HANDSHAKE_BYTES)
    secret, *others = protection.secrets or (None,)
    handshake = Handshake(me, dials, secret, nonce, judge, others)
    try:
        with trio.fail_after(config.handshake_ms / 1000):
            if protection.tls is not None:
                tls = protection.tls
                context = tls.client if dials else tls.server
                secured = trio.SSLStream(
                    stream, context, server_side=not dials, https_compatible=True
                )
                await secured.do_handshake()
            await _exchange(secured, reader, handshake)
        return Channel(secured, reader, handshake, protection, config, dials)
    except BaseException as error:
        await trio.aclose_forcefully(stream)
        http = dials and (reader.beginning.startswith(b"HTTP/") or _is_plain_http(error))
        if isinstance(error, trio.TooSlowError):
            raise LinkError("handshake timed out") from error
        if isinstance(error, (HandshakeError, FrameError, *_LOST)):
            raise _link_error(error, protection, http) from error
        raise


async def _exchange(stream: trio.abc.Stream, reader: FrameReader, handshake: Handshake) -> None:
    first = handshake.start()
    if first is not None:
        await stream.send_all(frame(first))
    while not handshake.done:
        body = reader.body()
        if body is None:
            data = await stream.receive_some(RECEIVE_BYTES)
            if not data:
                raise HandshakeError(HUNG_UP)
            reader.feed(data)
            continue
        try:
            response = handshake.receive(body)
        except HandshakeError as error:
            if error.reply is not None:
                await stream.send_all(frame(error.reply))
            raise
        if response is not None:
            await stream.send_all(frame(response))


def _is_plain_http(error: BaseException) -> bool:
    cause = error.__cause__
    return isinstance(cause, ssl.SSLError) and cause.reason in (
        "HTTP_REQUEST",
        "WRONG_VERSION_NUMBER",
    )


def _link_error(error: BaseException, protection: BusSecurity, http: bool) -> LinkError:
    if http:
        return LinkError("the port serves HTTP, not the bus", speaks_http=True)
    if isinstance(error, HandshakeError):
        return LinkError(str(error), key_file=error.key_file)
    if not isinstance(error, _LOST):
        return LinkError(str(error))
    cause = error.__cause__
    if isinstance(cause, ssl.SSLError) or protection.tls is not None:
        detail = (
            getattr(cause, "verify_message", "")
            or getattr(cause, "reason", "")
            or "connection closed"
        )
        return CertificateError(f"TLS handshake failed ({str(detail).replace('_', ' ').lower()})")
    return LinkError(HUNG_UP)


def keep_alive(stream: trio.SocketStream, unanswered_ms: int) -> None:
    """Make the kernel detect a vanished peer, even with data in flight, and disable Nagle."""
    try:
        stream.setsockopt(trio.socket.IPPROTO_TCP, trio.socket.TCP_NODELAY, 1)
        stream.setsockopt(trio.socket.SOL_SOCKET, trio.socket.SO_KEEPALIVE, 1)
        for name, value in (*_OPTIONS, ("TCP_USER_TIMEOUT", unanswered_ms)):
            option = getattr(trio.socket, name, None)
            if option is not None:
                stream.setsockopt(trio.socket.IPPROTO_TCP, option, value)
    except OSError:
        return  # already disconnected, which the next read reports


def innermost_error(error: BaseException) -> BaseException:
    """Unwrap the exception groups that nurseries put around a single error."""
    while isinstance(error, BaseExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    return error


def reason_of(error: BaseException) -> str:
    """Describe the root cause of `error`. trio wraps the errors of all addresses that it tried."""
    while True:
        inner = error.exceptions if isinstance(error, BaseExceptionGroup) else ()
        cause = inner[0] if inner else error.__cause__
        if cause is None:
            break
        error = cause
    if isinstance(error, OSError) and error.errno is not None and error.errno in errno.errorcode:
        return f"{os.strerror(error.errno)} (os error {error.errno})"
    return getattr(error, "strerror", None) or str(error)
