"""chat, compiled by somac VERSION from app.cell.

`open_app` calls its handlers from Python, `asgi` serves it under uvicorn, Hypercorn or FastAPI,
and `app.testing` has a fixture for pytest.
"""

from collections.abc import Mapping
from pathlib import Path

from . import types as types
from ._somart import SomaError
from ._somart.asgi import AsgiApp
from ._somart.embedded import EmbeddedApp
from ._somart.embedded import open_app as _open_app
from .program import PROGRAM

__all__ = ["PROGRAM", "EmbeddedApp", "SomaError", "asgi", "open_app"]

asgi = AsgiApp(PROGRAM)
"""The whole service for an ASGI server: `uvicorn app:asgi`."""


def open_app(
    data: str | Path | None = ".soma_data",
    *,
    timers: bool = False,
    database: str | None = None,
    key_file: str | Path | None = None,
    settings: Mapping[str, object] | None = None,
) -> EmbeddedApp:
    """Runs the program inside this process, for calls from any thread, asyncio and trio:

        with open_app("data") as app:
            app.call("Cell", "handler", "argument")  # or: await app.acall(…)

    `data` is the folder of persistent slots, None for memory only. With `timers`, `every` and
    `after` run, too. Raises SomaError when the folder cannot be used, such as when another
    process has it open; so do calls for whatever goes wrong in them.

    `database` is the URL of a PostgreSQL database for the cells with `scale`, and `key_file` holds
    the key of their encrypted slots. Unless `data` is None, SOMA_DATABASE_URL is the default.
    `settings` override the values in the environment.
    """
    return _open_app(
        PROGRAM, data, timers=timers, database=database, key_file=key_file, settings=settings
    )
