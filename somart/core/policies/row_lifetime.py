"""What ends with a row: the states of its entity, and the rights of the jobs that name it."""

from collections.abc import Iterable
from functools import partial

from ..model.policy_spec import IDENTITY
from ..model.slot_properties import SlotRules
from ..storage.fetching import gather
from ..storage.interface import TableHandle
from ..storage.rows import Key, TableEntry
from ..txn.cell import CellHost
from ..txn.machines.entity_state_machine import Machine
from ..txn.slots.slot import Slot
from ..txn.transaction import CURRENT
from ..values.slot_keys import unescaped
from .rights import notes_of


class RowLifetime:
    """The dependents of a slot's rows. Methods can be repeated after `NotFetched`.

    A row gets a token when a job first names it. A later row under its key has another.
    """

    def __init__(self, app: CellHost, slot: Slot, has_jobs: bool) -> None:
        self._app, self._table = app, slot.table
        self.machines: list[Machine] = []
        rules = SlotRules(slot.rules.persistent, encrypted=slot.rules.encrypted, ttl=slot.rules.ttl)
        self._tokens = app.engine.table(slot.table.name + IDENTITY, rules) if has_jobs else None

    def token(self, key: Key) -> str:
        """Return the token of a row, or "" if it has none."""
        entry = None if self._tokens is None else CURRENT.get().get(self._tokens, key)
        return "" if entry is None else str(entry.value)

    def ensure_token(self, key: Key) -> str:
        """Return the token of a row, which is created if necessary."""
        if not (token := self.token(key)):
            token = "trial" if CURRENT.get().trial else self._app.new_key()  # for equal states
            self.store_token(key, token)
        return token

    def store_token(self, key: Key, token: str) -> None:
        """Give a row a token, which expires with it."""
        assert self._tokens is not None
        row = CURRENT.get().get(self._table, key)
        CURRENT.get().write(self._tokens, key, row and TableEntry(token, row.written, row.expires))

    def begin(self, key: str) -> None:
        """Clear what an earlier row has left under the key of a new one, as when it expired."""
        transaction, entity = CURRENT.get(), unescaped(key)
        if self._tokens is not None:
            transaction.write(self._tokens, key, None)
        if transaction.cause is None or transaction.cause.moves_rows:
            return
        for machine in self.machines:
            state = machine.stored_key(transaction, entity)
            # The system may make a transition before it stores the row.
            if is_written(self._table, key) or not is_written(machine.table, state):
                transaction.assume_absent(machine.table, state)
                machine.discard(entity)

    def end(self, keys: Iterable[Key]) -> None:
        """Note deletions by the program. A migration that moves a row moves its state too."""
        notes_of(CURRENT.get(), self).update(dict.fromkeys(keys, True))

    def before_commit(self) -> None:
        """End what belongs to the deleted rows, and let tokens expire with their rows."""
        pending = CURRENT.get().writes.get(self._table)
        if pending is not None and (self.machines or self._tokens is not None):
            gather(partial(self._follow, *row) for row in pending.data.items())

    def _follow(self, key: str, row: TableEntry | None) -> None:
        if row is None:
            if key in notes_of(CURRENT.get(), self):
                for machine in self.machines:
                    machine.discard(unescaped(key))
            if self._tokens is not None:
                CURRENT.get().write(self._tokens, key, None)
        elif row.expires and (token := self.token(key)):
            self.store_token(key, token)


def is_written(table: TableHandle, key: Key) -> bool:
    """Return whether the current transaction has stored or deleted a row."""
    pending = CURRENT.get().writes.get(table)
    return pending is not None and key in pending.data
