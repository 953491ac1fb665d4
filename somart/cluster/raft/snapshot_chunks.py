"""Streaming encoder and decoder for snapshots, which are sent in chunks.

A snapshot is one msgpack array `[state, changes, rows]`, which may be split at any byte.
"""

from collections import deque
from collections.abc import Iterator
from itertools import chain

import msgspec

from ...core.protocols.wire.raft_messages import SnapshotChunk
from .follower_progress import MAX_INFLIGHT_CHUNKS
from .proposal import Key, Row
from .replicated_state import RevisionChange

SnapshotRow = tuple[str, Key, Row]
"""A table name, a key and its row."""

CACHED_CHUNKS = MAX_INFLIGHT_CHUNKS + 1
"""The number of recent chunks cached for retransmission."""

_encoder = msgspec.msgpack.Encoder()
_head = msgspec.msgpack.Decoder(tuple[bytes, tuple[RevisionChange, ...]])
_rows = msgspec.msgpack.Decoder(list[SnapshotRow])

_ARRAY_OF_2, _ARRAY_OF_3 = b"\x92", b"\x93"
_ARRAY_32 = b"\xdd"
"""The msgpack marker of an array with a four-byte length."""


def _array_header(number: int) -> bytes:
    """Return the msgpack header of an array of `number` items."""
    return _ARRAY_32 + number.to_bytes(4, "big")


class OutgoingSnapshot:
    """A snapshot at a log index, being sent to one member.

    `rows` yields `row_count` rows. Rows are read, and changes encoded, only as chunks are
    requested.
    """

    def __init__(
        self,
        index: int,
        term: int,
        state: bytes,
        changes: tuple[RevisionChange, ...],
        row_count: int,
        rows: Iterator[SnapshotRow],
    ) -> None:
        self.index, self.term = index, term
        self._parts: Iterator[object] = chain(
            changes, (msgspec.Raw(_array_header(row_count)),), rows
        )
        self._remaining = len(changes) + 1 + row_count
        self._buffer = bytearray(_ARRAY_OF_3) + _encoder.encode(state)
        self._buffer += _array_header(len(changes))
        self._offset = 0
        self._chunks: deque[tuple[int, bytes, bool]] = deque(maxlen=CACHED_CHUNKS)

    def read_chunk(self, offset: int, size: int) -> tuple[bytes, bool] | None:
        """Return the chunk at `offset` and whether it is the last, or None if it is not cached."""
        for begin, data, done in self._chunks:
            if begin == offset:
                return data, done
        return self._next_chunk(size) if offset == self._offset else None

    def _next_chunk(self, size: int) -> tuple[bytes, bool]:
        """Encode and cache the next `size` bytes. Return them, and whether they are the last."""
        buffer = self._buffer
        while self._remaining and len(buffer) < size:
            _encoder.encode_into(next(self._parts), buffer, -1)
            self._remaining -= 1
        if not self._remaining:
            self._parts = iter(())  # release the row source once it is exhausted
        data = bytes(buffer[:size])
        del buffer[:size]
        done = not buffer and not self._remaining
        self._chunks.append((self._offset, data, done))
        self._offset += len(data)
        return data, done


class IncomingSnapshot:
    """A snapshot being received. `state` and `changes` are complete before the first row."""

    def __init__(self) -> None:
        self.state = b""
        self.changes: tuple[RevisionChange, ...] = ()
        self._buffer = bytearray()
        self._scan_state = (len(_ARRAY_OF_3), 2)
        """The position that `skip` has reached in the buffer, and the number of values left before
        the rows (initially two).
        """
        self._remaining: int | None = None
        """The number of rows still to arrive, or None while unknown."""

    def feed(self, data: bytes) -> list[SnapshotRow]:
        """Consume the next chunk and return the rows it completes. Raises msgspec.DecodeError."""
        self._buffer += data
        if self._remaining is None:
            self._remaining = self._read_head()
        return self._read_rows(self._remaining) if self._remaining else []

    def _read_head(self) -> int | None:
        """Decode the part before the rows and return the row count, or None if it is incomplete."""
        buffer = self._buffer
        at, values_left = self._scan_state = skip(buffer, *self._scan_state)
        if values_left or at == len(buffer):
            return None
        width = _LENGTH_WIDTHS.get(buffer[at], 0)
        if at + width >= len(buffer):
            return None
        end = at + 1 + width
        # A short array has no length field: the length is in the low bits of its marker.
        row_count = int.from_bytes(buffer[at + 1 : end], "big") if width else buffer[at] & 0x0F
        self.state, self.changes = _head.decode(_ARRAY_OF_2 + buffer[len(_ARRAY_OF_3) : at])
        del buffer[:end]
        return row_count

    def _read_rows(self, remaining: int) -> list[SnapshotRow]:
        """Decode and remove the complete rows at the start of the buffer, at most `remaining`."""
        buffer = self._buffer
        end = row_count = 0
        while row_count < remaining:
            at, values_left = skip(buffer, end, 1)
            if values_left:
                break
            end = at
            row_count += 1
        rows = _rows.decode(_array_header(row_count) + buffer[:end])
        del buffer[:end]
        self._remaining = remaining - row_count
        return rows


def since_last_restart(chunks: list[SnapshotChunk]) -> list[SnapshotChunk]:
    """Return the chunks from the last one with offset 0 onward.

    Earlier chunks belong to an abandoned transfer, and their rows must not be stored with those of
    the new one.
    """
    begins = [number for number, chunk in enumerate(chunks) if chunk.offset == 0]
    return chunks[begins[-1] :] if begins else chunks


_LENGTH_WIDTHS = {
    0xC4: 1,
    0xC5: 2,
    0xC6: 4,
    0xD9: 1,
    0xDA: 2,
    0xDB: 4,
    0xDC: 2,
    0xDD: 4,
    0xDE: 2,
    0xDF: 4,
}
"""The width of the length field for each msgpack marker: binary from 0xC4, strings from 0xD9,
arrays from 0xDC, maps from 0xDE.
"""

_NUMBER_WIDTHS = {
    0xCA: 4,
    0xCB: 8,
    0xCC: 1,
    0xCD: 2,
    0xCE: 4,
    0xCF: 8,
    0xD0: 1,
    0xD1: 2,
    0xD2: 4,
    0xD3: 8,
}
"""The payload size in bytes for each msgpack number marker."""


def skip(data: bytearray, at: int, count: int) -> tuple[int, int]:
    """Skip `count` msgpack values starting at `at`.

    Returns the position reached and the number of values left if the data ended early. Pass both
    back in to resume when more data has arrived.
    """
    end = len(data)
    while count and at < end:
        marker = data[at]
        children = 0
        size = 1
        if 0x80 <= marker < 0x90:  # fixmap
            children = 2 * (marker & 0x0F)
        elif 0x90 <= marker < 0xA0:  # fixarray
            children = marker & 0x0F
        elif 0xA0 <= marker < 0xC0:  # fixstr
            size += marker & 0x1F
        elif (width := _LENGTH_WIDTHS.get(marker)) is not None:
            size += width
            if at + size > end:
                break
            length = int.from_bytes(data[at + 1 : at + size], "big")
            if marker < 0xDC:  # binary or string
                size += length
            elif marker < 0xDE:  # array
                children = length
            else:  # map
                children = 2 * length
        else:
            size += _NUMBER_WIDTHS.get(marker, 0)
        if at + size > end:
            break
        at += size
        count += children - 1
    return at, count
