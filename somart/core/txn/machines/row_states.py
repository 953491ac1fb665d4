"""Ties the entities of the machines with `rows(slot)` to the rows of that slot.

A deletion or an eviction ends the states at its commit. An expiry has no transaction, so a state
without a row counts as absent, until `jobs/state_sweep.py` or a new row deletes it.
"""

from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from typing import Any

from ...ops import rejected
from ...storage.fetching import gather
from ...storage.interface import TableHandle
from ...storage.rows import Key, TableEntry
from ...values.slot_keys import unescaped
from ..loop_extension import LoopExtension, Stage
from ..owner import Removal
from ..preempt import paced
from ..transaction import CURRENT, Transaction, fetched, notes_of, repeatable
from .entity_state_machine import Machine


class RowStates:
    """The `machines` that follow a `Slot`. Methods can be repeated after `NotFetched`."""

    def __init__(self, slot: Any, machines: Sequence[Machine]) -> None:
        self._slot = slot
        self.machines: Sequence[Any] = machines
        self.table: TableHandle = slot.table
        self.expires = self.table.rules.ttl is not None
        slot.tie(self)
        for machine in machines:
            machine.rows = self

    def stored_key(self, entity: str) -> str:
        """Return the key of an entity's row."""
        return str(self._slot.stored_key(entity))

    def row(self, entity: str) -> TableEntry | None:
        """Return the times of an entity's row, whoever the caller is, or None if it has none."""
        transaction = CURRENT.get()
        transaction.rows_read -= 1  # the bound of a handler counts one read for a state
        return transaction.header(self.table, self.stored_key(entity))

    def has_expired(self, machine: Machine, entity: str) -> bool:
        """Return whether a stored state of an entity would be that of an expired row."""
        if not self.expires or self.row(entity) is not None:
            return False
        state = machine.stored_key(CURRENT.get(), entity)
        # A transaction may store the row after the state, or read the state after a deletion.
        if is_written(machine.table, state) or self.removal(entity):
            return False
        return not (machine.workflow and machine.workflow.needs_state(entity))

    def removal(self, entity: str) -> Removal | None:
        """Return how the current transaction has removed an entity's row, if it has."""
        key = self.stored_key(entity)
        return notes_of(CURRENT.get(), self).get(key) if is_written(self.table, key) else None

    def begin(self, key: str) -> None:
        """Clear the states that an earlier row has left under the key of a new one."""
        transaction, entity = CURRENT.get(), unescaped(key)
        # An import or a migration may store a state before its row.
        if transaction.cause is None or (transaction.cause.moves_rows and not self.expires):
            return
        for machine in self.machines:
            state = machine.stored_key(transaction, entity)
            is_replaced = is_written(self.table, key)
            if is_written(machine.table, state) and not is_replaced:
                continue  # the transaction has made a transition before storing the row
            if machine.workflow is not None:  # the sweep may have deleted the state of its run
                machine.workflow.note_new_row(entity)
            transaction.assume_absent(machine.table, state)
            transaction.rows_read -= 1  # a handler's bound counts no state for a write of a row
            if transaction.get(machine.table, state) is None:
                continue
            is_own = machine.policy is None and not is_replaced  # or it may be another user's run
            if not (is_own and machine.workflow and machine.workflow.needs_state(entity)):
                machine.discard(entity)

    def end(self, keys: Iterable[Key], removal: Removal) -> None:
        """Note removals by the program. A migration that moves a row moves its state too."""
        notes_of(CURRENT.get(), self).update(dict.fromkeys(keys, removal))

    def settle(self, transaction: Transaction) -> None:
        """End the states of the removed rows. Raises SomaError if a state would have no row."""
        removals: Mapping[str, Removal] = (transaction.policy_notes or {}).get(self, {})
        if removals and (pending := transaction.writes.get(self.table)):
            written, cascaded = pending.data, pending.cascaded or ()
            gone = (key for key in paced(removals) if key in written and written[key] is None)
            gather(
                partial(self._end, unescaped(key), removals[key], key in cascaded) for key in gone
            )
        if self.expires and not (transaction.cause and transaction.cause.moves_rows):
            for machine in self.machines:
                if machine.workflow is None and (states := transaction.writes.get(machine.table)):
                    entities = [unescaped(key) for key, state in states.data.items() if state]
                    gather(partial(self._require_row, machine, entity) for entity in entities)

    def _end(self, entity: str, removal: Removal, by_cascade: bool) -> None:
        for machine in self.machines:
            if machine.workflow is not None:
                machine.workflow.note_removal(entity, removal == "evicted")
                if removal == "evicted" and machine.workflow.needs_state(entity):
                    continue
            machine.discard(entity, by_cascade)

    def _require_row(self, machine: Machine, entity: str) -> None:
        """The state would count as expired at once, and allow the same transition again."""
        if self.row(entity) is None:
            problem = f"'{self._slot.name}' has no row for this transition of '{machine.decl.name}'"
            raise rejected(409, f"{problem}: it has expired, or has yet to be stored")

    def stored_states(self, key: str) -> dict[str, str]:
        """Return the stored states of a row, by the tables of their machines."""
        transaction, entity = CURRENT.get(), unescaped(key)
        states = {}
        for machine in self.machines:
            transaction.rows_read -= 1  # as in `row`
            if state := transaction.get(machine.table, machine.stored_key(transaction, entity)):
                states[machine.table.name] = state.value
        return states


class RowEnds(LoopExtension):
    """Has each of the `slots` settle its states before a commit."""

    stage = Stage.STATES

    def __init__(self, slots: Sequence[RowStates]) -> None:
        self.slots = slots

    async def before_commit(self, transaction: Transaction) -> None:
        for states in self.slots:
            if states.expires or states.table in transaction.writes:
                await fetched(repeatable, states.settle, transaction)


def tie_states(cell: Any) -> list[RowStates]:
    """Tie the machines of a bound cell to their slots."""
    followers: dict[str, list[Machine]] = {}
    for machine in cell.soma_bound:
        if machine.decl.followed_slot in cell.soma_slots:
            followers.setdefault(machine.decl.followed_slot, []).append(machine)
    tied = []
    for name, machines in followers.items():
        bound = getattr(cell, cell.soma_slots[name].attribute)
        tied.append(RowStates(getattr(bound, "local", bound), machines))
    return tied


def is_written(table: TableHandle, key: Key) -> bool:
    """Return whether the current transaction has stored or deleted a row."""
    pending = CURRENT.get().writes.get(table)
    return pending is not None and key in pending.data
