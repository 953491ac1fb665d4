"""The `files` option of `http_request`: a multipart form, as browsers send it (RFC 7578)."""

from base64 import b64decode
from binascii import Error as NotBase64
from collections.abc import Mapping
from typing import Any

from ..core.errors import type_error
from ..core.values.string_format import text
from ..core.values.value_types import Value
from .file_bodies import outgoing_content

CALL = "http_request: `files`"
_UNNAMED = "upload"
_FIELDS = ("name", "filename", "type", "content_type", "content", "text", "base64")

Part = tuple[str, tuple[str, bytes, str | None]]
"""A field name with its file's name, content and media type, in the form that httpx takes."""


def parts_of(given: Value) -> list[Part]:
    """Return the parts for a Map of fields to files or Lists of files. Raises SomaError."""
    if type(given) is not dict:
        raise type_error(f"{CALL} is a Map of fields and their files")
    uploads = []
    for field, values in given.items():
        items = values if type(values) is list else [values]
        uploads += [(field, _file(field, item)) for item in items if item is not None]
    return uploads


def _file(field: str, value: Value) -> tuple[str, bytes, str | None]:
    """Return a file's name, content and type, given bare content or a Map like an upload."""
    if type(value) is not dict:
        return _UNNAMED, _content(value), None
    contents = [name for name in ("content", "text", "base64") if value.get(name) is not None]
    unknown = [name for name in value if name not in (*_FIELDS, "bytes")]
    if len(contents) != 1 or unknown:
        raise type_error(
            f"{CALL}: the file of `{field}` has `filename`, `type` and one of `content`, `text` and"
            f" `base64`{f', and no `{unknown[0]}`' if unknown else ''}"
        )
    value = {"type": value.get("content_type"), **value}  # as a `File` calls it
    name = value.get("filename") or value.get("name") or _UNNAMED
    return text(name), _unpacked(field, value, contents[0]), _type(value)


def _unpacked(field: str, value: Mapping[str, Any], kind: str) -> bytes:
    if kind != "base64":
        return _content(outgoing_content(value[kind]))
    try:
        return b64decode(text(value[kind]), validate=True)
    except NotBase64, ValueError:
        raise type_error(f"{CALL}: the `base64` of `{field}` is none") from None


def _content(value: Value) -> bytes:
    return value if isinstance(value, bytes) else text(value).encode()


def _type(value: Mapping[str, Any]) -> str | None:
    found = value.get("type")
    return None if found is None else text(found)
