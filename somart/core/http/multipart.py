"""Parsing of forms with files (multipart/form-data, RFC 7578), using python-multipart."""

from __future__ import annotations

from base64 import b64encode

from ..validation.forms import Form
from ..values import Value
from .message import Request, RequestRejected

MAX_PARTS = 2_000
MAX_HEADER_BYTES = 256 * 1024
"""The limit for all parts of a form together. The library parses headers byte by byte."""


def parse_multipart(request: Request) -> Form:
    """Return the fields and files of a form, by name. Raises RequestRejected."""
    from python_multipart.exceptions import FormParserError
    from python_multipart.multipart import Field, File, FormParser, parse_options_header

    boundary = parse_options_header(request.headers[b"content-type"])[1].get(b"boundary")
    if not boundary:
        raise RequestRejected(400, "multipart/form-data without a boundary", closes=False)
    if b"--%b--" % boundary not in request.body:
        raise RequestRejected(400, "the form ends before its last boundary", closes=False)
    _check_limits(request.body, boundary)
    form = Form()

    def on_field(field: Field) -> None:
        name = _decode(field.field_name, "the name of a field")
        form.setdefault(name, []).append(_decode(field.value, f"the field '{name[:100]}'"))

    def on_file(file: File) -> None:
        file.file_object.seek(0)
        content = file.file_object.read()
        if file.file_name or content:  # browsers send an empty part when no file was chosen
            value = file_value(file.file_name, file.content_type, content)
            form.setdefault(_decode(file.field_name, "the name of a field"), []).append(value)

    in_memory = {"MAX_MEMORY_FILE_SIZE": len(request.body) + 1}
    parser = FormParser(
        "multipart/form-data", on_field, on_file, boundary=boundary, config=in_memory
    )
    try:
        parser.write(request.body)
        parser.finalize()
    except FormParserError as error:
        raise RequestRejected(400, f"the form cannot be read: {error}", closes=False) from error
    return form


def _check_limits(body: bytes, boundary: bytes) -> None:
    parts = (b"\r\n" + body).split(b"\r\n--%b\r\n" % boundary, MAX_PARTS + 1)[1:]
    if len(parts) > MAX_PARTS:
        raise RequestRejected(413, f"the form has more than {MAX_PARTS} fields", closes=False)
    if sum(len(part.partition(b"\r\n\r\n")[0]) for part in parts) > MAX_HEADER_BYTES:
        reason = f"the headers of a form's fields have more than {MAX_HEADER_BYTES} bytes"
        raise RequestRejected(413, reason, closes=False)


def _decode(raw: bytes | None, what: str) -> str:
    try:
        return (raw or b"").decode("utf-8")
    except UnicodeDecodeError:
        raise RequestRejected(400, f"{what} is not valid UTF-8", closes=False) from None


def file_value(name: bytes | None, kind: str | None, content: bytes) -> dict[str, Value]:
    """Return a file as a Map: `name`, `type`, `bytes` (size), and `text` or else `base64`."""
    found: dict[str, Value] = {
        "name": (name or b"").decode("utf-8", "replace"),
        "type": kind or "application/octet-stream",
        "bytes": len(content),
    }
    try:
        found["text"] = content.decode("utf-8")
    except UnicodeDecodeError:
        found["base64"] = b64encode(content).decode("ascii")
    return found
