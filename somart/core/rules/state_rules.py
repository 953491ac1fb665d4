"""Evaluates `together`, `at_most_one` and `once` of soma.toml on stored entities."""

from collections.abc import Sequence
from itertools import pairwise

from ..base import limits
from ..model.rule_spec import AT_MOST_ONE, ONCE, TOGETHER, StateRule
from ..storage.interface import KeyRange
from ..storage.rows import Key, TableEntry, TransitionEntry
from ..txn.machines.entity_state_machine import Machine
from ..txn.transaction import CURRENT, fetched
from ..values.slot_keys import unescaped
from .constraint import Check, Source, for_all
from .incremental import Changes


class StateCheck(Check):
    """The check of one property, on those of a program's machines that have its states."""

    def __init__(self, rule: StateRule, machines: Sequence[Machine]) -> None:
        self.rule = rule
        self._own = [machine for machine in machines if rule.state in machine.decl.states]
        others = set(rule.others if rule.kind == TOGETHER else ())
        self._partners = [machine for machine in machines if others & {*machine.decl.states}]
        self._machines = {machine.table: machine for machine in (*self._own, *self._partners)}
        self.sources = [Source(x.decl.name, table) for table, x in self._machines.items()]

    @property
    def has_initial_state(self) -> bool:
        """Whether the property is about the state of all entities that have no row."""
        return any(machine.decl.initial == self.rule.state for machine in self._own)

    async def problem(self, source: Source, key: Key, entry: TableEntry) -> str:
        is_violated = await self._is_violated((self._machines[source.table], key))
        return "is violated" if is_violated else ""

    async def rejects(self, changes: Changes) -> bool:
        """Return whether an entity that the transaction has written violates the property."""
        rows = [(x, key) for table, x in self._machines.items() for key in changes.get(table, ())]
        return any(await for_all(self._is_violated, rows))

    async def _is_violated(self, row: tuple[Machine, Key]) -> bool:
        if self.rule.kind == AT_MOST_ONE:
            return await self._has_rival(*row)
        if self.rule.kind == ONCE:
            return bool(await fetched(self._repeats, *row))
        return bool(await fetched(self._lacks_partner, unescaped(row[1])))

    def _lacks_partner(self, entity: str) -> bool:
        return any(_state(x, entity) == self.rule.state for x in self._own) and any(
            _state(partner, entity) not in self.rule.others for partner in self._partners
        )

    async def _has_rival(self, machine: Machine, key: Key) -> bool:
        if await fetched(_state, machine, unescaped(key)) != self.rule.state:
            return False
        transaction, wanted = CURRENT.get(), KeyRange(limit=limits.VALIDATION_ROWS)
        transaction.row_limit = 0
        while page := await fetched(transaction.scan, machine.table, wanted):
            if self.rule.state in (machine.decl.state_of(row) for at, row in page if at != key):
                return True
            wanted = wanted._replace(after=page[-1][0])
        return False

    def _repeats(self, machine: Machine, key: Key) -> bool:
        """Return whether the transaction repeats the transition, as far as the history shows."""
        transaction, decl, history = CURRENT.get(), machine.decl, machine.entities.history
        if (entry := transaction.get(machine.table, key)) is None:
            return False
        past = [record.state for record in history(transaction.base, key)]
        if isinstance(entry, TransitionEntry):
            added = [decl.state_of(TableEntry(move[1])) for move in entry.transitions]
        else:
            added = [record.state for record in history(transaction, key)[len(past) :]]
        taken = [
            target == self.rule.state and self.rule.others[0] in (source, "*")
            for source, target in pairwise(
                [decl.initial, *past, *(added or [decl.state_of(entry)])]
            )
        ]
        return sum(taken) > 1 and any(taken[len(past) :])


def _state(machine: Machine, entity: str) -> str:
    """Return an entity's state, whatever the policies hide."""
    transaction = CURRENT.get()
    key = machine.stored_key(transaction, entity)
    return machine.decl.state_of(transaction.get(machine.table, key))
