"""Writes and reads a streamed file in small transactions of its own (design/files.md)."""

import hashlib
from collections.abc import Callable, Sequence
from contextlib import suppress
from contextvars import ContextVar
from functools import partial
from typing import Protocol

from ..base import limits
from ..context.call_context import CAUSE
from ..errors import UNAVAILABLE, SomaError
from ..txn.slots.file_store import CHUNK_BYTES, FileStore, current_files, new_file_id
from ..txn.transaction import CURRENT
from ..values import Value
from ..values.file_references import FileReference, size_of
from .transaction_loop import Body, lock_free, memory_only
lazy from ..storage.interface import Store
lazy from ..txn.cell import Cell

BATCH_BYTES = limits.FILE_BATCH_CHUNKS * CHUNK_BYTES

_SCOPE: ContextVar[FileScope | None] = ContextVar("somart_file_scope", default=None)
_REPLICATED = (
    f"the file is too large: under Raft, a file can have {limits.FILE_REPLICATED_BYTES}"
    " bytes; larger ones need PostgreSQL, or a program without `scale`"
)
_NOT_STREAMED = (
    f"the file is too large: a program holds files of up to {limits.FILE_LOADED_BYTES} bytes in"
    " memory, unless it streams them; give a route with a `File` a `max_body`, or use `send_file`"
)


class FileHost(Protocol):
    """What a transfer needs of its `App`."""

    @property
    def engine(self) -> Store: ...

    @property
    def top_level(self) -> Sequence[Cell]: ...

    async def run(self, owner: Cell, is_async: bool, body: Body) -> Value: ...


class FileTooLarge(SomaError):
    """A file exceeds what its node can store."""

    def __init__(self, message: str) -> None:
        super().__init__(message)
        self.status = 413


async def _transact(app: FileHost, step: Callable[[], Value]) -> Value:
    """Run a step beside any handler that waits for it, and may hold its cell's lock."""

    @lock_free
    @memory_only
    async def body() -> Value:
        return step()

    token = CAUSE.set(None)  # the step is no call of that handler, for metrics and limits
    try:
        return await app.run(app.top_level[0], True, body)
    finally:
        CAUSE.reset(token)


