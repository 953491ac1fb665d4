"""The specifications, queries and helper methods of `tests.py`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ._somart import Cell

if TYPE_CHECKING:
    from .program import App


class _TestsBase(Cell):
    """The specifications and helper methods of cell app.cell."""

    soma_name = "app.cell"
    soma_kind = "test"
    if TYPE_CHECKING:
        app: App
