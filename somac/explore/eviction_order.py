"""Who is evicted next from a full slot is part of a state, though no entry says it."""

from __future__ import annotations

from collections.abc import Sequence
from random import Random

from somart.storage.table import Key, Table, TableEntry, is_reserved_key
from somart.txn.transaction import Transaction


def eviction_order_after(table: Table, transaction: Transaction) -> list[Key]:
    """The keys of a table in the order in which they go, were a transaction committed. The table's
    own order is left changed: `set_eviction_order` puts it right."""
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
    """Lets the entries of a table go in some order; those that it does not name go last."""
    order, entries = table.order, dict(table.items())
    assert order is not None
    table.rng = Random(0)
    for key in entries:
        order.gone(key)
    for key in dict.fromkeys((*line, *entries)):
        if key in entries:
            order.wrote(key, entries[key].written)
