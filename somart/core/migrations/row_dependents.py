"""What moves with a row when `convert keys` gives it another key.

A state machine or workflow with `rows(slot)` names its entities by the slot's keys. Their states,
histories, timeouts and runs therefore pass through the staging table together with the row.
"""

from collections.abc import Iterator
from functools import partial

from ..context.call_context import CallContext
from ..model import workflow_spec as w
from ..storage.entities import HistoryRecord
from ..storage.rows import Item, Key, TableEntry
from ..txn.machines.arrivals import arrival_key
from ..txn.machines.entity_state_machine import Machine
from ..txn.transaction import CURRENT, prefetch
from ..values import Value
from ..values.slot_keys import unescaped
from ..values.string_format import excerpt
from .cell_migrations import CellMigrations, TablePass
from .converter import RowFailure


class RowDependents:
    """The `machines` that follow the rows of a slot, whose keys migration `number` converts."""

    def __init__(self, cell: CellMigrations, number: int, slot: str) -> None:
        self._migrations, self._cell, self._number, self._slot = cell, cell.cell, number, slot
        self.machines = [x for x in cell.cell.soma_bound if x.decl.followed_slot == slot]
        names = {machine.decl.name for machine in self.machines if machine.workflow}
        self._flows = [flow for flow in cell.cell.soma_workflows if flow.name in names]

    def take(self, key: Key) -> Value:
        """Delete what belongs to a row, and return it for `put`."""
        entity, policy = unescaped(key), self.machines[0].policy
        return {
            "token": policy.lifetime.token(key) if policy else "",
            "runs": [self._cell.soma_run(flow.name, "take", entity) for flow in self._flows],
            "states": [_take_state(machine, entity) for machine in self.machines],
        }

    def put(self, key: Key, taken: Value) -> None:
        """Store what belongs to a row, which is already under its new key."""
        entity, policy = unescaped(key), self.machines[0].policy
        for flow in self._flows:  # A deleted row may have left an ended run under this id.
            self._cell.soma_run(flow.name, "take", entity)
        for machine, state in zip(self.machines, taken["states"], strict=True):
            _put_state(machine, entity, state)
        for flow, run in zip(self._flows, taken["runs"], strict=True):
            self._cell.soma_run(flow.name, "put", entity, self._has_int_ids(flow), run)
        if policy and taken["token"]:
            policy.lifetime.store_token(key, taken["token"])

    def _has_int_ids(self, flow: w.WorkflowSpec) -> bool:
        return self._cell.soma_slots[flow.runs].declared.key.name == "Int"

    def passes(self, checks: bool) -> Iterator[TablePass]:
        """Yield the passes that check the runs beforehand, or else that tidy up their jobs."""
        is_last = self._migrations.converter.has_declared_keys(self._slot, self._number + 1)
        for flow in self._flows:
            if checks:
                runs = self._migrations.slots[flow.runs].table
                yield TablePass(runs, partial(self._check_runs, flow))
            elif is_last:
                outbox = self._cell.app.outboxes[self._cell]
                yield TablePass(outbox, partial(self._delete_orphans, flow))

    def _check_runs(self, flow: w.WorkflowSpec, page: list[Item]) -> None:
        """Raise RowFailure for a run that cannot get another id."""
        rows = self._migrations.slots[self._slot].table
        prefetch((rows, key) for key, _ in page)
        for key, entry in page:
            position = entry.value[w.POSITION]
            if w.form_at(position).startswith((w.CALL, w.ALL)):
                reason = f"its call in step '{w.step_at(position)}' may have the old id"
                way_out = "end that call"
            elif CURRENT.get().get(rows, key) is None:
                reason, way_out = f"'{self._slot}' has no row for it", "end"
            else:
                continue
            raise RowFailure(
                f"migration {self._number} of {self._cell.soma_name} cannot give run"
                f" {excerpt(unescaped(key))} of '{flow.name}' a new id, because {reason}: let it"
                f" {way_out} under the previous version, or end it on the dashboard"
            )

    def _delete_orphans(self, flow: w.WorkflowSpec, page: list[Item]) -> None:
        """Delete the `keep` jobs of deleted rows if their ids no longer have the declared type."""
        forget = self._cell.soma_table(flow.runs).rpartition(".")[2].removesuffix("runs") + "forget"
        id_type = int if self._has_int_ids(flow) else str
        for key, entry in page:
            if entry.value["handler"] == forget and type(entry.value["args"][0]) is not id_type:
                CURRENT.get().write(self._cell.app.outboxes[self._cell], key, None)


def _take_state(machine: Machine, entity: str) -> Value:
    """Delete an entity, and return its history and its timeouts, or None if it has no state."""
    transaction = CURRENT.get()
    key = machine.stored_key(transaction, entity)
    if (state := transaction.get(machine.table, key)) is None:
        return None
    history = [
        record._replace(state=machine.decl.stored(record.state))
        for record in machine.entities.history(transaction, key)
    ]
    if not history or history[-1].state != state.value:  # a history is not kept for ever
        history.append(HistoryRecord(state.written, state.value))
    arrival = None if machine.since is None else transaction.get(machine.since, arrival_key(entity))
    machine.discard(entity)
    return [[list(record) for record in history], None if arrival is None else arrival.value]


def _put_state(machine: Machine, entity: str, taken: Value) -> None:
    """Repeat the transitions of an entity under a new id, with their times and callers."""
    machine.discard(entity)  # as for any new row
    if taken is None:
        return
    transaction, (history, arrival) = CURRENT.get(), taken
    key = machine.stored_key(transaction, entity)
    for record in map(HistoryRecord._make, history):
        cause = CallContext(machine.cell.soma_path, record.handler, record.by)
        transition = key, record.state, record.at, cause, record.node
        transaction.write(machine.table, key, machine.entities.entry(transaction, transition))
    if machine.since is not None and arrival is not None:
        transaction.write(machine.since, arrival_key(entity), TableEntry(arrival))
