"""The unfinished workflow runs of the rows that an operator deletes. Those runs continue."""

from collections.abc import Iterator
from functools import partial
from typing import NamedTuple

from ...executor.audit.slot_view import SlotView
from ...model.workflow_spec import POSITION, WorkflowSpec, step_at
from ...storage.fetching import gather
from ...txn.cell import Cell
from ...txn.transaction import CURRENT
from ...values.slot_keys import unescaped
lazy from ...executor.app import App


class WaitingRun(NamedTuple):
    """A run with the key of a row as its `id`. Only `rows(slot)` shows that it `is_of_row`."""

    workflow: str
    id: str
    step: str
    is_of_row: bool


def waiting_runs(app: App, origin: SlotView) -> list[WaitingRun]:
    """Return the runs of the rows that the current transaction deletes, starting from `origin`."""
    deleted = [(view, key) for view, key, entry in app.edit_log.pending_writes() if entry is None]
    runs: list[WaitingRun] = []
    for cell in app.cells.values():
        followed = {machine.decl.name: machine.decl.followed_slot for machine in cell.soma_bound}
        for workflow in cell.soma_workflows:
            if slot := followed[workflow.name]:
                keys = [key for view, key in deleted if (view.cell, view.decl.name) == (cell, slot)]
            else:
                keys = [key for view, key in deleted if view.cell is cell or view is origin]
            runs += _unfinished(cell, workflow, list(dict.fromkeys(keys)), bool(slot))
    return sorted(runs, key=lambda run: not run.is_of_row)


def _unfinished(
    cell: Cell, workflow: WorkflowSpec, keys: list[str], is_of_row: bool
) -> Iterator[WaitingRun]:
    table = getattr(cell, cell.soma_slots[workflow.runs].attribute).table
    names = {step.stored: step.name for step in workflow.steps}
    entries = gather(partial(CURRENT.get().get, table, key) for key in keys)
    for key, entry in zip(keys, entries, strict=True):
        if entry is not None:
            step = step_at(entry.value[POSITION])
            yield WaitingRun(workflow.name, unescaped(key), names.get(step, step), is_of_row)
