"""The specifications, queries and helper methods of `tests.py`."""

from ._somart import Cell
lazy from .program import App


class _TestsBase(Cell):
    """The specifications and helper methods of cell app.cell."""

    soma_name = "app.cell"
    soma_kind = "test"
    app: App
