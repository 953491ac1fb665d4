"""chat, compiled by somac VERSION from app.cell.

`open_app` calls its handlers from Python, `asgi` serves it under uvicorn, Hypercorn or FastAPI,
and `app.testing` has a fixture for pytest. They are imported on first use, so that
`app.client` loads no server.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from . import types as types

if TYPE_CHECKING:
    from ._service import PROGRAM, EmbeddedApp, SomaError, asgi, open_app
else:

    def __getattr__(name: str) -> object:
        if name in __all__:
            return getattr(import_module("._service", __name__), name)
        if name == "program":
            return import_module(".program", __name__)
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


__all__ = ["PROGRAM", "EmbeddedApp", "SomaError", "asgi", "open_app"]
