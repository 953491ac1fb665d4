"""Decode the bytes of a text file: sources, manifests, secrets and data all go through here."""

from __future__ import annotations

import codecs

_BYTE_ORDER_MARKS = (
    (codecs.BOM_UTF32_LE, "utf-32-le"),  # before UTF-16, whose mark is a prefix of this one
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
    (codecs.BOM_UTF8, "utf-8"),
)
_SAMPLE_BYTES = 4096
_NOT_CHARACTER_SETS = frozenset(
    {"idna", "punycode", "unicode-escape", "raw-unicode-escape", "undefined", "utf-7", "charmap"}
)
"""Python codecs that no file is stored in. Some take quadratic time or yield lone surrogates."""


class TextDecodingError(ValueError):
    """The bytes are not text in the expected encoding. `line` counts from 1."""

    def __init__(self, reason: str, line: int) -> None:
        super().__init__(f"line {line}: {reason}")
        self.reason = reason
        self.line = line


def decode_text(data: bytes, encoding: str | None = None, *, keep_line_ends: bool = False) -> str:
    """Return the text of a file without its byte-order mark, with CRLF and CR turned into LF.

    A byte-order mark takes precedence over `encoding`, as it does in browsers. With neither, the
    file is UTF-8, or UTF-16 if its zero bytes show that.
    """
    codec, mark = detect_encoding(data, encoding)
    content = data[len(mark) :]
    try:
        text = content.decode(codec)
    except UnicodeDecodeError as error:
        before = normalize_line_ends(content[: error.start].decode(codec, "replace"))
        reason = f"byte 0x{content[error.start]:02X} is not valid {codec.upper()}"
        raise TextDecodingError(reason, before.count("\n") + 1) from None
    return text if keep_line_ends else normalize_line_ends(text)


def encode_like(text: str, original: bytes) -> bytes:
    """Encode `text` with the encoding, byte-order mark and line ends of the file `original`."""
    codec, mark = detect_encoding(original)
    before = decode_text(original, keep_line_ends=True)
    if 2 * before.count("\r\n") > before.count("\n"):
        text = text.replace("\n", "\r\n")
    return mark + text.encode(codec)


def normalize_line_ends(text: str) -> str:
    """Return `text` with CRLF and CR turned into LF."""
    return text.replace("\r\n", "\n").replace("\r", "\n") if "\r" in text else text


def detect_encoding(data: bytes, encoding: str | None = None) -> tuple[str, bytes]:
    """Return the codec that decodes `data`, and its byte-order mark (empty if it has none)."""
    named = None if encoding is None else codec_name(encoding)
    for mark, codec in _BYTE_ORDER_MARKS:
        if data.startswith(mark):
            return codec, mark
    if named == "utf-16":
        return _unmarked_utf16(data) or "utf-16-le", b""
    return named or _unmarked_utf16(data) or "utf-8", b""


def codec_name(encoding: str) -> str:
    """Return Python's name for a character encoding, or raise TextDecodingError."""
    try:
        name = codecs.lookup(encoding).name
        "a".encode(name)  # rejects codecs such as zlib, which do not convert text
    except (LookupError, ValueError):
        name = "undefined"
    if name in _NOT_CHARACTER_SETS:
        raise TextDecodingError(f"unknown encoding {encoding[:40]!r}", 1)
    return "utf-8" if name == "utf-8-sig" else name


def _unmarked_utf16(data: bytes) -> str | None:
    """Recognize UTF-16 by the zero half of its ASCII characters, always on the same side."""
    sample = data[:_SAMPLE_BYTES]
    if len(data) % 2 or b"\0" not in sample:
        return None
    even, odd = sample[0::2].count(0), sample[1::2].count(0)
    zeros, others = max(even, odd), min(even, odd)
    # A UTF-8 file with a stray zero byte must not qualify.
    if zeros < 2 or zeros * 8 < len(sample) or others * 8 > zeros:
        return None
    return "utf-16-le" if odd > even else "utf-16-be"
