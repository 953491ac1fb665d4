"""The jobs, runs and states that a rehearsal leaves behind. No table of the source has them.

They name rows by id, so after the final import they would act on the real rows with those ids.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import NamedTuple

from ..core.base import limits
from ..core.context.call_context import BY_HAND, SYSTEM, call_scope
from ..core.errors import SomaError
from ..core.jobs.transactions import transact
from ..core.model.step_labels import handler_label
from ..core.model.workflow_spec import generated_name
from ..core.storage.fetching import gather
from ..core.storage.interface import KeyRange, TableHandle
from ..core.storage.rows import Item, Key
from ..core.txn.machines.entity_state_machine import Machine
from ..core.txn.transaction import CURRENT, fetched, repeatable
from ..core.values import Value
from ..core.values.slot_keys import unescaped
from ..core.values.string_format import excerpt
lazy from ..core.executor.app import App
lazy from ..core.txn.cell import Cell

_JOB, _RUN, _STATE = "job", "unfinished run", "state"
_SHOWN_NAMES = 5
_PASSES = 10
"""How often all tables are emptied, since a job that runs meanwhile may enqueue another."""


class _Table(NamedTuple):
    """A table of a cell. One without a `noun` only holds details of the rows of others."""

    cell: Cell
    handle: TableHandle
    noun: str = ""
    owner: str = ""
    machine: Machine | None = None


class RehearsalRemains:
    """The jobs, runs and states of an app, for the operator `by`. Methods raise SomaError."""

    def __init__(self, app: App, by: str) -> None:
        self._app, self._by = app, by
        self._tables = [*_tables_of(app)]

    async def describe(self) -> list[str]:
        """Return a line such as `2 jobs of Main: expire` for each table that has rows."""
        named = (table for table in self._tables if table.noun)
        lines = [await self._run(table.cell, _description, table) for table in named]
        return [line for line in lines if line]

    async def discard(self) -> None:
        """Delete them a page at a time, without running any code of the program."""
        for _ in range(_PASSES):
            for table in self._tables:
                delete_page = partial(_delete_page, self._app, table)
                last = await self._run(table.cell, delete_page, None)
                while last is not None:
                    last = await self._run(table.cell, delete_page, last)
            if not await self.describe():
                return
        raise SomaError("the service keeps creating jobs or states: stop its clients and timers")

    async def _run(self, cell: Cell, body: Callable[..., Value], *args: Value) -> Value:
        with call_scope(cell.soma_path, BY_HAND, self._by, SYSTEM):
            return await transact(self._app, cell, partial(fetched, repeatable, body, *args))


def _tables_of(app: App) -> Iterator[_Table]:
    """Yield jobs first, so that nothing advances a run, and states last, when none is awaited."""
    for cell, outbox in app.outboxes.items():
        yield _Table(cell, outbox, _JOB, cell.soma_name)
        if outbox in app.status_tables:
            yield _Table(cell, app.status_tables[outbox])
    for cell in app.cells.values():
        for flow in cell.soma_workflows:
            for role in ("runs", "pending", "parts"):
                if decl := cell.soma_slots.get(generated_name(flow.name, role)):
                    handle = getattr(cell, decl.attribute).table
                    noun = _RUN if role == "runs" else ""
                    yield _Table(cell, handle, noun, f"{cell.soma_name}.{flow.name}")
    machines = [(cell, machine) for cell in app.cells.values() for machine in cell.soma_bound]
    for cell, machine in machines:
        if machine.workflow is not None:
            yield _Table(cell, machine.workflow.records)
    for cell, machine in machines:
        yield _Table(cell, machine.table, _STATE, f"{cell.soma_name}.{machine.decl.name}", machine)


def _description(table: _Table) -> str:
    transaction = CURRENT.get()
    transaction.row_limit = 0
    rows = transaction.scan(table.handle, KeyRange(limit=limits.IMPORT_ROWS))
    if not rows:
        return ""
    count = max(len(rows), transaction.count(table.handle))
    names = [*dict.fromkeys(_name(table, row) for row in rows)]
    shown = ", ".join(names[:_SHOWN_NAMES])
    if len(names) > _SHOWN_NAMES or count > len(rows):
        shown += " …"
    return f"{count:,} {table.noun}{'' if count == 1 else 's'} of {table.owner}: {shown}"


def _name(table: _Table, row: Item) -> str:
    """Return the handler of a job, whose arguments may be secret, or else an id."""
    key, entry = row
    if table.noun == _JOB:
        return handler_label(entry.value["handler"])
    return excerpt(unescaped(str(key)))


def _delete_page(app: App, table: _Table, after: Key | None) -> Key | None:
    """Delete the page of rows that follows a key, and return its last key if it has any."""
    transaction = CURRENT.get()
    transaction.row_limit = 0
    keys = transaction.keys(table.handle, KeyRange(after, limit=limits.IMPORT_ROWS))
    if not keys:
        return None
    if table.machine is None:
        for key in keys:
            transaction.write(table.handle, key, None)
        return keys[-1]
    gather(partial(table.machine.discard, unescaped(str(key))) for key in keys)
    if app.rules is not None:  # one may tie a state to a row that the import has yet to change
        transaction.unchecked = True
        app.rules.forget_unenforced(transaction)
    return keys[-1]
