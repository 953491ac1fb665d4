"""Sends the bodies of `stream_csv`, `stream_jsonl` and `send_file`, as fast as clients read."""

import weakref
from collections.abc import Awaitable, Callable

from ...base.byte_budget import Lease
from ...base.log_escaping import printable
from ...context.call_context import CallContext
from ...errors import SomaError
from ...executor.file_transfer import FileScope
from ...values.row_source import BodyReader, NextChunk
from ..messages.asgi_types import Message
from ..messages.incoming_body import NO_ROOM
from ..messages.message import Response
from ..messages.stopped_clock import clock_stopped_at

_INCOMPLETE = b'"error: the response is incomplete'
"""Neither valid CSV nor JSON, for clients and proxies that overlook the missing last chunk."""
_UNCHECKED_CHUNKS = 2
"""A body of so few parts follows its handler at once, so the handler is not run again for it."""


class StreamedResponse(Response):
    """A response whose body comes from `source`, and has `length` bytes if that is known.

    It counts as a `stream` for access.
    """

    source: BodyReader
    length: int | None = None
    _chunks = _size = 0
    _first = b""
    requested_at: float | None = None
    """The Unix time of its request, by which the checks of access judge any expiry."""
    _files: tuple[FileScope, ...] = ()
    _lease: Lease | None = None
    _request_bytes = 0

    def reserve(self, lease: Lease) -> bool:
        """Add what the body needs in memory to its request's lease, or return False."""
        self._lease, self._request_bytes = lease, lease.size
        return self._hold()

    def _hold(self) -> bool:
        if self._lease is None:  # the client is a test in this process
            return True
        # The lease never shrinks, so a download that has begun keeps its room.
        size = self._request_bytes + self.source.held_bytes
        return size <= self._lease.size or self._lease.resize(size)

    def keep(self, files: FileScope) -> None:
        """Keep the request's new files until the body, which may contain them, has been sent."""
        self._files += (files,)
        weakref.finalize(self, files.abandon)  # for a response that is never sent

    def _abandon_files(self) -> None:
        for files in self._files:
            files.abandon()

    def is_sent_for(self, method: str) -> bool:
        """Return whether `send` must be used. Otherwise it is a response without a body."""
        return self.stream is not None and (method != "HEAD" or self.length is not None)

    async def read_ahead(self) -> None:
        """Read the first part while a failure can still change the status. Raises SomaError."""
        try:
            with clock_stopped_at(self.requested_at):
                self._first = await self.source()
        except SomaError:
            self._abandon_files()
            raise

    async def next_chunk(self) -> bytes:
        """Return the next part of the body, on the app's event loop. Raises SomaError."""
        with clock_stopped_at(self.requested_at):
            chunk = b"" if self._size == self.length else await self._read()
        if not chunk:
            for files in self._files:
                await files.release()
        return chunk

    async def _read(self) -> bytes:
        chunk, self._first = self._first or await self.source(), b""
        if not self._hold():
            raise SomaError(NO_ROOM)
        self._chunks += bool(chunk)
        self._size += len(chunk)
        if not await self._is_allowed(is_last=not chunk or self._size == self.length):
            raise SomaError("the client is no longer authorized")
        return chunk

    async def _is_allowed(self, is_last: bool) -> bool:
        if self.is_authorized is not None and not await self.is_authorized(None):
            return False
        if self.access is None or self._chunks <= _UNCHECKED_CHUNKS:
            return True
        return await self.access.holds(at_once=is_last)

    async def send(
        self,
        read: NextChunk,
        send: Callable[[Message], Awaitable[None]],
        log: Callable[[str], None],
    ) -> bool:
        """Send it as ASGI messages, and return whether it is complete. `read` gets the chunks."""
        headers = [(b"content-type", self.content_type.encode())]
        if self.length is not None:
            headers.append((b"content-length", b"%d" % self.length))
        try:
            await send({"type": "http.response.start", "status": self.status, "headers": headers})
            while chunk := await read():
                await send({"type": "http.response.body", "body": chunk, "more_body": True})
        except SomaError as error:
            log(f"error: a streamed response was aborted: {printable(str(error))}")
            ending = _INCOMPLETE if self.length is None else b""  # a resumed file would keep it
            await send({"type": "http.response.body", "body": ending, "more_body": True})
            return False
        finally:
            self._abandon_files()
        await send({"type": "http.response.body"})
        return True

    def count_reads(self, call: CallContext | None) -> None:
        """Add the work for the body to that of its handler's call."""
        if call is not None:
            call.rows_read += self.source.rows_read
            call.round_trips += self.source.round_trips


def keep_for_download(response: Response, files: FileScope) -> None:
    """Hand the new files of a request over to its response, if that is a download."""
    if files.writers and isinstance(response, StreamedResponse) and response.stream is not None:
        response.keep(files.detach())
