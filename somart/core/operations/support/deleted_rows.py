"""Finds the deleted rows of a `versioned` slot, from the newest version of each row."""

from functools import partial

from ...base import limits
from ...storage.fetching import gather
from ...storage.interface import KeyRange
from ...storage.rows import Item
from ...txn.slots.slot_history import SlotHistory, newest, prefix_of
from ...txn.transaction import CURRENT


def newest_versions(history: SlotHistory, wanted: KeyRange) -> list[str]:
    """Return the key of the newest version of each of the next rows that have any.

    There may be fewer than the limit although more follow.
    """
    transaction = CURRENT.get()
    after = wanted.after and f"{wanted.after.partition(' ')[0]} ~"  # that row may have a newer one
    keys = transaction.keys(history.table, KeyRange(after, limit=limits.VERSION_SCAN_KEYS))
    if keys:  # the page may end within a row
        keys += transaction.keys(history.table, newest(prefix_of(keys[-1]), 1))
    return list({prefix_of(key): key for key in keys}.values())[: wanted.limit]


def deletions_among(history: SlotHistory, versions: list[Item]) -> list[Item]:
    """Return the retained deletions whose rows have not been stored again."""
    retained_from = history.retained_from()
    deletions = [
        (key, entry)
        for key, entry in versions
        if entry.value.get("deleted") and entry.value["replaced_at"] >= retained_from
    ]
    current_row = partial(history.current_row, CURRENT.get())
    rows = gather(partial(current_row, entry.value) for _, entry in deletions)
    return [deletion for deletion, row in zip(deletions, rows, strict=True) if row is None]
