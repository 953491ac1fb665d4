"""The function's side of the files that it gets and returns as streams (design/files.md).

The function has no access to the store, so it sends each read and write to its node.
"""

import io
from collections.abc import Iterator
from contextlib import closing, nullcontext
from typing import Any, NamedTuple

from ...base import limits
from ...errors import type_error
from ...values import Value, Variant
from ...values.file_references import FileReference
from .call_state import CallState

STREAM = "Python stream"
"""The type of a variant that stands for a stream, and holds Bytes or the fields of a reference."""


class ReadFile(NamedTuple):
    """A request for the next bytes of a stored file, from `start` up to at most `end`."""

    file: list[Value]
    start: int
    end: int


class WriteFile(NamedTuple):
    """A request to append to a new file. With no `data`, the reply is that file's `content`."""

    data: bytes


class _InlineFile(io.BytesIO):
    def close(self) -> None:
        """Stay open, so that an argument can be returned after a wrapper has closed it."""


class _StoredFile(io.RawIOBase):
    def __init__(self, reference: FileReference, call: CallState) -> None:
        self.reference = reference
        self._call = call
        self._position = 0

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        origins = {io.SEEK_SET: 0, io.SEEK_CUR: self._position, io.SEEK_END: self.reference.size}
        if whence not in origins or origins[whence] + offset < 0:
            raise OSError("invalid position in a file")
        self._position = origins[whence] + offset
        return self._position

    def readinto(self, buffer: Any) -> int:
        data = self._next(len(buffer))
        buffer[: len(data)] = data
        return len(data)

    def readall(self) -> bytes:
        """Read the rest. The inherited method would send a request for every 8 KiB."""
        return b"".join(iter(lambda: self._next(self.reference.size), b""))

    def _next(self, most: int) -> bytes:
        end = min(self._position + most, self.reference.size)
        if end <= self._position:
            return b""
        data: bytes = self._call.request(ReadFile(list(self.reference), self._position, end))
        self._position += len(data)
        return data


def with_open_streams(value: Any, call: CallState) -> Any:
    """Return an argument with a seekable binary stream for each variant of `STREAM`."""
    if type(value) is Variant and value.type_name == STREAM:
        source = value.payload["0"]
        if type(source) is bytes:
            return _InlineFile(source)
        stored = _StoredFile(FileReference(*source), call)
        return io.BufferedReader(stored, limits.PYTHON_STREAM_BYTES)
    if type(value) is Variant and (value.items or value.fields):
        return value.with_payload(with_open_streams(value.payload, call))
    if type(value) is dict:
        return {name: with_open_streams(item, call) for name, item in value.items()}
    return [with_open_streams(item, call) for item in value] if type(value) is list else value


def stored_stream(call: CallState, stream: Any) -> Value:
    """Return the `content` for a binary file or an iterator of bytes, and close that."""
    if isinstance(stream, io.BufferedReader) and isinstance(stream.raw, _StoredFile):
        return stream.raw.reference.as_value()  # an argument, whose chunks can be shared
    if getattr(stream, "closed", False):
        raise type_error("its file is closed: return it outside any `with` block")
    with closing(stream) if hasattr(stream, "close") else nullcontext():
        if call.exchange is None:  # a simulation or a search, which has no node
            return b"".join(_blocks(stream))
        for block in _blocks(stream):
            call.request(WriteFile(block))
    return call.request(WriteFile(b""))


def _blocks(stream: Any) -> Iterator[bytes]:
    """Yield all data in blocks of one size, since a generator may yield lines or gigabytes."""
    size, parts = limits.PYTHON_STREAM_BYTES, stream
    if hasattr(stream, "read"):
        if hasattr(stream, "seekable") and stream.seekable():
            stream.seek(0)  # a file that was just written is at its end
        parts = iter(lambda: stream.read(size), b"")
    pending = bytearray()
    for part in parts:
        if not isinstance(part, bytes | bytearray | memoryview):
            raise type_error(f"the `content` of a file needs bytes, not {type(part).__name__}")
        pending += part
        while len(pending) >= size:
            yield bytes(pending[:size])
            del pending[:size]
    if pending:
        yield bytes(pending)
