"""The runtime that generated Soma packages import.

The public names come from `api`, which is imported on first access, so that code that needs a
single runtime module (such as the verifier) loads only that module.
"""

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .api import *  # noqa: F403 (a list of all names stands there)


def __getattr__(name: str) -> object:
    if not name.startswith("_"):
        path = f"{__name__}.{name}"
        try:
            return import_module(path)
        except ModuleNotFoundError as error:
            if error.name != path:
                raise
    if name == "__all__" or not name.startswith("_"):
        api = import_module(f"{__name__}.api")
        offered = {known: getattr(api, known) for known in api.__all__}
        globals().update(offered, __all__=api.__all__)
        if name in globals():
            return globals()[name]
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
