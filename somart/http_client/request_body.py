"""The body of an outgoing request, in a form that can be abandoned at any chunk.

httpx sends a body from an async generator, which httpcore does not close if the request is
cancelled meanwhile. trio would report each such generator with a ResourceWarning.
"""

from collections.abc import Iterator

import httpx

from ..core.executor.app import current_app
from ..core.executor.file_transfer import FileReader
from .file_bodies import StoredContent


class RequestBody(httpx.SyncByteStream, httpx.AsyncByteStream):
    """Wraps a body that httpx has encoded."""

    def __init__(self, encoded: httpx.SyncByteStream) -> None:
        self._encoded = encoded

    def __iter__(self) -> Iterator[bytes]:
        return iter(self._encoded)

    def __aiter__(self) -> _Chunks:
        return _Chunks(iter(self))


class _Chunks:
    def __init__(self, chunks: Iterator[bytes]) -> None:
        self._chunks = chunks
        self._file: FileReader | None = None

    def __aiter__(self) -> _Chunks:
        return self

    async def __anext__(self) -> bytes:
        if self._file is not None and (data := await self._file()):
            return data
        for chunk in self._chunks:
            if not isinstance(chunk, StoredContent):
                return chunk
            self._file = FileReader(current_app(), chunk.reference, 0, len(chunk))
            return await self._file()
        raise StopAsyncIteration
