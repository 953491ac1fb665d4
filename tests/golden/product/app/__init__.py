"""app, compiled by somac VERSION from main.cell.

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

    class _DeferredAsgi:
        """A lazy proxy for `_service.asgi`, because Hypercorn finds only existing names."""

        def __getattr__(self, name):
            return getattr(__getattr__("asgi"), name)

        async def __call__(self, scope, receive, send):
            try:
                application = __getattr__("asgi")
            except ImportError as error:
                if scope["type"] == "lifespan":  # or the server would start without the program
                    await send({"type": "lifespan.startup.failed", "message": repr(error)})
                raise
            await application(scope, receive, send)

    asgi = _DeferredAsgi()


__all__ = ["PROGRAM", "EmbeddedApp", "SomaError", "asgi", "open_app"]
