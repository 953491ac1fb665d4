"""A running process: options, startup, shutdown and embedding."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .process import main

__all__ = ["main"]


def __getattr__(name: str) -> object:
    # Loaded on demand: the command line reads `options` without importing the server.
    if name == "main":
        from .process import main

        return main
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
