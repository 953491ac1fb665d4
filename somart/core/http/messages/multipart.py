"""Parsing of forms with files (multipart/form-data, RFC 7578), using python-multipart."""

from base64 import b64encode
from collections.abc import Callable, Container, Mapping
from io import BytesIO
from typing import Any, Protocol

from python_multipart.decoders import Base64Decoder, QuotedPrintableDecoder
from python_multipart.exceptions import FormParserError
from python_multipart.multipart import MultipartParser, parse_options_header

from ...validation.forms import DISCARDED, Form, outer_name
from ...values import Value
from ...values.file_names import base_name, extended_file_name
from ...values.media_types import media_type_of
from .incoming_body import too_large
from .message import Request, RequestRejected

MAX_PARTS = 2_000
MAX_HEADER_BYTES = 256 * 1024
"""The limit for all parts of a form together. The library parses headers byte by byte."""

_SLICE_BYTES = 256 * 1024
"""The most that the library gets at once, since it copies what it passes on."""
_DECODERS: dict[bytes, Callable[[Any], Any]] = {
    b"base64": Base64Decoder,
    b"quoted-printable": QuotedPrintableDecoder,
}
_UNFINISHED = "the form ends before its last boundary"


class FileSink(Protocol):
    """Takes the files of a form that are not to be held in memory, one after another."""

    def begin(self, field: str) -> bool:
        """Return whether it takes the file of a field."""

    def write(self, data: bytes) -> None: ...

    def end(self, is_kept: bool) -> Value:
        """Return the file's `content`."""


class _Part:
    """The content of one part. `write` and `finalize` are what the library's decoders call."""

    def __init__(self, headers: dict[bytes, bytes], sink: FileSink | None) -> None:
        options = parse_options_header(headers.get(b"content-disposition"))[1]
        self.has_name = b"name" in options
        self.field = _decode(options.get(b"name", b""), "the name of a field")
        self.filename = _file_name(headers)
        self.type = headers.get(b"content-type", b"").decode("latin-1")
        self.sink = sink if self.filename is not None and sink and sink.begin(self.field) else None
        self.buffer = BytesIO()
        self.size = 0
        self.is_discarded = False

    def write(self, data: bytes) -> int:
        if not self.is_discarded:
            (self.sink or self.buffer).write(data)
        self.size += len(data)
        return len(data)

    def finalize(self) -> None:
        pass


class FormReader:
    """Parses a form as it arrives. Its methods raise RequestRejected.

    The files of the fields in `binary` keep their bytes, instead of becoming text or Base64. `held`
    counts the bytes of the parts that the `sink` has not taken. If `most` is set, a file that
    would take the form beyond that size is discarded, and the other fields are still read.
    """

    def __init__(
        self, request: Request, binary: Container[str] = (), sink: FileSink | None = None
    ) -> None:
        self._binary, self._sink = binary, sink
        self._form = Form()
        self.most = self._file_bytes = 0
        self._headers: dict[bytes, bytes] = {}
        self._name, self._value = bytearray(), bytearray()
        self._parts = self._header_bytes = self.held = 0
        self._is_complete, self._has_names = False, True
        self._part: _Part
        self._writer: Any = None
        callbacks: Any = {
            "on_header_field": lambda data, start, end: self._add(self._name, data[start:end]),
            "on_header_value": lambda data, start, end: self._add(self._value, data[start:end]),
            "on_header_end": self._end_header,
            "on_headers_finished": self._begin_part,
            "on_part_data": self._add_content,
            "on_part_end": self._end_part,
            "on_end": self._end,
        }
        try:
            self._parser: Any = MultipartParser(_boundary_of(request), callbacks)
        except FormParserError as error:
            raise _unreadable(error) from error

    def feed(self, data: bytes) -> None:
        try:
            for start in range(0, len(data), _SLICE_BYTES):
                self._parser.write(data[start : start + _SLICE_BYTES])
        except FormParserError as error:
            raise _unreadable(error) from error

    def finish(self) -> Form:
        """Return the fields and files by name."""
        self._parser = None  # its callbacks would keep the content until a garbage collection
        if not self._is_complete:
            raise RequestRejected(400, _UNFINISHED, closes=False)
        if not self._has_names:
            raise _unreadable(FormParserError("a part has no name in its Content-Disposition"))
        return self._form

    def _add(self, text: bytearray, data: bytes) -> None:
        text += data
        self._header_bytes += len(data)
        if self._header_bytes > MAX_HEADER_BYTES:
            reason = f"the headers of a form's fields have more than {MAX_HEADER_BYTES} bytes"
            raise RequestRejected(413, reason, closes=False)

    def _end_header(self) -> None:
        self._headers[bytes(self._name).lower()] = bytes(self._value).strip(b" \t")
        self._header_bytes += len(b": \r\n")
        self._name, self._value = bytearray(), bytearray()

    def _begin_part(self) -> None:
        self._parts += 1
        if self._parts > MAX_PARTS:
            raise RequestRejected(413, f"the form has more than {MAX_PARTS} fields", closes=False)
        headers, self._headers = self._headers, {}
        self._part = _Part(headers, self._sink)
        self._has_names &= self._part.has_name
        decoder = _DECODERS.get(headers.get(b"content-transfer-encoding", b"").lower())
        self._writer = self._part if decoder is None else decoder(self._part)

    def _add_content(self, data: bytes, start: int, end: int) -> None:
        self.held += 0 if self._part.sink else end - start
        if self.most and self.held > self.most:
            raise too_large(self.most)
        if self.most and self._part.sink:
            size = self.held + self._file_bytes + self._part.size + end - start
            self._part.is_discarded |= size > self.most
        self._writer.write(data[start:end])

    def _end_part(self) -> None:
        self._writer.finalize()
        part, content = self._part, self._part.buffer.getvalue()
        is_chosen = bool(part.filename or part.size)  # else a browser's empty file control
        value: Value
        if part.filename is None:
            value = _decode(content, f"the field '{part.field[:100]}'")
        elif part.sink is not None and part.is_discarded:
            part.sink.end(False)
            value = {**file_value(part.filename, part.type, part.size, None), DISCARDED: True}
        elif part.sink is not None:
            self._file_bytes += part.size
            value = file_value(part.filename, part.type, part.size, part.sink.end(is_chosen))
        elif outer_name(part.field) in self._binary:
            value = file_value(part.filename, part.type, part.size, content)
        else:
            value = _untyped_file(part.filename, part.type, content)
        if is_chosen or part.filename is None:
            self._form.setdefault(part.field, []).append(value)

    def _end(self) -> None:
        self._is_complete = True


