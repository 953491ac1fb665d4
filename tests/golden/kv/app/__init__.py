"""kv, compiled by somac VERSION from app.cell.

`open_app` calls its handlers from Python, `asgi` serves it under uvicorn, Hypercorn or FastAPI,
and `app.testing` has a fixture for pytest. They are imported on first use, so that
`app.client` loads no server.
"""

lazy from ._service import PROGRAM, EmbeddedApp, SomaError, asgi, open_app

__all__ = ["PROGRAM", "EmbeddedApp", "SomaError", "asgi", "open_app"]
