"""Serves the files in the `static/` folder, and nothing outside it.

Starlette handles conditional and range requests (RFC 9110 §13 and §14) and streaming.
"""

import hashlib
import os
import re
import stat
from functools import lru_cache
from pathlib import Path
from typing import Any, NamedTuple

lazy from anyio import to_thread
lazy from starlette.datastructures import Headers
lazy from starlette.middleware.gzip import GZipMiddleware
lazy from starlette.responses import FileResponse
lazy from starlette.staticfiles import NotModifiedResponse, StaticFiles

from ...values.media_types import content_type_of
from ..messages.message import Request, Response
from .response_builder import plain

_GZIP_LEVEL = 4
"""Each response is compressed anew, and higher levels save few bytes for their time."""
_REMEMBERED_DIGESTS = 10_000
"""More files than a large site has, in a few megabytes."""
_PRIVATE = re.compile(r"\.(git|hg|svn|npmrc|env|env\..*|soma_data|DS_Store|#.*|.*\.sw[a-p])", re.I)


def is_private(path: str) -> bool:
    """Return whether a relative path leads to secrets, a repository or an editor's file."""
    return any(map(_PRIVATE.fullmatch, path.split(os.sep)))


class ServedFile(NamedTuple):
    """A regular file that clients may read."""

    path: str
    status: os.stat_result

    async def digest(self) -> str:
        """Return a hash of the content for an ETag, on which all nodes agree."""
        # Two builds of index.html have one size, and in a reproducible image also one mtime.
        version = self.status.st_size, self.status.st_mtime_ns, self.status.st_ctime_ns
        return await to_thread.run_sync(_digest, self.path, version)


@lru_cache(_REMEMBERED_DIGESTS)
def _digest(path: str, _version: tuple[int, ...]) -> str:
    with open(path, "rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()[:32]


class StaticFolder:
    """The static files under `root`. If `root` is None, there are none."""

    def __init__(self, root: Path | None) -> None:
        self._root = None if root is None else os.path.realpath(root)

    def respond(self, name: str, request: Request) -> Response:
        """Return the file's response, 403 if `name` escapes the folder, or 404 if it is missing."""
        if file := self.find(name):
            return file_response(file, "no-cache")
        if self._root is not None and confine(self._root, name) is None:
            return plain(403, "forbidden")
        return plain(404, "not found")

    def find(self, name: str) -> ServedFile | None:
        """Return a file, or None if it is missing, private or outside the folder."""
        if self._root is None or (path := confine(self._root, name)) is None:
            return None
        try:
            status = os.stat(path)
        except OSError, ValueError:
            return None
        is_readable = stat.S_ISREG(status.st_mode) and os.access(path, os.R_OK)
        if not is_readable or is_private(path.removeprefix(self._root)):
            return None
        return ServedFile(path, status)


def file_response(
    file: ServedFile, caching: str, vary: str = "", compresses: bool = False, status: int = 200
) -> Response:
    """Return the response that sends a file, honoring conditional and range requests."""
    content_type = content_type_of(file.path)
    headers = {"vary": vary} if vary else {}

    async def application(scope: Any, receive: Any, send: Any) -> None:
        digest = await file.digest()
        own_headers = {
            "content-type": content_type,
            "etag": f'"{digest}-gzip"' if compresses else f'"{digest}"',
        }
        response = FileResponse(file.path, status, own_headers | headers, stat_result=file.status)
        conditions = Headers(scope=scope)
        is_cached = StaticFiles(check_dir=False).is_not_modified(response.headers, conditions)
        if is_cached and status == 200:
            await NotModifiedResponse(response.headers)(scope, receive, send)
        elif compresses:
            # With the extension `pathsend`, a host would send the file itself, uncompressed.
            compressing = GZipMiddleware(response, compresslevel=_GZIP_LEVEL)
            await compressing({**scope, "extensions": {}}, receive, send)
        else:
            await response(scope, receive, send)

    return Response(status, b"", content_type, application=application, caching=caching)


def confine(root: str, name: str) -> str | None:
    """Return the real path of `name` under `root`, or None if it or a symlink leads outside."""
    if "\0" in name or "\\" in name:
        return None
    real = os.path.realpath(os.path.join(root, name))
    return real if real.startswith(root.rstrip(os.sep) + os.sep) else None
