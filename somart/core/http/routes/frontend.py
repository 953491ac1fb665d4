"""Serves the directory of `[serve] frontend` at `/` (design/web-pages.md)."""

import os
import re
import string
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from itertools import chain
from pathlib import Path
from urllib.parse import quote

from ...model.program_spec import HandlerInfo
from ...validation.handler_signature import CATCH_ALL
from ...values.media_types import UNKNOWN_TYPE, content_type_of
from ..messages.body_parsing import decode_percent
from ..messages.message import Request, Response
from .navigation import is_navigation
from .response_builder import plain
from .route_table import RouteTable
from .routing import path_of
from .static_files import ServedFile, StaticFolder, file_response

Handlers = Mapping[tuple[str, str], HandlerInfo]

INDEX = "index.html"
_SHELL = "200.html"
"""The page that renders any path in the browser, where `index.html` is only the home page."""
_NOT_FOUND = "404.html"
_NEXT_FOLDER = "_next/static/"
_HASHED_FOLDERS = (_NEXT_FOLDER, "_app/immutable/")
"""Next.js and SvelteKit give each file in these a new path when its content changes."""
_IMMUTABLE = "public, max-age=31536000, immutable"
_COMPRESSIBLE = re.compile(r"^text/|javascript|json|xml|wasm|font/[ot]tf")
_GZIP = re.compile(rb"\bgzip\b(?! *; *q=0(?:\.0*)? *(?:,|$))")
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
        if not is_built(self._root):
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
        for candidate in (name, f"{name}/{INDEX}".lstrip("/"), f"{name}.html"):
            if file := self._files.find(candidate):
                return _file_reply(file, request, has_hashed_name(candidate))
        if name.endswith("/") and self._files.find(f"{name[:-1]}.html"):
            return _without_final_slash(name, request)
        if name and not (is_navigation(request) and self._may_be_page(name)):
            return None
        return self._fallback(name, request)

    def _fallback(self, name: str, request: Request) -> Response:
        """Return the page for a path without a file of its own."""
        reply = partial(_file_reply, request=request, vary="Accept, Accept-Encoding")
        if page := self._dynamic_page("", name.strip("/").split("/")) or self._files.find(_SHELL):
            return reply(page)
        if (page := self._files.find(_NOT_FOUND)) and self._has_file_per_page():
            return reply(page, status=404)
        if page := self._files.find(INDEX):
            return reply(page)
        return plain(404, f"the front end is not built: [serve] frontend has no {INDEX}")

    def _dynamic_page(self, folder: str, segments: list[str]) -> ServedFile | None:
        """Return a page that Next.js has exported for many paths, such as `posts/[id].html`."""
        if not segments:
            page = self._files.find(f"{folder[:-1]}.html") or self._files.find(folder + INDEX)
            if page:
                return page
        try:
            stems = {name.removesuffix(".html") for name in os.listdir(self._root / folder)} - {""}
        except OSError:
            return None
        literal = segments[0] if segments else ""
        wildcard = "[" if literal else "[[..."  # only `[[...rest]]` matches no segment
        matching = [stem for stem in stems if stem == literal or stem.startswith(wildcard)]
        # A literal segment takes precedence over `[id]`, and that over `[...rest]`.
        for stem in sorted(matching, key=lambda stem: (stem != literal, "..." in stem, stem)):
            rest = [] if "[..." in stem else segments[1:]
            if page := self._dynamic_page(f"{folder}{stem}/", rest):
                return page
        return None

    def _has_file_per_page(self) -> bool:
        """Return whether this is an exported site. A single-page app may have a 404.html too."""
        if (self._root / _NEXT_FOLDER).is_dir():
            return True
        index = self._root / INDEX
        with suppress(OSError):
            home = index.read_bytes()
            if b"<script" in home.lower():  # which may render any path
                # Unless SvelteKit has prerendered it, and has written its fallback to 404.html.
                not_found = (self._root / _NOT_FOUND).read_bytes()
                return b"_app/immutable/" in not_found and not_found != home
        pages = chain(self._root.glob("*.html"), self._root.glob(f"*/{INDEX}"))
        # Error pages and proofs of ownership have digits: 404.html, google1f2e.html.
        return any(page != index and not re.search(r"\d", page.name) for page in pages)

    def _may_be_page(self, name: str) -> bool:
        segments = name.split("/")
        if segments[0] in self._reserved or any(part.startswith(".") for part in segments):
            return False
        # A dot alone does not make an asset: `/users/ann@example.com` is a page.
        return "." not in name or content_type_of(name) == UNKNOWN_TYPE


def is_built(root: Path) -> bool:
    """Return whether a front end has a page for `/`."""
    return any(map(StaticFolder(root).find, (INDEX, _SHELL)))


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
    if name.startswith(_HASHED_FOLDERS):
        return True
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


def _file_reply(
    file: ServedFile,
    request: Request,
    is_immutable: bool = False,
    vary: str = "Accept-Encoding",
    status: int = 200,
) -> Response:
    """Return the response that sends a file, compressed if the client accepts that."""
    accepts_gzip = _GZIP.search(request.headers.get(b"accept-encoding", b""))
    is_whole = request.method == "GET" and b"range" not in request.headers
    compresses = bool(
        accepts_gzip and is_whole and _COMPRESSIBLE.search(content_type_of(file.path))
    )
    return file_response(file, _IMMUTABLE if is_immutable else "no-cache", vary, compresses, status)


def _without_final_slash(name: str, request: Request) -> Response:
    """Redirect `/about/` to `/about`, from where the relative links of `about.html` start."""
    # The address is relative, so it also holds under a proxy's prefix.
    address = "../" + quote(name.split("/")[-2])
    if request.query:
        address += "?" + quote(request.query, safe=string.punctuation)
    return Response(307, headers=(("Location", address),))
