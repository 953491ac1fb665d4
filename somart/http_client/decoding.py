"""Decode a response body: its content encodings in bounded steps, then its character set."""

import codecs
import re
import zlib
from collections.abc import Iterator
from email.message import Message

from ..core.base.text_decoding import TextDecodingError, codec_of, guess_encoding
from ..core.values.media_types import essence, is_json

ACCEPTED_ENCODINGS = "gzip, deflate"

_CHUNK_BYTES = 64 * 1024
_MAX_LAYERS = 4
_GZIP_MAGIC = b"\x1f\x8b"
_COMPRESSED = frozenset({"gzip", "x-gzip", "deflate"})
_UNSUPPORTED = frozenset({"br", "zstd", "compress", "x-compress"})
"""Other names are ignored, as browsers ignore them: servers send `utf-8` and `none`."""
_MARKUP_CHARSET = re.compile(
    rb"""<(?:\?xml[^>]*?encoding|meta[^>]*?charset)=["']?(?!utf)([\w-]+)""", re.IGNORECASE
)
"""Unicode needs no declaration, and markup that says `utf-16` in single bytes is wrong."""
_PROLOG_BYTES = 1024


class BodyDecodingError(ValueError):
    """The body cannot be decompressed, or it ends early."""


class Decompressor:
    """A streaming decoder for a `Content-Encoding`. Each layer holds one small chunk at a time."""

    def __init__(self, content_encoding: str) -> None:
        self._names = [name.strip() for name in reversed(content_encoding.lower().split(","))]
        self._layers = [_Layer(name) for name in self._names if name in _COMPRESSED]

    def feed(self, data: bytes) -> Iterator[bytes]:
        """Yield the decoded chunks. Raises BodyDecodingError.

        A step without output yields an empty chunk, so that the caller can enforce its timeout.
        """
        if unsupported := _UNSUPPORTED.intersection(self._names):
            raise BodyDecodingError(f"the Content-Encoding {min(unsupported)} is not supported")
        if len(self._layers) > _MAX_LAYERS:
            raise BodyDecodingError(f"the body is compressed more than {_MAX_LAYERS} times")
        yield from self._through(0, data)

    def _through(self, index: int, data: bytes) -> Iterator[bytes]:
        if index == len(self._layers) or not data:
            yield data
            return
        for chunk in self._layers[index].feed(data):
            yield from self._through(index + 1, chunk)

    def finish(self) -> None:
        """Raise BodyDecodingError if a compressed stream has begun and not ended."""
        if not all(layer.complete for layer in self._layers):
            raise BodyDecodingError("the compressed body ends before its end marker")


class _Layer:
    """One gzip or deflate stream. A gzip stream may have several members (RFC 1952)."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._stream: zlib._Decompress | None = None
        self._head = b""
        """The first byte of a stream, held back because detecting the format takes two."""

    @property
    def complete(self) -> bool:
        return not self._head if self._stream is None else self._stream.eof

    def feed(self, data: bytes) -> Iterator[bytes]:
        while data:
            if self._stream is None or self._stream.eof:
                data, self._head = self._head + data, b""
                if self._stream is not None:
                    data = data.lstrip(b"\0\r\n")  # padding after a member
                if len(data) < len(_GZIP_MAGIC):
                    self._head = data
                    yield b""
                    return
                self._stream = zlib.decompressobj(self._window_bits(data))
            yield from self._inflate(self._stream, data)
            data = self._stream.unused_data

    def _inflate(self, stream: zlib._Decompress, data: bytes) -> Iterator[bytes]:
        while True:
            try:
                chunk = stream.decompress(data, _CHUNK_BYTES)
            except zlib.error as error:
                raise BodyDecodingError(f"the body is not valid {self._name}: {error}") from None
            yield chunk
            data = stream.unconsumed_tail
            if stream.eof or (not data and len(chunk) < _CHUNK_BYTES):
                return

    def _window_bits(self, head: bytes) -> int:
        if self._name != "deflate":
            return zlib.MAX_WBITS | 16
        has_zlib_header = head[0] & 0x0F == zlib.DEFLATED and int.from_bytes(head[:2]) % 31 == 0
        return zlib.MAX_WBITS if has_zlib_header else -zlib.MAX_WBITS  # some servers omit it


def body_text(data: bytes, content_type: str) -> str | None:
    """Return a body as a string, or None if it is binary.

    As in browsers, a byte that is not valid in the charset of a textual type spoils only itself.
    """
    header = Message()
    header["Content-Type"] = content_type
    media = essence(content_type)
    is_text = media.startswith("text/") or media.endswith(("json", "xml", "javascript"))
    in_markup = media.endswith(("xml", "html")) and _MARKUP_CHARSET.search(data, 0, _PROLOG_BYTES)
    try:
        codec = codec_of(
            data, header.get_content_charset(in_markup[1].decode() if in_markup else "")
        )
    except TextDecodingError:  # no charset, or an unknown one
        is_utf8 = is_json(media) or not is_text
        codec = codec_of(data, "utf-8" if is_utf8 else guess_encoding(data.splitlines(True)))
    decoder = codecs.getincrementaldecoder(codec)("replace" if is_text else "strict")
    try:
        return decoder.decode(data, True)
    except UnicodeError:
        return None
