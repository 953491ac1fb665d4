"""Keeps the histories of `versioned` slots from making equal states differ in a search."""

from functools import partial

from somart.core.base.limits import VERSIONS_PER_ROW
from somart.core.txn.slots.slot_history import SlotHistory, newest, row_prefix
from somart.core.txn.transaction import CURRENT
lazy from somart.core.executor.app import App

READ_SLOTS = "read_slots"
"""The key, in the manifest's `history`, of the slots whose `history` the program reads."""


def keep_read_histories(app: App) -> None:
    """Record only the histories that are read, and number their records by the state alone."""
    read = app.spec.manifest.history.get(READ_SLOTS)
    for view in app.edit_log.views.values():
        slot = view.slot
        if read is not None and slot.name not in read:
            slot.history = None
        elif slot.history is not None:
            slot.history.next_sequence = partial(_record_count, slot.history)


def _record_count(history: SlotHistory, row: str) -> int:
    return len(CURRENT.get().keys(history.table, newest(row_prefix(row), VERSIONS_PER_ROW)))
