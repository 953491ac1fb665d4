"""Conditional and range requests for `send_file` and for Bytes (RFC 9110 §13, §14)."""

import hashlib
import re
from functools import cached_property

from ...executor.file_transfer import FileReader
from ...values.file_references import FileReference, size_of
from ..messages.message import Request, Response
from .streamed_body import StreamedResponse
lazy from ...executor.app import App

_RANGE = re.compile(r"bytes=([0-9]{0,18})-([0-9]{0,18})", re.IGNORECASE)
_OWN_HEADERS = ("etag", "accept-ranges", "content-range")


class FileResponse(StreamedResponse):
    """A response with a file's `content`. `select` must be called before it is sent."""

    content: bytes | FileReference

    @cached_property
    def etag(self) -> str:
        if isinstance(self.content, FileReference):
            return f'"{self.content.digest}"'
        return _etag_of(self.content)

    def select(self, app: App, request: Request) -> None:
        """Choose the status and the part of the file that a request asks for."""
        size = size_of(self.content)
        kept = (header for header in self.headers if header[0].lower() not in _OWN_HEADERS)
        self.headers = (*kept, ("ETag", self.etag), ("Accept-Ranges", "bytes"))
        part = range(size)
        if self.status == 200 and request.method in ("GET", "HEAD"):
            part = _requested_part(self, request, self.etag, size)
        if self.status in (204, 304, 412, 416):
            self.stream = None
        self.length = len(part)
        end = part.start if request.method == "HEAD" or self.stream is None else part.stop
        self.source = FileReader(app, self.content, part.start, end)


def select_bytes(response: Response, request: Request) -> None:
    """Reduce a response with Bytes to what a conditional or range request asks for."""
    if response.status != 200 or request.method not in ("GET", "HEAD"):
        return
    given = {name.lower(): value for name, value in response.headers}
    if (etag := given.get("etag")) is None:
        response.headers += (("ETag", etag := _etag_of(response.body)),)
    if "accept-ranges" not in given:
        response.headers += (("Accept-Ranges", "bytes"),)
    has_ranges = given.get("accept-ranges", "bytes") == "bytes"
    part = _requested_part(response, request, etag, len(response.body), has_ranges)
    response.body = response.body[part.start : part.stop]


def _etag_of(content: bytes) -> str:
    return f'"{hashlib.sha256(content).hexdigest()}"'


def _requested_part(
    response: Response, request: Request, etag: str, size: int, has_ranges: bool = True
) -> range:
    """Return the bytes to send, and set the response's status and `Content-Range` to match."""

    def header(name: bytes) -> str:
        return request.headers.get(name, b"").decode("latin-1").strip()

    def tags(name: bytes) -> list[str]:
        return [tag.strip() for tag in header(name).split(",") if tag.strip()]

    opaque = etag.removeprefix("W/")
    strong = (etag,) if etag == opaque else ()  # only If-None-Match accepts a weak tag
    if header(b"if-match") and {"*", *strong}.isdisjoint(tags(b"if-match")):
        response.status = 412
        return range(0)
    if not {"*", opaque, f"W/{opaque}"}.isdisjoint(tags(b"if-none-match")):
        response.status = 304
        return range(0)
    is_current = has_ranges and request.method == "GET" and header(b"if-range") in ("", *strong)
    if not is_current or (part := byte_range(header(b"range"), size)) is None:
        return range(size)
    response.status = 206 if part else 416
    span = f"{part.start}-{part.stop - 1}" if part else "*"
    response.headers += (("Content-Range", f"bytes {span}/{size}"),)
    return part


def byte_range(header: str, size: int) -> range | None:
    """Return the bytes that a `Range` header selects, which may be none.

    Return None if the header is to be ignored, because it is invalid or has several ranges.
    """
    if (match := _RANGE.fullmatch(header)) is None:
        return None
    first, last = match.groups()
    if not first:
        return range(max(0, size - int(last)), size) if last and size else None
    if last and int(last) < int(first):
        return None
    return range(int(first), min(size, int(last) + 1) if last else size)
