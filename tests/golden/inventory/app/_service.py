"""The Python API of inventory, which `__init__.py` exports."""

from collections.abc import Mapping
from pathlib import Path
from types import EllipsisType

from ._somart import SomaError
from ._somart.asgi import AsgiApp
from ._somart.embedded import EmbeddedApp
from ._somart.embedded import open_app as _open_app
from .program import PROGRAM

__all__ = ["PROGRAM", "EmbeddedApp", "SomaError", "asgi", "open_app"]

asgi = AsgiApp(PROGRAM)
"""The whole service for an ASGI server: `uvicorn app:asgi`."""


def open_app(
    data: str | Path | EllipsisType | None = ...,
    *,
    timers: bool = False,
    database: str | None = None,
    key_file: str | Path | None = None,
    settings: Mapping[str, object] | None = None,
) -> EmbeddedApp:
    """Run the program inside this process, for calls from any thread, asyncio and trio:

        with open_app("data") as app:
            app.call("Cell", "handler", "argument")  # or: await app.acall(…)

    `data` is the folder of persistent slots, None for memory only. With `timers`, `every` and
    `after` run, too. Raises SomaError if the folder cannot be used, for example because another
    process has it open. A call that fails raises it too.

    `database` is the URL of a PostgreSQL database for the cells with `scale`, and `key_file` holds
    the key of their encrypted slots. Without `data` and `database`, the store is that of a node.
    `settings` override the values in the environment.
    """
    return _open_app(
        PROGRAM, data, timers=timers, database=database, key_file=key_file, settings=settings
    )
