"""Keeps the records of a log in commit order.

A new record has a provisional key, above all others, until its commit numbers it. The timestamp
keys of an eventual log are final from the start, and promise no order.
"""

from collections.abc import Callable, Mapping
from functools import partial

from ...storage.rows import Key
from ...storage.table_writes import TableWrites
from .table import Table

NEW_RECORDS = 1 << 62
"""Int keys from here on are provisional."""


def provisional_key(table: Table) -> Key:
    """Return a provisional key that is greater than all earlier ones."""
    table.provisional += 1
    return NEW_RECORDS + table.provisional


def final_key(table: Table) -> Key:
    """Return the number of the next record of a log that only this node writes."""
    table.next_key += 1
    return table.next_key - 1


def prepare_writes(
    writes: Mapping[Table, TableWrites],
    next_key: Callable[[Table], Key],
    next_timestamp: Callable[[Table], Key] | None = None,
) -> None:
    """Load the tables that a commit writes, and renumber its new records.

    Logs with timestamp keys are renumbered too: others may have committed since the `append`.
    """
    for table, pending in writes.items():
        if table.loading:
            table.ready()
        if table.log and (new_key := next_timestamp if table.textual else next_key):
            pending.renumber(_added(table, pending), partial(new_key, table))


def _added(table: Table, pending: TableWrites) -> list[Key]:
    """Return the keys of the new records. One that is rewritten keeps its place."""
    written = (key for key, entry in pending.data.items() if entry is not None)
    return [key for key in written if (not table.has(key) if table.textual else key >= NEW_RECORDS)]
