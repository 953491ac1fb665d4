"""Keeps the records of a log in commit order, and their number within its bound.

A new record has a provisional key, above all others, until its commit numbers it. The timestamp
keys of an eventual log are final from the start, and promise no order.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

from ...storage.rows import Key
from ...storage.table_writes import TableWrites
from .table import Table

NEW_RECORDS = 1 << 62
"""Int keys from here on are provisional."""

_EXTRA_TRIMMED = 8
"""A log that an older version let grow beyond its bound shrinks by this much with each commit."""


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
    """Load the tables that a commit writes, renumber its new records, and bound its logs.

    Logs with timestamp keys are renumbered too: others may have committed since the `append`.
    """
    for table, pending in writes.items():
        if table.loading:
            table.ready()
        if table.log:
            added = _added(table, pending)
            others = pending.data.keys() - added
            if new_key := next_timestamp if table.textual else next_key:
                pending.renumber(added, partial(new_key, table))
            if table.rules.keep_newest is not None:
                added = [key for key in pending.data if key not in others]
                _trim(table, pending, added, table.rules.keep_newest)


def _added(table: Table, pending: TableWrites) -> list[Key]:
    """Return the keys of the new records. One that is rewritten keeps its place."""
    written = (key for key, entry in pending.data.items() if entry is not None)
    return [key for key in written if (not table.has(key) if table.textual else key >= NEW_RECORDS)]


def _trim(table: Table, pending: TableWrites, added: list[Key], most: int) -> None:
    spare = min(table.visible() + len(added) - most, len(added) + _EXTRA_TRIMMED)
    if spare > len(pending.data) - len(added):
        for key in (*table.keys(None, spare), *added)[:spare]:
            pending.put(key, None)
