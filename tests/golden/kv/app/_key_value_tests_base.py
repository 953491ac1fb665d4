"""The specifications, queries and helper methods of `key_value_tests.py`."""

from ._somart import Cell
lazy from .program import App


class _KeyValueTestsBase(Cell):
    """The specifications and helper methods of cell KeyValueTests."""

    soma_name = "KeyValueTests"
    soma_kind = "test"
    app: App