class FileWriter:
    """A file that is being stored. It is deleted after `release`, unless a row holds it."""

    def __init__(self, app: FileHost, store: FileStore) -> None:
        self._app = app
        self._store = store
        self._id = new_file_id()
        self._digest = hashlib.sha256()
        self._buffer = bytearray()
        self._chunks = 0
        self.size = 0
        store.uploading.add(self._id)
        if (creator := CURRENT.get(None)) is not None:
            store.creators[self._id] = creator

    @property
    def reference(self) -> FileReference:
        return FileReference(self._id, self.size, self._digest.hexdigest())

    def write(self, data: bytes) -> None:
        """Add data, which stays in memory until `flush`. Raises FileTooLarge."""
        self.size += len(data)
        if self.size > limits.FILE_REPLICATED_BYTES and self._store.is_replicated:
            raise FileTooLarge(_REPLICATED)
        self._digest.update(data)
        self._buffer += data

    async def flush(self, is_complete: bool) -> None:
        """Store the full batches and, if the file `is_complete`, the rest. Raises SomaError."""
        while len(self._buffer) >= BATCH_BYTES:
            await self._store_batch()
        if is_complete and (self._buffer or not self._chunks):
            await self._store_batch()

    async def _store_batch(self) -> None:
        batch = bytes(self._buffer[:BATCH_BYTES])
        del self._buffer[:BATCH_BYTES]
        await _transact(self._app, partial(self._append, batch))
        self._chunks += -(-len(batch) // CHUNK_BYTES)

    def _append(self, batch: bytes) -> None:
        if self._chunks and ((state := self._store.state(self._id)) is None or state.is_deleted):
            raise SomaError("the upload was interrupted for too long: send it again", UNAVAILABLE)
        until = self._app.engine.clock() + limits.FILE_LEASE_MS
        self._store.write_chunks(self._id, self._chunks, batch, until)

    def release(self) -> None:
        """End the use of the file by the request or job that has written it."""
        self._store.uploading.discard(self._id)
        self._store.creators.pop(self._id, None)
        self._store.suggest(self._id)

    async def end_lease(self) -> None:
        """Let the file be collected at once. If that fails, the lease expires instead."""

        def end() -> None:
            if (state := self._store.state(self._id)) is not None and state.leased_until:
                self._store.set_state(self._id, state._replace(leased_until=0))

        if self._store.files.strong:
            with suppress(SomaError):
                await _transact(self._app, end)


class FileScope:
    """Keeps the new files of a request or job until its block ends, although no row holds them.

    `store` is None in a program that streams no files.
    """

    def __init__(self, app: FileHost, store: FileStore | None) -> None:
        self._app = app
        self._store = store
        self._is_open = False
        self.writers: list[FileWriter] = []

    @staticmethod
    def current(app: object) -> FileScope | None:
        """Return the innermost scope, if it can take the files of an app."""
        scope = _SCOPE.get()  # a task may have inherited one that has ended since
        return scope if scope and scope._is_open and scope._app is app else None

    async def __aenter__(self) -> FileScope:
        self._is_open = self._store is not None
        self._token = _SCOPE.set(self)
        return self

    async def __aexit__(self, *_: object) -> None:
        self._is_open = False
        _SCOPE.reset(self._token)
        await self.release()

    def new_writer(self) -> FileWriter:
        assert self._store is not None
        self.writers.append(FileWriter(self._app, self._store))
        return self.writers[-1]

    def detach(self) -> FileScope:
        """Move the files to a scope that the caller must release."""
        detached = FileScope(self._app, self._store)
        detached.writers, self.writers = self.writers, []
        return detached

    async def release(self) -> None:
        """Let any node collect the files at once."""
        try:
            for writer in self.writers:
                await writer.end_lease()
        finally:
            self.abandon()

    def abandon(self) -> None:
        """Let the files be collected once their leases have expired. Any thread may call this."""
        writers, self.writers = self.writers, []
        for writer in writers:
            writer.release()


class ContentBuilder:
    """Builds the `content` of a file for the running handler: Bytes if small, or else chunks.

    Use it within `waiting()`. Its methods raise SomaError.
    """

    def __init__(self) -> None:
        transaction = CURRENT.get(None)
        self._scope = None if transaction is None else FileScope.current(transaction.app)
        self._held = bytearray()
        self._writer: FileWriter | None = None

    async def add(self, data: bytes) -> None:
        self._held += data
        if self._scope is None:
            if len(self._held) > limits.FILE_LOADED_BYTES:
                raise FileTooLarge(_NOT_STREAMED)
        elif self._writer is not None or len(self._held) > limits.FILE_INLINE_BYTES:
            self._writer = self._writer or self._scope.new_writer()
            self._writer.write(bytes(self._held))
            self._held.clear()
            await self._writer.flush(is_complete=False)

    async def finish(self) -> Value:
        if self._writer is None:
            return bytes(self._held)
        await self._writer.flush(is_complete=True)
        return self._writer.reference.as_value()


async def joined_content(app: FileHost, parts: Sequence[bytes | FileReference]) -> Value:
    """Return a new `content` with the bytes of all parts. See `ContentBuilder`."""
    builder = ContentBuilder()
    for part in parts:
        read = FileReader(app, part, 0, size_of(part))
        while data := await read():
            await builder.add(data)
    return await builder.finish()


class FileReader:
    """A `BodyReader` for the bytes of a file from `start` up to `end`. It holds no snapshot."""

    def __init__(self, app: FileHost, content: bytes | FileReference, start: int, end: int) -> None:
        self._app = app
        self._content = content
        self._start, self._end = start, end
        self.rows_read = self.round_trips = 0
        self.held_bytes = min(end - start, BATCH_BYTES)
        if isinstance(content, bytes) and len(content) > self.held_bytes:
            self.held_bytes += len(content)

    async def __call__(self) -> bytes:
        """Return the next batch, or b"" at the end. Raises SomaError if the file is deleted."""
        start, content = self._start, self._content
        if start >= self._end:
            return b""
        end = self._start = min(self._end, start - start % CHUNK_BYTES + BATCH_BYTES)
        if isinstance(content, bytes):
            return content[start:end]
        batch: bytes = await _transact(self._app, partial(self._read, content.id, start, end))
        return batch

    def _read(self, file: str, start: int, end: int) -> bytes:
        batch = current_files().read(file, start, end)
        self.rows_read += CURRENT.get().rows_read
        self.round_trips += CURRENT.get().round_trips
        return batch
