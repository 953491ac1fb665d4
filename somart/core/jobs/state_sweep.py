"""Deletes the states of expired rows, which reads already ignore (`txn/machines/row_states.py`)."""

from functools import partial

lazy import trio

from ..base import limits
from ..errors import SomaError
from ..executor.schema_tables import is_shared
from ..storage.fetching import gather
from ..storage.hints import hinted, pages
from ..storage.interface import Reader
from ..storage.rows import TableEntry
from ..txn.transaction import CURRENT, fetched, repeatable
from ..values.slot_keys import unescaped
from .transactions import transact
lazy from ..executor.app import App
lazy from ..txn.cell import Cell
lazy from ..txn.machines.entity_state_machine import Machine

_LOOP = "the deletion of expired states"


def state_sweeps(app: App) -> list[StateSweep]:
    """Return a sweep for each machine that follows a slot with a `ttl`."""
    machines = ((cell, machine) for cell in app.cells.values() for machine in cell.soma_bound)
    return [StateSweep(app, *pair) for pair in machines if pair[1].rows and pair[1].rows.expires]


class StateSweep:
    """Scans one machine. It keeps the states from before the first sweep, as 0.9.0 did."""

    def __init__(self, app: App, cell: Cell, machine: Machine) -> None:
        assert machine.rows is not None
        self._app, self._cell, self._machine, self._rows = app, cell, machine, machine.rows
        self._ttl = self._rows.table.rules.ttl or 0
        self._has_adopted_runs = False

    async def run(self) -> None:
        """Sweep at the start and then regularly, until cancelled."""
        shortest, longest = limits.STATE_SWEEP_SECONDS
        while True:
            try:
                if self._app.runs_jobs:
                    await self.sweep()
                self._app.loops.succeeded(_LOOP)
            except SomaError as error:
                self._app.loops.failed(_LOOP, error)
                await trio.sleep(limits.CALL_RETRY_SECONDS)
            else:
                await trio.sleep(min(max(self._ttl / 1000, shortest), longest))

    async def sweep(self) -> None:
        """Scan all states once. Raises SomaError."""
        first = await transact(self._app, self._cell, partial(fetched, self._first_sweep))
        # The row of a younger state may be on its way from another replica.
        last = self._app.engine.clock() - self._ttl
        async for page in pages(self._app.engine, self._machine.table):
            old = [key for key, state in page if first <= state.written <= last]
            rowless = await hinted(self._app.engine, partial(self._without_rows, old))
            tasks = [partial(self._machine.discard_expired, unescaped(key)) for key in rowless]
            if (runs := self._machine.workflow) and not self._has_adopted_runs:
                # An earlier version has started these, under another `ttl` or with no timer.
                unfinished = (key for key, state in page if self._is_unfinished(state))
                tasks += [partial(runs.watch_row, unescaped(key)) for key in unfinished]
            if tasks:
                await transact(self._app, self._cell, partial(fetched, repeatable, gather, tasks))
        self._has_adopted_runs = not self._app.deploy.is_open

    def _is_unfinished(self, state: TableEntry) -> bool:
        return self._machine.decl.state_of(state) not in self._machine.decl.final

    def _without_rows(self, keys: list[str], reader: Reader) -> list[str]:
        stored = (self._rows.stored_key(unescaped(key)) for key in keys)
        rows = gather(partial(reader.get, self._rows.table, key) for key in stored)
        return [key for key, row in zip(keys, rows, strict=True) if row is None]

    def _first_sweep(self) -> int:
        """Return the time of the first sweep of any node, which is stored."""
        table = self._app.schema_tables[0 if is_shared(self._machine.table) else -1]
        key, transaction = f"expiry {self._machine.table.name}", CURRENT.get()
        if (entry := transaction.get(table, key)) is None:
            transaction.write(table, key, entry := TableEntry(self._app.engine.clock()))
        return int(entry.value)
