"""Files of the folder `static/`, and nothing outside of it (spec 3 §8.2).

Ranges, conditions and sending piece by piece are Starlette's (RFC 9110 §13 and §14).
"""

from __future__ import annotations

import os
import stat
from pathlib import Path
from typing import TYPE_CHECKING, Any

from .message import Request, Response
from .response_builder import plain

if TYPE_CHECKING:
    from .asgi_adapter import Application

_TEXTS = {"txt": "plain", "html": "html", "csv": "csv", "md": "markdown", "vtt": "vtt"}
_TYPES = {
    **{name: f"text/{kind}; charset=utf-8" for name, kind in _TEXTS.items()},
    "css": "text/css",
    "js": "application/javascript",
    "mjs": "text/javascript",
    "json": "application/json",
    "map": "application/json",
    "webmanifest": "application/manifest+json",
    "xml": "application/xml",
    "pdf": "application/pdf",
    "wasm": "application/wasm",
    "zip": "application/zip",
    "png": "image/png",
    "jpg": "image/jpeg",
    "jpeg": "image/jpeg",
    "gif": "image/gif",
    "webp": "image/webp",
    "avif": "image/avif",
    "svg": "image/svg+xml",
    "ico": "image/x-icon",
    "woff": "font/woff",
    "woff2": "font/woff2",
    "mp4": "video/mp4",
    "webm": "video/webm",
    "mp3": "audio/mpeg",
    "ogg": "audio/ogg",
    "wav": "audio/wav",
}
"""By this table and no other: those of operating systems differ."""


def content_type(name: str) -> str:
    """By the extension."""
    return _TYPES.get(name.rpartition(".")[2].lower(), "application/octet-stream")


class StaticFolder:
    """The files below `root`; without a root there are none."""

    def __init__(self, root: Path | None) -> None:
        self._root = None if root is None else os.path.realpath(root)

    def respond(self, name: str, request: Request) -> Response:
        """The file, 403 when the name escapes, else 404."""
        if self._root is None:
            return plain(404, "not found")
        path = confine(self._root, name)
        if path is None:
            return plain(403, "forbidden")
        try:
            found = os.stat(path)
        except (OSError, ValueError):
            return plain(404, "not found")
        if not stat.S_ISREG(found.st_mode) or not os.access(path, os.R_OK):
            return plain(404, "not found")
        return Response(application=_file(path, found))


def _file(path: str, found: os.stat_result) -> Application:
    """Sends a file, or what a client lacks of it."""
    from starlette.staticfiles import StaticFiles  # many programs have no files to serve

    files = StaticFiles(check_dir=False)

    async def application(scope: Any, receive: Any, send: Any) -> None:
        response = files.file_response(path, found, scope)
        if response.status_code != 304:
            response.headers["content-type"] = content_type(path)
            response.headers["x-content-type-options"] = "nosniff"
        response.headers["cache-control"] = "no-cache"
        await response(scope, receive, send)

    return application


def confine(root: str, name: str) -> str | None:
    """The real path of a file below `root`; None when the name, or a link, leads elsewhere."""
    if "\0" in name or "\\" in name:
        return None
    real = os.path.realpath(os.path.join(root, name))
    return real if real.startswith(root.rstrip(os.sep) + os.sep) else None
