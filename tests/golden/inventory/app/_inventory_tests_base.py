"""The specifications, queries and helper methods of `inventory_tests.py`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ._somart import Cell

if TYPE_CHECKING:
    from .program import App


class _InventoryTestsBase(Cell):
    """The specifications and helper methods of cell InventoryTests."""

    soma_name = "InventoryTests"
    soma_kind = "test"
    if TYPE_CHECKING:
        app: App
