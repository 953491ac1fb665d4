"""The option `files` of `http_request`: a form with files, as browsers send it (RFC 7578)."""

from __future__ import annotations

from base64 import b64decode
from binascii import Error as NotBase64
from collections.abc import Mapping
from typing import Any

from ..errors import type_error
from ..values.string_format import text
from ..values.value_types import Value

CALL = "http_request: `files`"
_UNNAMED = "upload"
_FIELDS = ("name", "filename", "type", "content", "text", "base64")

Part = tuple[str, tuple[str, bytes, str | None]]
"""The name of a field; of its file the name, the content and the type, as httpx takes them."""


def parts_of(given: Value) -> list[Part]:
    """The files by their fields; a List stands for several of the same one. Raises SomaError."""
    if type(given) is not dict:
        raise type_error(f"{CALL} is a Map of fields and their files")
    return [
        (field, _file(field, value))
        for field, values in given.items()
        for value in (values if type(values) is list else [values])
        if value is not None
    ]


def _file(field: str, value: Value) -> tuple[str, bytes, str | None]:
    """A file is its content, or a Map that says more: a file that a form has brought is one."""
    if type(value) is not dict:
        return _UNNAMED, _content(value), None
    contents = [name for name in ("content", "text", "base64") if value.get(name) is not None]
    unknown = [name for name in value if name not in (*_FIELDS, "bytes")]
    if len(contents) != 1 or unknown:
        raise type_error(
            f"{CALL}: the file of `{field}` has `filename`, `type` and one of `content`, `text` and"
            f" `base64`{f', and no `{unknown[0]}`' if unknown else ''}"
        )
    name = value.get("filename") or value.get("name") or _UNNAMED
    return text(name), _unpacked(field, value, contents[0]), _type(value)


def _unpacked(field: str, value: Mapping[str, Any], kind: str) -> bytes:
    if kind != "base64":
        return _content(value[kind])
    try:
        return b64decode(text(value[kind]), validate=True)
    except (NotBase64, ValueError):
        raise type_error(f"{CALL}: the `base64` of `{field}` is none") from None


def _content(value: Value) -> bytes:
    return value if type(value) is bytes else text(value).encode()


def _type(value: Mapping[str, Any]) -> str | None:
    found = value.get("type")
    return None if found is None else text(found)
