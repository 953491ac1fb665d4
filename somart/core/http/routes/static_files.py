"""Serves the files in the `static/` folder, and nothing outside it.

Starlette handles conditional and range requests (RFC 9110 §13 and §14) and streaming.
"""

from __future__ import annotations

import os
import re
import stat
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from ...values.media_types import content_type_of
from ..messages.message import Request, Response
from .response_builder import plain

if TYPE_CHECKING:
    from ..messages.asgi_types import Application

_PRIVATE = re.compile(r"\.(git|hg|svn|npmrc|env|env\..*|soma_data|DS_Store|#.*|.*\.sw[a-p])", re.I)


def is_private(path: str) -> bool:
    """Return whether a relative path leads to secrets, a repository or an editor's file."""
    return any(map(_PRIVATE.fullmatch, path.split(os.sep)))


class ServedFile(NamedTuple):
    """A regular file that clients may read."""

    path: str
    status: os.stat_result


class StaticFolder:
    """The static files under `root`. If `root` is None, there are none."""

    def __init__(self, root: Path | None) -> None:
        self._root = None if root is None else os.path.realpath(root)

    def respond(self, name: str, request: Request) -> Response:
        """Return the file's response, 403 if `name` escapes the folder, or 404 if it is missing."""
        if file := self.find(name):
            return Response(application=_file(file.path, file.status))
        if self._root is not None and confine(self._root, name) is None:
            return plain(403, "forbidden")
        return plain(404, "not found")

    def find(self, name: str) -> ServedFile | None:
        """Return a file, or None if it is missing, private or outside the folder."""
        if self._root is None or (path := confine(self._root, name)) is None:
            return None
        try:
            status = os.stat(path)
        except (OSError, ValueError):
            return None
        is_readable = stat.S_ISREG(status.st_mode) and os.access(path, os.R_OK)
        if not is_readable or is_private(path.removeprefix(self._root)):
            return None
        return ServedFile(path, status)


def _file(path: str, found: os.stat_result) -> Application:
    """Return an ASGI application that sends the file, honoring conditional and range requests."""
    from starlette.staticfiles import StaticFiles  # lazy: many programs serve no files

    files = StaticFiles(check_dir=False)

    async def application(scope: Any, receive: Any, send: Any) -> None:
        response = files.file_response(path, found, scope)
        if response.status_code != 304:
            response.headers["content-type"] = content_type_of(path)
            response.headers["x-content-type-options"] = "nosniff"
        response.headers["cache-control"] = "no-cache"
        await response(scope, receive, send)

    return application


def confine(root: str, name: str) -> str | None:
    """Return the real path of `name` under `root`, or None if it or a symlink leads outside."""
    if "\0" in name or "\\" in name:
        return None
    real = os.path.realpath(os.path.join(root, name))
    return real if real.startswith(root.rstrip(os.sep) + os.sep) else None
