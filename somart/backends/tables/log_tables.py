"""Keeps the records of a log in commit order, and their number within its bound."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial

from ...storage.rows import Key
from ...storage.table_writes import TableWrites
from .table import Table

NEW_RECORDS = 1 << 62
"""Keys of a strong log from here on are provisional, until the proposal is applied."""

_EXTRA_TRIMMED = 8
"""A log that an older version let grow beyond its bound shrinks by this much with each commit."""


def next_record_key(table: Table) -> Key:
    """Return the next Int key of a log."""
    if table.strong:
        table.provisional += 1
        return NEW_RECORDS + table.provisional
    table.next_key += 1
    return table.next_key - 1


def prepare_writes(writes: Mapping[Table, TableWrites]) -> None:
    """Load the tables that a commit writes, and adjust its writes to logs."""
    for table, pending in writes.items():
        if table.loading:
            table.ready()
        if table.log:
            _put_last(table, pending)
            if table.rules.keep_newest is not None:
                _trim(table, pending, table.rules.keep_newest)


def _added(pending: TableWrites) -> list[Key]:
    return [key for key, entry in pending.data.items() if entry is not None]


def _put_last(table: Table, pending: TableWrites) -> None:
    """Renumber the new records if another transaction has drawn a key since the first of them."""
    if table.textual or not (added := _added(pending)):  # timestamps promise no order
        return
    last = NEW_RECORDS + table.provisional if table.strong else table.next_key - 1
    if min(added) + len(added) - 1 != last:
        pending.renumber(added, partial(next_record_key, table))


def _trim(table: Table, pending: TableWrites, most: int) -> None:
    added = _added(pending)
    spare = min(table.visible() + len(added) - most, len(added) + _EXTRA_TRIMMED)
    if spare > len(pending.data) - len(added):
        for key in (*table.keys(None, spare), *added)[:spare]:
            pending.put(key, None)
