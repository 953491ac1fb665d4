"""Checks each node's state machines and slots against verified properties and invariants.

An instance's history on a node is the sequence of states that it has there, through both local and
replicated transitions.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from ..core.errors import FAILURES
from ..core.executor.app import App
from ..core.model.slot_properties import PLAIN
from ..core.storage.interface import TableHandle
from ..core.storage.rows import Key, TableEntry
from ..core.txn.cell import Cell
from ..core.txn.slots.slot import Slot
from ..core.txn.transaction import CURRENT, Transaction, drive
from .machine import Machine
from .table_observer import observe_entries

Report = Callable[[str, str], None]
"""A callback that takes a node name and a violation message."""


@dataclass(frozen=True)
class StateMachineRules:
    """The properties that a `[verify]` section of soma.toml declares for every history.

    `never` holds the states that are never entered. `after` maps a state to those that are never
    entered after it.
    """

    never: frozenset[str] = frozenset()
    after: Mapping[str, frozenset[str]] = frozendict()


AllRules = Mapping[str, StateMachineRules]
"""Rules by state machine name. Those under "" apply to all state machines."""


class StateObserver:
    """Observes the state machine and slot tables of every process on every node."""

    def __init__(self, rules: AllRules) -> None:
        self._rules = rules
        self._seen: dict[tuple[str, str, str], list[str]] = {}
        """The sequence of states for each (node, table, instance)."""
        self._touched: dict[int, dict[tuple[str, str], tuple[Cell, Slot, Key]]] = {}

    def watch(self, machine: Machine, app: App, report: Report) -> None:
        """Observe a new process. Data already on its disk was checked in an earlier process."""
        self._touched[id(app)] = {}
        for cell in all_cells(app.top_level):
            for lifecycle in cell.soma_bound:
                name = lifecycle.decl.table
                self._watch_state_machine(machine, app.engine.table(name, PLAIN), app, report)
            for declared in cell.soma_slots.values():
                if any(declared.name in info.slots for info in cell.soma_invariants.values()):
                    self._watch_slot(app, cell, getattr(cell, declared.attribute))

    def _watch_state_machine(
        self, machine: Machine, table: TableHandle, app: App, report: Report
    ) -> None:
        loaded = False
        process: Any = machine.process

        def put(key: Key, entry: TableEntry) -> None:
            row_id = machine.name, table.name, str(key)
            if not loaded or process.commits.undoing:
                self._roll_back_to(row_id, str(entry.value))
            else:
                self._enter(row_id, str(entry.value), report)

        observe_entries(table, put)
        app.engine.hints().estimate(table)  # loads the table
        loaded = True

    def _roll_back_to(self, entity: tuple[str, str, str], state: str) -> None:
        """Truncate a history to `state`, after a crash or full disk undid later transitions."""
        history = self._seen.setdefault(entity, [])
        while history and history[-1] != state:
            history.pop()
        if not history:
            history.append(state)

    def _enter(self, entity: tuple[str, str, str], state: str, report: Report) -> None:
        node, table, instance = entity
        history = self._seen.setdefault(entity, [])
        if history and history[-1] == state:
            return
        lifecycle = table.rpartition(".")[2]
        shown = f"{lifecycle} '{instance}'"
        rules = [self._rules[name] for name in ("", lifecycle) if name in self._rules]
        if any(state in rule.never for rule in rules):
            report(
                node, f"verified property broken: {shown} is {state}, which is a forbidden state"
            )
        for before in dict.fromkeys(history):
            if any(state in rule.after.get(before, ()) for rule in rules):
                path = " → ".join([*history, state])
                report(node, f"verified property broken: {shown} is {state} after {before}: {path}")
        history.append(state)

    # --- Invariants -------------------------------------------------------------------------------

    def _watch_slot(self, app: App, cell: Cell, bound: Any) -> None:
        slot: Slot = getattr(bound, "local", bound)
        touched = self._touched[id(app)]

        def put(key: Key, entry: TableEntry) -> None:
            touched[slot.name, str(key)] = (cell, slot, key)

        observe_entries(app.engine.table(slot.table.name, slot.rules), put)

    def invariants(self, processes: Sequence[Any]) -> list[str]:
        """Report the invariants violated by keys that have changed since the last call."""
        wrong = []
        for process in processes:
            touched = self._touched.get(id(process.app))
            if touched:
                wrong += _violated_invariants(process, list(touched.values()))
                touched.clear()
        return wrong


def _violated_invariants(process: Any, touched: Sequence[tuple[Cell, Slot, Key]]) -> list[str]:
    wrong, store = [], process.app.engine
    token = CURRENT.set(Transaction(process.app, getattr(store, "local", store).hints()))
    try:
        for cell, slot, key in touched:
            for info in cell.soma_invariants.values():
                if slot.name not in info.slots:
                    continue
                try:
                    shown = slot.visible_key(str(key))
                    holds = drive(getattr(cell, info.method)(slot.len(), slot.name, shown))
                except FAILURES:
                    continue  # only an outcome of `false` is a violation
                if holds is False:
                    wrong.append(f"invariant broken: {info.source} of {slot.name} on {process.id}")
    finally:
        CURRENT.reset(token)
    return wrong


def all_cells(cells: Sequence[Cell]) -> list[Cell]:
    """Return `cells` and, recursively, their interior cells."""
    found: list[Cell] = []
    for cell in cells:
        found += [cell, *all_cells(cell.soma_interior)]
    return found
