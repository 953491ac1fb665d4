"""The builtins for a `File`, and reads of a `content` that may be in chunks (design/files.md)."""

import re
from urllib.parse import quote

from ..base.pacing import in_parts
from ..errors import invalid_value, type_error
from ..txn.slots.file_store import current_files, loaded, loaded_async
from ..txn.transaction import CURRENT, waiting
from ..values.file_references import FileSource, content_of, is_file_value, reference_of, size_of
from ..values.media_types import UNKNOWN_TYPE, media_type_of
from ..values.response_marker import STATUS
from ..values.value_types import Lambda, Value
from .containers.lists import slice_
from .texts.digests import encoded_digest, sha256
from .texts.strings import len_
lazy from ..executor.app import current_app
lazy from ..executor.file_transfer import joined_content

_MEDIA_TYPE = re.compile(r"[\w.+-]{1,100}/[\w.+-]{1,100}( ?;[ -~]{0,200})?", re.ASCII)
_LONGEST_NAME = 255
_UNTRUSTED = {"X-Content-Type-Options": "nosniff", "Content-Security-Policy": "sandbox"}
"""A client chose the content and its type, so it must run no script on the program's origin."""


def send_file(file: Value, *_: Value) -> dict[str, Value]:
    """Build a response that sends a File as an attachment, with support for ranges."""
    if not is_file_value(file):
        raise type_error("send_file(file) takes a File, with `name`, `content_type` and `content`")
    name, content = file["name"], content_of(file)
    if type(content) is not bytes and CURRENT.get(None) is not None:
        current_files()  # fail now, and not in the middle of the response
    return {
        STATUS: 200,
        "_body": Lambda("", FileSource(content)),
        "Content-Type": safe_media_type(file),
        "Content-Disposition": attachment(name[-_LONGEST_NAME:]) if name else "attachment",
        **_UNTRUSTED,
    }


def safe_media_type(file: Value) -> str:
    """Return the type of a File if it is fit for a header, since a client may have chosen it."""
    declared: str = file["content_type"]
    return declared if _MEDIA_TYPE.fullmatch(declared) else UNKNOWN_TYPE


def media_type(name: Value, *_: Value) -> str:
    """Return the media type that the extension of a file name stands for."""
    if type(name) is not str:
        raise type_error("media_type(name) takes a String")
    return media_type_of(name)


def file_info(file: Value, *_: Value) -> Value:
    """Return the name, type and size of a File, or `()` for `()`. No chunk is read."""
    if file is None:
        return None
    if not is_file_value(file):
        raise type_error("file_info(file) takes a File, with `name`, `content_type` and `content`")
    size = size_of(content_of(file))
    return {"name": file["name"], "content_type": file["content_type"], "size": size}


async def join_files(parts: Value, *_: Value) -> Value:
    """Return a File with the contents of all parts, and the name and type of the first."""
    if type(parts) is not list or not all(map(is_file_value, parts)):
        raise type_error("join_files(parts) takes a List of Files")
    if not parts:
        raise invalid_value("join_files(parts) needs at least one part")
    first = parts[0]
    contents = [content for content in map(content_of, parts) if size_of(content)]
    if contents == [content_of(first)]:  # nothing is added, so the chunks can be shared
        content = first["content"]
    else:
        async with waiting():
            content = await joined_content(current_app(), contents)
    return {"name": first["name"], "content_type": first["content_type"], "content": content}


def attachment(filename: str) -> str:
    """Return the `Content-Disposition` that makes browsers save a body under a name (RFC 6266)."""
    escaped = in_parts(lambda part: quote(part, safe="", errors="replace"), filename)
    parameter = f'="{filename}"' if escaped == filename else f"*=UTF-8''{escaped}"
    return f"attachment; filename{parameter}"


def file_content(content: Value) -> Value:
    """Evaluate `file.content`, given the stored field."""
    return loaded(content)


async def file_content_async(content: Value) -> Value:
    return await loaded_async(content)


def file_slice(content: Value, start: Value, end: Value = None) -> Value:
    """Evaluate `slice(file.content, start, end)`, and read only the chunks in that range."""
    if reference_of(content) is None:
        return slice_(content, start, end)
    return loaded(content, _checked_range(start, end))


async def file_slice_async(content: Value, start: Value, end: Value = None) -> Value:
    if reference_of(content) is None:
        return slice_(content, start, end)
    return await loaded_async(content, _checked_range(start, end))


def _checked_range(start: Value, end: Value) -> slice:
    slice_(b"", start, end)  # fails as it would for Bytes in memory
    return slice(start, end)


def file_size(content: Value) -> Value:
    """Evaluate `len(file.content)` without reading chunks."""
    reference = reference_of(content)
    return len_(content) if reference is None else reference.size


def file_sha256(content: Value, *options: Value) -> str:
    """Evaluate `sha256(file.content, …)` without reading chunks."""
    if (reference := reference_of(content)) is None:
        return sha256(content, *options)
    return encoded_digest(bytes.fromhex(reference.digest), options, "sha256(text, encoding)")
