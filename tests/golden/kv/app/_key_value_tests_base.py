"""The specifications, queries and helper methods of `key_value_tests.py`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ._somart import Cell

if TYPE_CHECKING:
    from .program import App


class _KeyValueTestsBase(Cell):
    """The specifications and helper methods of cell KeyValueTests."""

    soma_name = "KeyValueTests"
    soma_kind = "test"
    if TYPE_CHECKING:
        app: App
