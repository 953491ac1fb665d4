"""Finds the deleted rows of a `versioned` slot, and restores their states with them."""

from collections.abc import Callable
from functools import partial

from ...base import limits
from ...storage.fetching import gather
from ...storage.interface import KeyRange
from ...storage.rows import Item, TableEntry
from ...txn.slots.slot import Slot
from ...txn.slots.slot_history import SlotHistory, newest, prefix_of, row_prefix
from ...txn.transaction import CURRENT
from ...values.slot_keys import unescaped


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


def last_version(slot: Slot, key: str) -> Item | None:
    """Return the newest version of the row under a stored key."""
    assert slot.history is not None
    versions = CURRENT.get().scan(slot.history.table, newest(row_prefix(unescaped(key)), 1))
    return versions[0] if versions else None


def restore_with_states(
    slot: Slot, key: str, states: dict[str, str] | None, store: Callable[[], object]
) -> list[str]:
    """Have `store` restore a deleted row, and give it back its `states`. Return warnings."""
    transaction, entity = CURRENT.get(), unescaped(key)
    assert transaction.cause is not None
    # Release 0.9.0 recorded none. Any state that it has left behind is still the row's own.
    transaction.cause.moves_rows = states is None
    store()
    if states is None or slot.states is None:
        return []
    warnings = []
    for machine in (machine for machine in slot.states.machines if machine.table.name in states):
        name, runs = machine.decl.name, machine.workflow
        state = machine.decl.state_of(TableEntry(states[machine.table.name]))
        if runs and (state not in machine.decl.final or runs.is_running(entity)):
            warnings.append(f"its run of '{name}' had not ended, and does not come back")
        elif state not in machine.decl.states:
            warnings.append(f"'{name}' no longer has its state '{state}'")
        else:
            machine.place(entity, state)
    return warnings
