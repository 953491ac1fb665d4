"""Forms with files (multipart/form-data, RFC 7578), read by python-multipart."""

from __future__ import annotations

from base64 import b64encode

from ..validation.handler_signature import Form
from ..values import Value
from .message import Request, RequestRejected

MAX_FIELDS = 1_000
"""Of one form: each is an object in memory."""


def parse_multipart(request: Request) -> Form:
    """The fields and files of a form, by name. Raises Refused."""
    from python_multipart.exceptions import FormParserError
    from python_multipart.multipart import Field, File, FormParser, parse_options_header

    boundary = parse_options_header(request.headers[b"content-type"])[1].get(b"boundary")
    if not boundary:
        raise RequestRejected(400, "multipart/form-data without a boundary", closes=False)
    if b"--%b--" % boundary not in request.body:
        raise RequestRejected(400, "the form ends before its last boundary", closes=False)
    form = Form()

    def take(name: bytes | None, value: Value) -> None:
        if len(form) >= MAX_FIELDS:
            raise RequestRejected(413, f"a form of more than {MAX_FIELDS} fields", closes=False)
        form.setdefault((name or b"").decode("utf-8", "replace"), []).append(value)

    def on_field(field: Field) -> None:
        take(field.field_name, (field.value or b"").decode("utf-8", "replace"))

    def on_file(file: File) -> None:
        file.file_object.seek(0)
        take(
            file.field_name, file_value(file.file_name, file.content_type, file.file_object.read())
        )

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


def file_value(name: bytes | None, kind: str | None, content: bytes) -> dict[str, Value]:
    """A file as a Map: `name`, `type`, `bytes` (how many), and `text` or, for others, `base64`."""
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
