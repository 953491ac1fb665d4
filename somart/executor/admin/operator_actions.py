"""What a person does to a running program: pauses a timer or the stored calls of a handler, moves
an entity by hand. What was done is kept beside the memory of the cell, and replicated with it.

Each timer and each queue has a history like an entity: its states are `paused` and `running`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, NamedTuple

from ...base.log_escaping import printable
from ...base.timer_ticks import operator_actions_table
from ...errors import type_error
from ...storage.history.entity_history import HistoryRecord, parse_history_row
from ...storage.table import Key, Table, TableEntry
from ...txn.call_context import BY_HAND, call_scope
from ...txn.slot_properties import SlotRules
from ...txn.transaction import CURRENT

if TYPE_CHECKING:
    from ...model.cell import Cell
    from ...values import Value
    from ..app import App

PAUSED, RUNNING, AGAIN, DROPPED = "paused", "running", "tried again", "cancelled"
TIMER, QUEUE = "timer", "calls"

_KEPT = 20
"""Lines that are kept of each timer and queue."""


class OperatorAction(NamedTuple):
    """Something that a person did: to a `timer` or to the `calls` of a handler, named `what`."""

    cell: str
    kind: str
    what: str
    step: HistoryRecord


class OperatorActions:
    """What has been done to the timers and queues of an app."""

    def __init__(self, app: App) -> None:
        self._app = app
        self.tables: dict[Cell, Table] = {}
        self.on_change: list[Callable[[], None]] = []
        """Called when something may have been paused, or goes on."""
        self._told: dict[tuple[Table, Key], bool] = {}
        """What `is_paused` has said last."""

    def add(self, cell: Cell) -> None:
        """Makes the table of a cell with timers or stored calls, before the data are opened."""
        rules = SlotRules(persistent=self._app.persistent)
        table = self._app.engine.table(operator_actions_table(cell.soma_path), rules)
        table.observer = self._changed
        self.tables[cell] = table

    def _changed(self, table: Table, key: Key | None) -> None:
        """A thousand calls that are tried again are a thousand changes, and no pause begins or ends
        with them."""
        if key is not None and self._told.get((table, key)) == _is_paused(table.entry(key)):
            return
        for tell in self.on_change:
            tell()

    def is_paused(self, cell: Cell, kind: str, what: str) -> bool:
        """Whether a timer, or the stored calls of a handler (`Cell.handler`), are not to run."""
        table = self.tables.get(cell)
        if table is None:
            return False
        table.ready()
        key = f"{kind} {what}"
        paused = self._told[table, key] = _is_paused(table.entry(key))
        return paused

    def queues(self) -> list[tuple[str, str]]:
        """The queues that this node has met calls of: the cell that stores them, and the handler
        (`Cell.handler`)."""
        cells = {table: cell.soma_path for cell, table in self.tables.items()}
        asked = ((cells[table], *key.split(" ", 1)) for table, key in self._told)
        return sorted((cell, what) for cell, kind, what in asked if kind == QUEUE)

    def actions(self) -> Iterator[OperatorAction]:
        """All that is known to have been done, in no order."""
        for cell, table in self.tables.items():
            table.ready()
            for key, entry in table.scan():
                kind, _, what = str(key).partition(" ")
                for step in parse_history_row(entry.value):
                    yield OperatorAction(cell.soma_path, kind, what, step)

    def note(self, cell: Cell, kind: str, what: str, state: str, by: str) -> None:
        """Within a transaction of the cell: adds a line."""
        transaction, table = CURRENT.get(), self.tables[cell]
        entry = transaction.read(table, f"{kind} {what}")
        node, now = self._app.node, self._app.engine.clock()
        kept = [] if entry is None else _newest(entry.value.splitlines(keepends=True))
        line = f"{now}\t{state}\t{BY_HAND}\t{printable(by)}\t{node}\n"
        transaction.write(table, f"{kind} {what}", TableEntry("".join([*kept, line])))

    async def pause(self, cell: Cell, kind: str, what: str, by: str, on: bool) -> None:
        """Pauses a timer or a queue, or with `on` lets it go on. Raises SomaError."""

        async def body() -> None:
            self.note(cell, kind, what, RUNNING if on else PAUSED, by)

        await self._app.run(cell, True, body)


def _is_paused(entry: TableEntry | None) -> bool:
    return entry is not None and _pause_state(entry.value.splitlines()) == PAUSED


def _pause_state(lines: Sequence[str]) -> str:
    """Whether these say last that it is paused, or that it runs; empty if they say nothing."""
    turns = (step.state for line in reversed(lines) for step in parse_history_row(line))
    return next((state for state in turns if state in (PAUSED, RUNNING)), "")


def _newest(lines: list[str]) -> list[str]:
    """Those that are kept beside a new one. A pause holds, however much is done after it."""
    kept = lines[1 - _KEPT :]
    if _pause_state(lines) == PAUSED and not _pause_state(kept):
        kept[0] = next(line for line in reversed(lines) if _pause_state([line]))
    return kept


async def manual_transition(
    app: App, cell: Cell, machine: str, entity: str, to: str, by: str
) -> Value:
    """Moves an entity along an arrow of its lifecycle, with its guard and effect. Raises
    SomaError."""
    found = next((m for m in cell.soma_bound if m.decl.name == machine), None)
    if found is None:
        raise type_error(f"no lifecycle '{machine}' in cell '{cell.soma_path}'")
    bound = found

    async def body() -> Value:
        return await bound.transition_async(entity, to)

    with call_scope(cell.soma_path, BY_HAND, by):
        return await app.run(cell, True, body)