def parse_multipart(request: Request, binary: Container[str] = ()) -> Form:
    """Return the fields and files of a form that is in memory. Raises RequestRejected."""
    if b"--%b--" % _boundary_of(request) not in request.body:
        raise RequestRejected(400, _UNFINISHED, closes=False)
    reader = FormReader(request, binary)
    reader.feed(request.body)
    return reader.finish()


def _boundary_of(request: Request) -> bytes:
    boundary = parse_options_header(request.headers[b"content-type"])[1].get(b"boundary")
    if not boundary:
        raise RequestRejected(400, "multipart/form-data without a boundary", closes=False)
    return boundary


def _unreadable(error: FormParserError) -> RequestRejected:
    return RequestRejected(400, f"the form cannot be read: {error}", closes=False)


def _decode(raw: bytes, what: str) -> str:
    try:
        return raw.decode("utf-8")
    except UnicodeDecodeError:
        raise RequestRejected(400, f"{what} is not valid UTF-8", closes=False) from None


def raw_file_value(request: Request, size: int, content: Value) -> dict[str, Value]:
    """Return the `file_value` of a body that is one file."""
    kind = request.headers.get(b"content-type", b"").decode("latin-1").strip()
    return file_value(_file_name(request.headers) or b"", kind, size, content)


def _file_name(headers: Mapping[bytes, bytes]) -> bytes | None:
    """Return the name in `Content-Disposition`. The library ignores a `filename*`."""
    header = headers.get(b"content-disposition", b"")
    extended = extended_file_name(header.decode(errors="replace"))
    return extended.encode() if extended else parse_options_header(header)[1].get(b"filename")


def file_value(name: bytes, kind: str, size: int, content: Value) -> dict[str, Value]:
    """Return a file for a parameter of type `File` or `Bytes`."""
    return {**_description(name, kind, size), "content": content}


def _untyped_file(name: bytes, kind: str, content: bytes) -> dict[str, Value]:
    """Return a file as a Map: `name`, `type`, `bytes` (size), and `text` or else `base64`."""
    file = _description(name, kind, len(content))
    try:
        return {**file, "text": content.decode("utf-8")}
    except UnicodeDecodeError:
        return {**file, "base64": b64encode(content).decode("ascii")}


def _description(name: bytes, kind: str, size: int) -> dict[str, Value]:
    # The client chose the name, so the guessed type is as untrusted as one that it declares.
    file_name = base_name(name.decode("utf-8", "replace"))
    return {"name": file_name, "type": kind or media_type_of(file_name), "bytes": size}
