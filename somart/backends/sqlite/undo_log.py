"""Undo records, which restore memory when a commit cannot be written to disk."""

from __future__ import annotations

from ...storage.interface import DURABLE
from ...storage.rows import Key, TableEntry
from ..tables.eviction import EvictionOrder
from ..tables.table import Table

Undo = list[tuple[Table, Key, TableEntry | None, TableEntry | None]]
"""The writes of a commit: table, key, previous entry and new entry."""

Ranks = dict[tuple[EvictionOrder, Key], int | None]
"""The rank of each key in an eviction order."""


class EvictionOrderUndo(list[tuple[Table, Key, TableEntry | None, TableEntry | None]]):
    """A commit's undo record, together with the eviction order of its tables."""

    def __init__(self, undo: Undo, ranks: Ranks) -> None:
        super().__init__(undo)
        self.places = ranks


def apply_undo(undo: Undo) -> None:
    """Restore the entries that a lost commit replaced, unless they have been replaced again."""
    for table, key, before, after in reversed(undo):
        table.ticket = DURABLE
        if not table.resident or table.entry(key) is not after:
            continue
        if before is None:
            table.drop(key)
        else:
            table.put(key, before)
    if isinstance(undo, EvictionOrderUndo):
        for (order, key), rank in undo.places.items():
            order.restore_rank(key, rank)
