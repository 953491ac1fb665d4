"""The `content` of a `File` whose bytes are stored in chunks (design/files.md).

It is a variant of a type that no program can declare, so every version stores and forwards it
unchanged, and no client can send one. It equals its Bytes, and has no printed form.
"""

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import NamedTuple

from ..errors import UnreadFile
from .string_format import text
from .value_types import FILE_TYPE, Lambda, Value, Variant, is_content

VARIANT_NAME = "chunks"
ID_PREFIX = "soma-file-1-"
"""The start of a file's id, with the number of its storage format."""

_ID = re.compile(ID_PREFIX + "[0-9a-f]{32}")


class FileReference(NamedTuple):
    """A stored file's `id`, its `size` in bytes and its SHA-256 `digest` in hex."""

    id: str
    size: int
    digest: str

    def as_value(self) -> Variant:
        return Variant(FILE_TYPE, VARIANT_NAME, tuple(self))


def reference_of(content: Value) -> FileReference | None:
    """Return the reference that a value is, or None for any other value."""
    is_reference = type(content) is Variant and content.type_name == FILE_TYPE
    return FileReference(*content.items) if is_reference else None


def referenced_files(value: Value, in_strings: bool = False) -> Iterator[str]:
    """Yield the id of each file in a value. `in_strings` also finds those in encoded values."""
    pending = [value]
    while pending:
        kind = type(item := pending.pop())
        if kind is dict:
            pending += item.values()
        elif kind is list or kind is tuple:
            pending += item
        elif kind is Variant and item.type_name == FILE_TYPE:
            yield item.items[0]
        elif kind is Variant:
            pending += item.items or (item.fields or {}).values()
        elif kind is str and in_strings and ID_PREFIX in item:
            yield from _ID.findall(item)


def replace_references(value: Value, convert: Callable[[Variant], Value]) -> Value:
    """Return a copy of a value in which each reference is converted."""
    if type(value) is Variant:
        if value.type_name == FILE_TYPE:
            return convert(value)
        return value.with_payload(replace_references(value.payload, convert))
    if type(value) is dict:
        return {name: replace_references(item, convert) for name, item in value.items()}
    return [replace_references(item, convert) for item in value] if type(value) is list else value


def is_file_value(value: Value) -> bool:
    """Return whether a value has the fields of a `File`."""
    if type(value) is not dict or not is_content(value.get("content")):
        return False
    return type(value.get("name")) is str and type(value.get("content_type")) is str


def content_of(file: Value) -> bytes | FileReference:
    """Return the `content` of a value for which `is_file_value` holds."""
    content: bytes | FileReference = reference_of(file["content"]) or file["content"]
    return content


def size_of(content: bytes | FileReference) -> int:
    return len(content) if isinstance(content, bytes) else content.size


def file_values(value: Value) -> Iterator[dict[str, Value]]:
    """Yield each `File` in a value, whether streamed or not."""
    pending = [value]
    while pending:
        kind = type(item := pending.pop())
        if kind is dict and is_file_value(item):
            yield item
        elif kind is dict:
            pending += item.values()
        elif kind is list:
            pending += item
        elif kind is Variant:
            pending += item.items or (item.fields or {}).values()


def replace_contents(value: Value, convert: Callable[[Value], Value]) -> Value:
    """Return a copy of a value in which the `content` of each `File` is converted."""
    if is_file_value(value):
        return {**value, "content": convert(value["content"])}
    if type(value) is Variant and (value.items or value.fields):
        parts = value.payload.items()
        return value.with_payload({name: replace_contents(part, convert) for name, part in parts})
    if type(value) is dict:
        return {name: replace_contents(item, convert) for name, item in value.items()}
    return [replace_contents(item, convert) for item in value] if type(value) is list else value


def described(value: Value) -> Value:
    """Replace each reference by a String for operators, which cannot be taken for Base64."""
    return replace_references(value, _description) if any(referenced_files(value)) else value


def _description(content: Variant) -> str:
    file = FileReference(*content.payload.values())
    return f"<{file.size} bytes, sha256:{file.digest}>"


def described_text(value: Value) -> str:
    """Return the printed form for a log or a digest, which must not fail for a streamed file."""
    try:
        return text(value)
    except UnreadFile:
        return text(described(value))


@dataclass(frozen=True)
class FileSource:
    """The body of `send_file`, which is read after the commit. Programs see it as a Lambda."""

    content: bytes | FileReference

    def __call__(self, _argument: Value) -> None:
        """Do nothing, since only the server can read the file."""


def file_source(body: Value) -> FileSource | None:
    source: Callable[[Value], Value] | None = body.fn if type(body) is Lambda else None
    return source if isinstance(source, FileSource) else None
