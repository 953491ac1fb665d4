"""An entity's state, data, history and valid transitions, for `/__soma/entity/ID`."""

from typing import Any

from ...base import limits
from ...base.secret_text import is_secret_name, mask_text
from ...errors import SomaError
from ...executor.workflow_jobs import workflow_named
from ...model.step_labels import with_labels
from ...storage.entities import HistoryRecord
from ...storage.interface import Reader
from ...storage.rows import TableEntry
from ...txn.machines.entity_state_machine import Machine
from ...txn.transaction import fetched
from ...values import text
from ...values.json_codec import to_json
from ...values.slot_keys import escaped
from .node_overview import machines_of
from .run_view import describe_run
lazy from ...executor.app import App
lazy from ...txn.cell import Cell

Json = dict[str, Any]


async def describe_entity(app: App, entity: str) -> list[Json]:
    """Return a record for each state machine that knows `entity`.

    Other cells that have data under this id get a record with only the data. The list is empty if
    the id is unknown.
    """
    found, fields = [], []
    for cell, machine in machines_of(app):
        entry, history = await fetched(_state_and_history, machine, entity, app.engine.hints())
        workflow = workflow_named(cell, machine.decl.name)
        # A row with this id may be in a machine's initial state, but it has started no run.
        if entry is None and (
            workflow or not await fetched(machine.entities.is_new, escaped(entity))
        ):
            continue
        state = machine.decl.state_of(entry)
        fields.append(cell)
        found.append(
            {
                "id": entity,
                "cell": cell.soma_path,
                "lifecycle": machine.decl.name,
                "state": state,
                "since": None if entry is None else entry.written or None,
                "history": [step._asdict() for step in history],
                "may_go": list(dict.fromkeys(_targets(machine.decl.arrows, state))),
                "data": await _data(app, cell, entity),
            }
        )
        if workflow:
            runs = getattr(cell, cell.soma_slots[workflow.runs].attribute)
            row = await app.run(cell, False, _stored_value, (runs, entity))
            found[-1] = await describe_run(app, cell, workflow, found[-1], row or {})
        found[-1]["history"] = with_labels(found[-1]["history"])
    for cell in app.cells.values():
        if cell not in fields and (data := await _data(app, cell, entity)):
            found.append({"id": entity, "cell": cell.soma_path, "data": data})
    return found


def _state_and_history(
    machine: Machine, entity: str, reader: Reader
) -> tuple[TableEntry | None, list[HistoryRecord]]:
    key = machine.stored_key(reader, entity)
    return reader.get(machine.table, key), machine.entities.history(reader, key)


def _targets(transitions: Any, state: str) -> list[str]:
    return [transition.target for transition in transitions if transition.source in (state, "*")]


async def _data(app: App, cell: Cell, entity: str) -> Json:
    """Return the entity's value in each slot as a string, omitting encrypted and secret slots."""
    found: Json = {}
    for view in app.edit_log.views.values():
        slot, decl = view.slot, view.decl
        if view.cell is not cell or slot.rules.encrypted or is_secret_name(decl.name):
            continue
        try:
            value = await app.run(cell, False, _stored_value, (slot, entity))
        except SomaError as error:
            found[decl.name] = mask_text(f"error: {error}")
            continue
        if value is not None:
            value = view.masked(value)
            shown = to_json(value) if isinstance(value, dict | list) else text(value)
            found[decl.name] = shown[: limits.DATA_SHOWN]
    return found


def _stored_value(slot: Any, entity: str) -> Any:
    entry = slot.view().get(slot.table, getattr(slot, "local", slot).stored_key(entity))
    return None if entry is None else entry.value
