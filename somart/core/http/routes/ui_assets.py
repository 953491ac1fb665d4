"""Serves the stylesheet and the script of the `ui` library, which built-in pages use too."""

from pathlib import Path

from ..messages.message import Request, Response
from .static_files import StaticFolder

_PREFIX = "/_ui/"
_ASSETS = frozenset({f"{_PREFIX}ui.css", f"{_PREFIX}ui.js"})
_FOLDER = StaticFolder(Path(__file__).parent)


def is_ui_asset(request: Request) -> bool:
    """Return whether a request is for one of the two files."""
    is_near = request.target.startswith(_PREFIX)
    return is_near and request.path in _ASSETS and request.method in ("GET", "HEAD")


def ui_asset(request: Request) -> Response:
    return _FOLDER.respond(request.path.removeprefix(_PREFIX), request)
