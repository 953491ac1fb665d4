"""Operator actions on a running program: pausing timers and job queues, and manual transitions.

Actions are stored and replicated with the cell's memory. Each timer and queue has a history like an
entity's, with the states `paused` and `running`.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple, Protocol

from ..base.log_escaping import printable
from ..base.timer_ticks import operator_actions_table
from ..context.call_context import BY_HAND, SYSTEM, call_scope
from ..errors import REQUIRE_FAILED, SomaError, type_error
from ..model.slot_properties import SlotRules
from ..storage.entities import HistoryRecord, parse_history_row
from ..storage.interface import NotFetched, Reader, TableHandle
from ..storage.rows import Key, TableEntry
from ..txn.host import Host
from ..txn.transaction import CURRENT
from .audit.edit_log import Author
from .audit.operator_writes import EditedHost, finish_operator_write
from .awaited_jobs import missing_job_warnings
lazy from ..txn.cell import Cell
lazy from ..values import Value

PAUSED, RUNNING, AGAIN, DROPPED = "paused", "running", "tried again", "cancelled"
TIMER, QUEUE, RUN = "timer", "calls", "run"
NODE = "node"
"""Marks a node that runs no jobs, so that the others take over those of convergent cells."""

_RETAINED = 20
"""The number of history lines kept for each timer and queue."""


class OperatorAction(NamedTuple):
    """An action on the timer or job queue named `what`. `kind` is TIMER or QUEUE."""

    cell: str
    kind: str
    what: str
    step: HistoryRecord


class OperatorActions:
    """The pause state and action history of an app's timers and job queues."""

    def __init__(self, app: Host) -> None:
        self._app = app
        self.tables: dict[Cell, TableHandle] = {}
        self.on_change: list[Callable[[], None]] = []
        """Callbacks to run when something may have been paused or resumed."""
        self._announced: dict[tuple[TableHandle, Key], bool] = {}
        """The pause state of each row when the callbacks last ran for it."""
        self._queues: set[tuple[str, str]] = set()

    def add(self, cell: Cell) -> None:
        """Create the table for a cell with timers or jobs. Call this before the data is opened."""
        rules = SlotRules(persistent=self._app.persistent)
        table = self._app.engine.table(operator_actions_table(cell.soma_path), rules)
        self._app.engine.watch(table, self._changed)
        self.tables[cell] = table

    def _changed(self, table: TableHandle, key: Key | None) -> None:
        """Notify listeners unless the pause state is unchanged, as in a bulk retry of jobs."""
        try:
            paused = None if key is None else _is_paused(self._app.engine.hints().get(table, key))
        except NotFetched, SomaError:
            paused = None
        if paused is None:
            self._announced.clear()
        elif self._announced.get((table, key)) == paused:
            return
        else:
            self._announced[table, key] = paused
        for notify in self.on_change:
            notify()

    def is_paused(self, cell: Cell, kind: str, what: str, reader: Reader | None = None) -> bool:
        """Return whether a timer, or the job queue of a handler (`Cell.handler`), is paused.

        Unless `reader` is a transaction, the result is a hint.
        """
        table = self.tables.get(cell)
        if table is None:
            return False
        if kind == QUEUE:
            self._queues.add((cell.soma_path, what))
        return _is_paused((reader or self._app.engine.hints()).get(table, f"{kind} {what}"))

    def queues(self) -> list[tuple[str, str]]:
        """Return the job queues that this node has seen, as (owning cell, `Cell.handler`)."""
        return sorted(self._queues)

    def actions(self, hints: Reader | None = None) -> Iterator[OperatorAction]:
        """Yield all recorded actions, unordered."""
        for cell, table in self.tables.items():
            for key, entry in (hints or self._app.engine.hints()).scan(table):
                kind, _, what = str(key).partition(" ")
                if kind != NODE:
                    for step in parse_history_row(entry.value):
                        yield OperatorAction(cell.soma_path, kind, what, step)

    def note(self, cell: Cell, kind: str, what: str, state: str, by: str) -> None:
        """Append an action to the history. Must be called in a transaction of `cell`."""
        transaction, table = CURRENT.get(), self.tables[cell]
        entry = transaction.get(table, f"{kind} {what}")
        node, now = self._app.node, self._app.engine.clock()
        retained = [] if entry is None else _newest(entry.value.splitlines(keepends=True))
        line = f"{now}\t{state}\t{BY_HAND}\t{printable(by)}\t{node}\n"
        transaction.write(table, f"{kind} {what}", TableEntry("".join([*retained, line])))

    async def pause(self, cell: Cell, kind: str, what: str, by: str, on: bool) -> None:
        """Pause a timer or queue, or resume it if `on` is true. Raises SomaError."""
        await self._app.run(
            cell, False, self.note, (cell, kind, what, RUNNING if on else PAUSED, by)
        )


def _is_paused(entry: TableEntry | None) -> bool:
    return entry is not None and _pause_state(entry.value.splitlines()) == PAUSED


def _pause_state(lines: Sequence[str]) -> str:
    """Return the last PAUSED or RUNNING state in these history lines, or "" if there is none."""
    turns = (step.state for line in reversed(lines) for step in parse_history_row(line))
    return next((state for state in turns if state in (PAUSED, RUNNING)), "")


def _newest(lines: list[str]) -> list[str]:
    """Return the lines to keep when adding one. An active pause is never trimmed away."""
    retained = lines[1 - _RETAINED :]
    if _pause_state(lines) == PAUSED and not _pause_state(retained):
        retained[0] = next(line for line in reversed(lines) if _pause_state([line]))
    return retained


class OperatedHost(EditedHost, Protocol):
    """An app with its operator actions."""

    operator_actions: OperatorActions


async def manual_transition(
    app: OperatedHost, cell: Cell, machine: str, entity: str, to: str, by: str
) -> Value:
    """Transition an entity for an operator, running the guard and effect. Raises SomaError."""
    found = next((m for m in cell.soma_bound if m.decl.name == machine), None)
    if found is None:
        raise type_error(f"no state machine '{machine}' in cell '{cell.soma_path}'")
    if any(workflow.name == machine for workflow in cell.soma_workflows):
        raise SomaError(
            f"'{machine}' is a workflow: a run can only be retried or aborted", REQUIRE_FAILED
        )
    bound = found

    async def body() -> Value:
        moved = await bound.transition_async(entity, to)
        await finish_operator_write(app, Author(by, "manual transition"))
        return {**moved, "warnings": missing_job_warnings(app, CURRENT.get())}

    with call_scope(cell.soma_path, BY_HAND, by, SYSTEM):
        return await app.run(cell, True, body)
