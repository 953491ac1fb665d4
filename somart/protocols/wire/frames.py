"""Frames of the bus: a length (u32, big-endian), a body, and a seal when the link has a key.

The body is msgpack, `[sequence number, message]`. The seal is an HMAC-SHA256 of the body, cut to 16
bytes, under a key of this link and direction: nobody in between can add, change, leave out or
repeat a frame, since the seal covers the sequence number. The seal does not hide the contents; TLS
does.
"""

from __future__ import annotations

import hmac
from struct import Struct

from .messages import Message, Piece, decode, encode

HEADER = Struct(">I")
SEAL_BYTES = 16

MESSAGE_BYTES = 256 * 1024 * 1024
"""The largest message that is put together from pieces. It leaves room for transactions that were
stored by versions which had no limit on their size."""

Received = tuple[Message, int]
"""A message, and the bytes that it took on the wire."""


class FrameError(Exception):
    """What arrived is no frame; the text says why, for the log. The link must be closed."""


def frame(body: bytes) -> bytes:
    """A body with its length before it."""
    return HEADER.pack(len(body)) + body


def _compute_mac(key: bytes, body: bytes | memoryview) -> bytes:
    return hmac.digest(key, body, "sha256")[:SEAL_BYTES]


class FrameReader:
    """Takes bytes and gives frames: first bodies one by one (the handshake), then sealed messages.

    A frame that is too long is an error as soon as its length is there, before it is buffered.
    """

    def __init__(self, most: int) -> None:
        self._most = most
        self._buffer = bytearray()
        self._key: bytes | None = None
        self._expected = 1
        self._pieces: list[bytes] = []
        self._gathered = 0

    def feed(self, data: bytes | bytearray) -> None:
        """Takes what has arrived."""
        self._buffer += data

    @property
    def beginning(self) -> bytes:
        """The first bytes in the buffer, from which other protocols (HTTP) can be recognised."""
        return bytes(self._buffer[:8])

    def body(self) -> bytes | None:
        """The next whole body, if it is there. Raises FrameError."""
        buffer = self._buffer
        if len(buffer) < HEADER.size:
            return None
        end = self._frame_end(buffer, 0)
        if len(buffer) < end:
            return None
        found = bytes(buffer[HEADER.size : end])
        del buffer[:end]
        return found

    def begin(self, most: int, key: bytes | None) -> None:
        """From now on frames are messages of up to `most` bytes, sealed if there is a key."""
        self._most = most
        self._key = key

    def messages(self) -> list[Received]:
        """All whole messages that have arrived, with their sizes. Raises FrameError."""
        buffer = self._buffer
        size = len(buffer)
        found: list[Received] = []
        at = 0
        with memoryview(buffer) as view:
            while size - at >= HEADER.size:
                end = self._frame_end(buffer, at)
                if end > size:
                    break
                with view[at + HEADER.size : end] as body:
                    message = self._verify_and_decode(body)
                if message.__class__ is not Piece:
                    found.append((message, end - at))
                elif whole := self._reassemble(message):
                    found.append(whole)
                at = end
        del buffer[:at]
        return found

    def _reassemble(self, piece: Message) -> Received | None:
        """Adds a piece; returns the whole message after its last one."""
        assert isinstance(piece, Piece)
        self._pieces.append(piece.data)
        self._gathered += len(piece.data)
        if self._gathered > MESSAGE_BYTES:
            raise FrameError(f"a message of more than {MESSAGE_BYTES} bytes")
        if not piece.last:
            return None
        size, body = self._gathered, b"".join(self._pieces)
        self._pieces, self._gathered = [], 0
        message = _decode_body(body)[1]
        if isinstance(message, Piece):
            raise FrameError("a piece within pieces")
        return message, size

    def _frame_end(self, buffer: bytearray, at: int) -> int:
        length: int = HEADER.unpack_from(buffer, at)[0]
        if length > self._most:
            raise FrameError(f"a frame of {length} bytes, {self._most} are allowed")
        return at + HEADER.size + length

    def _verify_and_decode(self, body: memoryview) -> Message:
        if self._key is not None:
            sealed = body[:-SEAL_BYTES]
            if not hmac.compare_digest(_compute_mac(self._key, sealed), body[-SEAL_BYTES:]):
                raise FrameError("a frame whose seal is wrong")
            body = sealed
        number, message = _decode_body(body)
        if number != self._expected:
            raise FrameError(f"frame {number} instead of {self._expected}")
        self._expected += 1
        return message


def _decode_body(body: bytes | memoryview) -> tuple[int, Message]:
    try:
        return decode(body)
    except ValueError as error:
        raise FrameError(f"no message: {error}") from error


class FrameWriter:
    """Messages in, frames out: numbered, and sealed if there is a key."""

    def __init__(self, most: int, key: bytes | None = None) -> None:
        self._most = most
        self._key = key
        self._number = 0

    def frame(self, message: Message) -> bytes:
        """The next frame. Raises ValueError, and uses up no number, for what cannot travel."""
        return self.seal(self.body(message), message)

    def body(self, message: Message) -> bytes:
        """The body of the next frame; `seal` makes the frame of it. Raises ValueError for what
        cannot travel."""
        return encode(self._number + 1, message)

    def seal(self, body: bytes, message: Message) -> bytes:
        """The frame of the message whose `body` was made last. Raises ValueError if the frame is
        too long."""
        if self._key is not None:
            body += _compute_mac(self._key, body)
        if len(body) > self._most:
            raise ValueError(f"{type(message).__name__} of {len(body)} bytes cannot be sent")
        self._number += 1
        return HEADER.pack(len(body)) + body
