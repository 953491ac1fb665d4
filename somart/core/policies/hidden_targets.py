"""Keeps a caller from pointing a foreign key at a row that it may not read."""

from collections.abc import Iterable

from ..model.rule_spec import RuleSpec
from ..storage.rows import Key, TableEntry
from ..txn.slots.slot import Slot
from ..txn.transaction import CURRENT, notes_of
from ..values import Value
from .rights import current_caller, is_restricted
from .slot_policy import SlotPolicy


class HiddenTargets:
    """A foreign key of `slot` into the slot of `parent`. Methods may raise `NotFetched`."""

    def __init__(self, rule: RuleSpec, slot: Slot, parent: SlotPolicy) -> None:
        self._slot, self._parent = slot, parent
        self._path, self._target_field = rule.referring_path, rule.target_field

    def on_write(self, key: str, old: TableEntry | None, stored: Value) -> None:
        """Remember a new reference whose target is not visible yet."""
        if not is_restricted(caller := current_caller()):
            return
        target = self._target(key, TableEntry(stored))
        is_new = target is not None and target != self._target(key, old)
        if is_new and not self._parent.may_read(caller, target):
            notes_of(CURRENT.get(), self).setdefault(key, {})[target] = caller

    def is_violated(self, keys: Iterable[Key]) -> bool:
        """Return whether one of these rows has such a reference, whose target is still hidden.

        The caller knows of a row that this transaction has inserted.
        """
        transaction, parent = CURRENT.get(), self._parent
        notes = notes_of(transaction, self)
        noted = ((key, *note) for key in keys if key in notes for note in notes[key].items())
        for key, target, caller in noted:
            remains = target == self._target(key, transaction.get(self._slot.table, key))
            is_older = remains and transaction.base.get(parent.table, target) is not None
            if is_older and not parent.may_read(caller, target):
                parent.explain_rejection("use", target)
                return True
        return False

    def _target(self, key: str, entry: TableEntry | None) -> str | None:
        """Return the stored key to which a row refers, if it does."""
        if entry is None:
            return None
        value = self._slot.referring_value(self._path, key, self._slot.read(entry.value))
        if not self._target_field or value is None:
            return self._parent.key_of(value)
        unique = self._parent.slot.unique_on(self._target_field)
        return unique.find(CURRENT.get(), self._parent.table, [value])
