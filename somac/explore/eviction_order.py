"""The eviction order of bounded slots, which is part of the state although no entry stores it."""

from __future__ import annotations

from collections.abc import Sequence
from random import Random

from somart.backends.tables.table import Table
from somart.storage.rows import Key, TableEntry, is_reserved_key
from somart.txn.transaction import Transaction


def eviction_order_after(table: Table, transaction: Transaction) -> list[Key]:
    """Return the table's keys in the eviction order that committing `transaction` would produce.

    This modifies the table's own order; restore it with `set_eviction_order`.
    """
    order = table.order
    assert order is not None
    pending = transaction.writes.get(table)
    written: dict[Key, TableEntry | None] = {} if pending is None else pending.data
    for key, entry in written.items():
        if entry is None:
            order.gone(key)
        elif not is_reserved_key(key):
            order.wrote(key, entry.written)
    keys = {key for key in (*table.keys(), *written) if order.rank(key) is not None}
    line = sorted(keys, key=lambda key: order.rank(key) or 0)
    for key in written:
        order.gone(key)
    return line


def set_eviction_order(table: Table, line: Sequence[Key]) -> None:
    """Set the table's eviction order to `line`. Keys that are not listed are evicted last."""
    order, entries = table.order, dict(table.items())
    assert order is not None
    table.rng = Random(0)
    for key in entries:
        order.gone(key)
    for key in dict.fromkeys((*line, *entries)):
        if key in entries:
            order.wrote(key, entries[key].written)
