"""Decode the bytes of a text file: sources, manifests, secrets and data all go through here."""

import codecs
import json
import re
from collections.abc import Iterable

lazy import chardet  # takes 70 ms, which Unicode never pays
lazy import webencodings  # type: ignore[import-untyped]

_MARKED = ("utf-8-sig", "utf-16", "utf-32")
"""The codecs of data that begins with a byte-order mark. They remove it."""
_CODE_PAGES = (
    *(f"cp{number}" for number in (*range(1250, 1259), 850, 874, 932, 949)),
    *("gb18030", "big5", "euc-jp", "koi8-r", "iso8859-2", "mac-roman"),
)
"""What spreadsheets write. Rarer candidates would often win by chance in a short file."""
_SAMPLE_BYTES = 100_000
_WESTERN_SYMBOL = re.compile(
    r"[€‘’“”•–—…°±²µ½×¢§©®™\xa0]|[£¼¾](?![A-Za-z]{2})|¥(?=[0-9 ])|(?<=[0-9 ])º"
    r"|(?<=m)³(?![a-z])".encode("cp1252")
)
"""Symbols tell nothing about a language, so with only these, any code page may win the guess."""
_NOT_ASCII = re.compile(rb"[\x80-\xff]+")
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

    It is Unicode unless an `encoding` is named. Raises TextDecodingError.
    """
    codec = codec_of(data, encoding)
    try:
        text = data.decode(codec)
    except UnicodeDecodeError as error:
        before = normalize_line_ends(error.object[: error.start].decode(codec, "replace"))
        name = codec.removesuffix("-sig").upper()
        reason = f"byte 0x{error.object[error.start]:02X} is not valid {name}"
        raise TextDecodingError(reason, before.count("\n") + 1) from None
    return text if keep_line_ends else normalize_line_ends(text)


def encode_like(text: str, original: bytes) -> bytes:
    """Encode `text` with the encoding, byte-order mark and line ends of the file `original`."""
    before = decode_text(original, keep_line_ends=True)
    if 2 * before.count("\r\n") > before.count("\n"):
        text = text.replace("\n", "\r\n")
    return text.encode(codec_of(original))


def normalize_line_ends(text: str) -> str:
    """Return `text` with CRLF and CR turned into LF."""
    return text.replace("\r\n", "\n").replace("\r", "\n") if "\r" in text else text


def codec_of(data: bytes, encoding: str | None = None) -> str:
    """Return the codec for `data`. As in browsers, a byte-order mark overrides `encoding`."""
    named = None if encoding is None else codec_name(encoding)
    unicode_form = json.detect_encoding(data)
    if unicode_form in _MARKED:
        return unicode_form
    # A single zero byte is a stray one, or the start of binary data.
    return named or (unicode_form if data.count(0, 0, 4) > 1 else "utf-8")


def codec_name(encoding: str) -> str:
    """Return the codec for a WHATWG label or a name of Python's, or raise TextDecodingError.

    The labels mean what people's files contain: "shift_jis" includes the characters of Windows.
    """
    try:
        labelled = webencodings.lookup(encoding)
        name = codecs.lookup(labelled.codec_info.name if labelled else encoding).name
        "a".encode(name)  # rejects codecs such as zlib, which do not convert text
    except LookupError, ValueError:
        name = "undefined"
    if name in _NOT_CHARACTER_SETS:
        raise TextDecodingError(f"unknown encoding {encoding[:40]!r}", 1)
    return "utf-8" if name == "utf-8-sig" else name


def guess_encoding(lines: Iterable[bytes]) -> str:
    """Return the likeliest encoding of a body that names none."""
    sample = non_ascii_sample(lines)
    if is_mostly_utf8(sample):
        return "utf-8"
    if _WESTERN_SYMBOL.sub(b"", sample).isascii():
        return "Windows-1252"
    return next((name for name, _ in ranked_code_pages(sample)), "utf-8")


def non_ascii_sample(lines: Iterable[bytes]) -> bytes:
    """Return the first lines that are not ASCII. The others are the same in every code page."""
    sample = b""
    for line in lines:
        if not line.isascii():
            sample += line[:_SAMPLE_BYTES]
            if len(sample) >= _SAMPLE_BYTES:
                break
    return sample


def is_mostly_utf8(sample: bytes) -> bool:
    """Return True also for damaged UTF-8, whose intact characters any code page would garble."""
    runs = _NOT_ASCII.findall(sample)
    return 10 * sum("\ufffd" not in run.decode(errors="replace") for run in runs) >= len(runs)


def ranked_code_pages(sample: bytes) -> list[tuple[str, float]]:
    """Return the possible code pages with their scores, the most likely first."""
    ranking = chardet.detect_all(sample, ignore_threshold=True, include_encodings=_CODE_PAGES)
    return [(guess["encoding"], guess["confidence"]) for guess in ranking if guess["encoding"]]
