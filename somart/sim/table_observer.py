"""Lets the simulator's checks see every entry that a node puts in a table."""

from collections.abc import Callable

from ..core.backends.tables.table import Table
from ..core.storage.interface import TableHandle
from ..core.storage.rows import Key, TableEntry


def observe_entries(table: TableHandle, observer: Callable[[Key, TableEntry], None]) -> None:
    """Call `observer` for each entry that is put in a table, including while it loads."""

    def changed(held: Table, key: Key | None) -> None:
        if key is not None and (entry := held.entry(key)) is not None:
            observer(key, entry)

    assert isinstance(table, Table)
    assert table.observer is None, "the table already has an observer"
    table.observer = changed
