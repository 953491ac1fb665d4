"""The specifications, queries and helper methods of `inventory_tests.py`."""

from ._somart import Cell
lazy from .program import App


class _InventoryTestsBase(Cell):
    """The specifications and helper methods of cell InventoryTests."""

    soma_name = "InventoryTests"
    soma_kind = "test"
    app: App
