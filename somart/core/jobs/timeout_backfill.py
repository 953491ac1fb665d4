"""Starts the timeouts of entities that entered a state under a version without any."""

from functools import partial

from ..base import limits
from ..executor.schema_tables import is_shared
from ..storage.hints import hinted, pages
from ..storage.interface import KeyRange, Reader, TableHandle
from ..storage.rows import Item, TableEntry
from ..txn.machines.arrivals import arrival_key, backfill_key, entity_of
from ..txn.transaction import CURRENT, fetched
from ..values.slot_keys import unescaped
from .transactions import transact
lazy from ..executor.app import App
lazy from ..txn.cell import Cell
lazy from ..txn.machines.entity_state_machine import Machine


class Backfill:
    """Scans a machine when a version first has a timeout in `state`, and when its deploy ends."""

    def __init__(self, app: App, cell: Cell, machine: Machine, state: str) -> None:
        assert machine.since is not None
        self._app, self._cell, self._machine, self._state = app, cell, machine, state
        self._arrivals: TableHandle = machine.since
        self._stored_state = machine.decl.stored(state)
        self._table = app.schema_tables[0 if is_shared(machine.table) else -1]
        self._key = backfill_key(machine.table.name, self._stored_state)
        self._first_look: int | None = None
        self._done_in: int | None = None
        """The serial number of the deploy after which nothing was left to do."""

    async def run_if_due(self) -> bool:
        """Return whether it has scanned. Raises SomaError."""
        app, serial, now = self._app, self._app.deploy.serial, self._app.engine.clock()
        is_first = self._first_look is None
        waited = 0 if self._first_look is None else now - self._first_look
        may_lag = self._machine.table.merges_increments and waited < limits.ADOPT_MS
        is_final = not (app.deploy.is_open or may_lag)
        if self._done_in == serial or not (is_first or is_final):
            return False
        is_due = await hinted(app.engine, lambda hints: hints.get(self._table, self._key)) is None
        if is_due:
            await self._scan()
        if is_due and is_final:
            await transact(
                app,
                self._cell,
                lambda: CURRENT.get().write(self._table, self._key, TableEntry(True)),
            )
        self._first_look, self._done_in = now - waited, serial if is_final else None
        return is_due

    async def _scan(self) -> None:
        """Start the timeout now for entities that arrived before the program had this block."""
        async for page in pages(self._app.engine, self._machine.table):
            found = await hinted(self._app.engine, partial(self._without_arrival, page))
            for start in range(0, len(found), limits.ARRIVALS_PER_BACKFILL):
                some = found[start : start + limits.ARRIVALS_PER_BACKFILL]
                await transact(self._app, self._cell, partial(self._record_arrivals, some))

    def _without_arrival(self, states: list[Item], reader: Reader) -> list[str]:
        inside = sorted(
            arrival_key(unescaped(key))
            for key, entry in states
            if entry.value == self._stored_state
        )
        if self._arrivals.remote and len(inside) > 2:  # one range instead of a round trip for each
            first, *between, last = inside
            known = set(reader.keys(self._arrivals, KeyRange(first, last)))
            ends = [one for one in (first, last) if reader.get(self._arrivals, one) is None]
            return [*ends, *(key for key in between if key not in known)]
        return [key for key in inside if reader.get(self._arrivals, key) is None]

    async def _record_arrivals(self, keys: list[str]) -> None:
        for instance in map(entity_of, keys):
            await fetched(self._record_arrival, instance)

    def _record_arrival(self, instance: str) -> None:
        inside = self._machine.status(instance) == self._state
        if inside and CURRENT.get().get(self._arrivals, arrival_key(instance)) is None:
            self._machine.arrived(instance, self._state)
