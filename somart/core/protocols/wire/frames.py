"""Bus framing: a length (u32, big-endian), a body, and a MAC if the link has a key.

The body is msgpack, `[sequence number, message]`. The MAC is an HMAC-SHA256 of the body, truncated
to 16 bytes, with a key specific to the link and direction. Because it covers the sequence number,
an attacker cannot insert, modify, drop or replay a frame undetected. The MAC provides no
confidentiality; TLS does.
"""

import hmac
from struct import Struct

from .messages import Fragment, Message, decode, encode

HEADER = Struct(">I")
SEAL_BYTES = 16

MESSAGE_BYTES = 256 * 1024 * 1024
"""The maximum size of a reassembled message. It leaves room for transactions stored by versions
that had no size limit.
"""

Received = tuple[Message, int]
"""A message and its size on the wire, in bytes."""


class FrameError(Exception):
    """An invalid frame was received, and the link must be closed. The message is for the log."""


def frame(body: bytes) -> bytes:
    """Prefix `body` with its length."""
    return HEADER.pack(len(body)) + body


def _compute_mac(key: bytes, body: bytes | memoryview) -> bytes:
    return hmac.digest(key, body, "sha256")[:SEAL_BYTES]


class FrameReader:
    """An incremental frame parser: raw bodies during the handshake, then verified messages.

    An oversized frame is rejected as soon as its length arrives, before it is buffered.
    """

    def __init__(self, most: int) -> None:
        self._most = most
        self._buffer = bytearray()
        self._key: bytes | None = None
        self._expected = 1
        self._chunks: list[bytes] = []
        self._gathered = 0

    def feed(self, data: bytes | bytearray) -> None:
        """Buffer received bytes."""
        self._buffer += data

    @property
    def beginning(self) -> bytes:
        """The first buffered bytes, used to detect other protocols such as HTTP."""
        return bytes(self._buffer[:8])

    def body(self) -> bytes | None:
        """Return the next complete body, or None. Raises FrameError."""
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
        """Switch to messages of up to `most` bytes, with a MAC if `key` is given."""
        self._most = most
        self._key = key

    def messages(self) -> list[Received]:
        """Return all complete messages received, with their sizes. Raises FrameError."""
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
                if message.__class__ is not Fragment:
                    found.append((message, end - at))
                elif whole := self._reassemble(message):
                    found.append(whole)
                at = end
        del buffer[:at]
        return found

    def _reassemble(self, chunk: Message) -> Received | None:
        """Add a fragment, and return the whole message if it was the last one."""
        assert isinstance(chunk, Fragment)
        self._chunks.append(chunk.data)
        self._gathered += len(chunk.data)
        if self._gathered > MESSAGE_BYTES:
            raise FrameError(f"message exceeds {MESSAGE_BYTES} bytes")
        if not chunk.last:
            return None
        size, body = self._gathered, b"".join(self._chunks)
        self._chunks, self._gathered = [], 0
        message = _decode_body(body)[1]
        if isinstance(message, Fragment):
            raise FrameError("nested message chunk")
        return message, size

    def _frame_end(self, buffer: bytearray, at: int) -> int:
        length: int = HEADER.unpack_from(buffer, at)[0]
        if length > self._most:
            raise FrameError(f"frame of {length} bytes exceeds the limit of {self._most}")
        return at + HEADER.size + length

    def _verify_and_decode(self, body: memoryview) -> Message:
        if self._key is not None:
            sealed = body[:-SEAL_BYTES]
            if not hmac.compare_digest(_compute_mac(self._key, sealed), body[-SEAL_BYTES:]):
                raise FrameError("invalid frame MAC")
            body = sealed
        number, message = _decode_body(body)
        if number != self._expected:
            raise FrameError(f"received frame {number}, expected {self._expected}")
        self._expected += 1
        return message


def _decode_body(body: bytes | memoryview) -> tuple[int, Message]:
    try:
        return decode(body)
    except ValueError as error:
        raise FrameError(f"invalid message: {error}") from error


class FrameWriter:
    """Encodes messages as numbered frames, with a MAC if there is a key."""

    def __init__(self, most: int, key: bytes | None = None) -> None:
        self._most = most
        self._key = key
        self._number = 0

    def frame(self, message: Message) -> bytes:
        """Return the next frame for `message`.

        Raises ValueError, without consuming a sequence number, if the message cannot be sent.
        """
        return self.seal(self.body(message), message)

    def body(self, message: Message) -> bytes:
        """Encode the next frame's body, for `seal`. Raises ValueError if that is impossible."""
        return encode(self._number + 1, message)

    def seal(self, body: bytes, message: Message) -> bytes:
        """Return the frame for the most recent `body`. Raises ValueError if it is too long."""
        if self._key is not None:
            body += _compute_mac(self._key, body)
        if len(body) > self._most:
            raise ValueError(f"{type(message).__name__} of {len(body)} bytes cannot be sent")
        self._number += 1
        return HEADER.pack(len(body)) + body
