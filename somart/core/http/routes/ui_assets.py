"""Serves the stylesheet and the script of the `ui` library, which built-in pages use too."""

from pathlib import Path

from ..messages.message import Request, Response
from .static_files import StaticFolder

_PREFIX = "/_ui/"
_ASSETS = frozenset({f"{_PREFIX}ui.css", f"{_PREFIX}ui.js"})
_FOLDER = StaticFolder(Path(__file__).parent)


def ui_asset(request: Request) -> Response | None:
    """Return the response to a request for one of the two files, and None for any other."""
    if not request.target.startswith(_PREFIX):
        return None
    if request.path not in _ASSETS or request.method not in ("GET", "HEAD"):
        return None
    return _FOLDER.respond(request.path.removeprefix(_PREFIX), request)
