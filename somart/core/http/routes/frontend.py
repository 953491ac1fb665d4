"""Serves the directory of `[serve] frontend` at `/` (design/front-ends.md)."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ...model.program_spec import HandlerInfo
from ...validation.handler_signature import CATCH_ALL
from ...values.media_types import UNKNOWN_TYPE, content_type_of
from ..messages.body_parsing import decode_percent
from ..messages.message import Request, Response
from .navigation import is_navigation
from .response_builder import plain
from .route_table import RouteTable
from .routing import path_of
from .static_files import ServedFile, StaticFolder

if TYPE_CHECKING:
    from ..messages.asgi_types import Application

Handlers = Mapping[tuple[str, str], HandlerInfo]

INDEX = "index.html"
_IMMUTABLE = "public, max-age=31536000, immutable"
_COMPRESSIBLE = re.compile(r"^text/|javascript|json|xml|wasm|font/[ot]tf")
_GZIP = re.compile(rb"\bgzip\b(?! *; *q=0(?:\.0*)? *(?:,|$))")
_GZIP_LEVEL = 4
"""Each response is compressed anew, and higher levels save few bytes for their time."""
_HEX_HASH = re.compile(r"(?:^|[./-])(?=[0-9]*[a-f])(?=[a-f]*[0-9])[0-9a-f]{8,64}\.[\w.]+$")
_BASE64_HASH = re.compile(r"[.-]([\w-]{8})\.(\w+)(?:\.map)?$", re.ASCII)
_WORDS = re.compile(r"(?:[A-Z][a-z]{3}|[^A-Z])+")


class Frontend:
    """The files under `root`, for the requests that none of the published `handlers` takes."""

    def __init__(self, root: Path, handlers: Handlers, routes: RouteTable | None) -> None:
        self._root = root
        self._files = StaticFolder(root)
        self._handlers = handlers
        self._routes = routes
        self._reserved = {"static", *_api_prefixes(handlers)}

    def warning(self) -> str | None:
        """Return why browsers cannot load the front end now, or None if they can."""
        if self._files.find(INDEX) is None:
            return missing_index(self._root)
        if any(name == CATCH_ALL for _, name in self._handlers):
            return "[serve] frontend is hidden by `on request`: declare routes instead"
        if self._routes is not None and (match := self._routes.find("GET", f"/{INDEX}")):
            path = match.endpoint.route.path
            return f"the route GET {path} hides files of [serve] frontend: give it a prefix"
        return None

    def respond(self, request: Request) -> Response | None:
        """Return a file or the app's page, or None if the request is for neither."""
        if request.method not in ("GET", "HEAD") or request.path.startswith("/__soma"):
            return None
        name = decode_percent(path_of(request)).lstrip("/")
        for candidate in (name, f"{name}/{INDEX}".lstrip("/")):
            if file := self._files.find(candidate):
                return Response(application=_sender(file, request, has_hashed_name(candidate)))
        if name and not (is_navigation(request) and self._may_be_page(name)):
            return None
        if (index := self._files.find(INDEX)) is None:
            return plain(404, f"the front end is not built: [serve] frontend has no {INDEX}")
        return Response(application=_sender(index, request, vary="Accept, Accept-Encoding"))

    def _may_be_page(self, name: str) -> bool:
        segments = name.split("/")
        if segments[0] in self._reserved or any(part.startswith(".") for part in segments):
            return False
        # A dot alone does not make an asset: `/users/ann@example.com` is a page.
        return "." not in name or content_type_of(name) == UNKNOWN_TYPE


def missing_index(root: Path) -> str:
    """Return the message for a front end that has not been built."""
    remedy = "build the front end, or correct the path in soma.toml"
    return f"[serve] frontend: '{root / INDEX}' does not exist; {remedy}"


def _api_prefixes(handlers: Handlers) -> set[str]:
    """Return the first segments of the API's paths, such as `api` for `/api/cards`."""
    prefixes = set()
    for (cell, _), info in handlers.items():
        if info.route is None:
            prefixes |= {cell, "signal"}
        elif "200 text/html" not in info.responses:
            first, _, rest = info.route.path[1:].partition("/")
            if rest:
                prefixes.add(first)
    return prefixes


def has_hashed_name(name: str) -> bool:
    """Return whether a bundler has named a file after its content.

    A wrong yes leaves browsers with an outdated file, whereas a wrong no costs one request.
    """
    if name.endswith((".html", ".pdf")):  # people name documents with dates and codes
        return False
    if _HEX_HASH.search(name):  # webpack: main.3f2a9c1b.js
        return True
    match = _BASE64_HASH.search(name)  # Vite: assets/index-BxK3_q9Z.js
    if match is None or _WORDS.fullmatch(match[1]):  # Inter-SemiBold.woff2
        return False
    if "-" in match[1] and match[2] not in ("js", "css"):  # invoice-A4-blank.pdf
        return False
    has_digit = any(character.isdigit() for character in match[1])
    return name.startswith("assets/") or (has_digit and match[2] in ("js", "css"))


def _sender(
    file: ServedFile, request: Request, is_immutable: bool = False, vary: str = "Accept-Encoding"
) -> Application:
    """Return an ASGI application that sends a file, compressed if the client accepts that."""
    from starlette.datastructures import Headers  # lazy: many programs serve no files
    from starlette.middleware.gzip import GZipMiddleware
    from starlette.responses import FileResponse
    from starlette.staticfiles import NotModifiedResponse, StaticFiles

    media = content_type_of(file.path)
    accepts_gzip = _GZIP.search(request.headers.get(b"accept-encoding", b""))
    is_whole = request.method == "GET" and b"range" not in request.headers
    compresses = bool(accepts_gzip and is_whole and _COMPRESSIBLE.search(media))
    headers = {
        "content-type": media,
        "x-content-type-options": "nosniff",
        "cache-control": _IMMUTABLE if is_immutable else "no-cache",
        "etag": _etag(file.status, compresses),
        "vary": vary,
    }
    response = FileResponse(file.path, headers=headers, stat_result=file.status)

    async def application(scope: Any, receive: Any, send: Any) -> None:
        if StaticFiles(check_dir=False).is_not_modified(response.headers, Headers(scope=scope)):
            await NotModifiedResponse(response.headers)(scope, receive, send)
        elif compresses:
            # With the extension `pathsend`, a host would send the file itself, uncompressed.
            compressing = GZipMiddleware(response, compresslevel=_GZIP_LEVEL)
            await compressing({**scope, "extensions": {}}, receive, send)
        else:
            await response(scope, receive, send)

    return application


def _etag(status: os.stat_result, is_compressed: bool) -> str:
    # Two builds of index.html have one size, and in a reproducible image also one mtime.
    version = f"{status.st_size:x}-{status.st_mtime_ns:x}-{status.st_ctime_ns:x}"
    return f'"{version}-gzip"' if is_compressed else f'"{version}"'
