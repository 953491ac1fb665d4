"""State timeouts, such as `after 3d in awaiting_payment { … }`.

A transition records the entity's arrival time in a companion table of the state machine, and the
row is removed when the entity leaves the state. The node that may run the block scans this table
for due entities. A failed run is retried with exponential backoff.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from heapq import nsmallest
from inspect import isawaitable
from typing import TYPE_CHECKING, Any, NamedTuple

from ..base import limits
from ..context.call_context import timer_scope
from ..errors import SomaError
from ..storage.rows import TableEntry
from ..txn.transaction import CURRENT
from ..values import Value

if TYPE_CHECKING:
    from ..executor.app import App
    from ..model.program_spec import TimerInfo
    from ..txn.cell import Cell
    from ..txn.entity_state_machine import Machine

Tell = Callable[[SomaError], None]


class TimeoutDue(NamedTuple):
    """The time at which a timeout is due for an entity, in ms since the Unix epoch."""

    at: int
    instance: str


class StateTimeout:
    """One timeout block and the entities that wait for it. `key` is its stored name."""

    def __init__(self, app: App, cell: Cell, info: TimerInfo, key: str) -> None:
        self._app = app
        self._cell = cell
        self._info = info
        self._key = key
        self._machine: Machine = next(m for m in cell.soma_bound if info.state in m.decl.states)
        self._next: list[TimeoutDue] = []
        """The earliest entries found by the last scan, in reverse order."""
        self._more = False
        """Whether the last scan may have left out later entries."""
        self._look_at = 0
        """The time of the next scan."""
        self._adopt_at = 0

    async def run(self, tell: Tell) -> int:
        """Run the block for each due entity in turn. Return the ms until more may be due."""
        clock = self._app.engine.clock
        try:
            if clock() >= self._adopt_at:
                await self._backfill()
                self._adopt_at = clock() + limits.ADOPT_MS
            while (due := self._first(clock())) is not None and due.at <= clock():
                self._next.pop()
                await self._run_for(due.instance, tell)
        except SomaError as error:  # storage is unavailable
            tell(error)
            self._look_at = 0
            return limits.TIMER_RETRY_MS
        found = [self._look_at, *(due.at for due in self._next[-1:])]
        return max(1, min(found) - clock())

    # --- Finding due entities ---------------------------------------------------------------------

    def _first(self, now: int) -> TimeoutDue | None:
        """Return the earliest pending timeout, scanning the table if necessary.

        An entity that arrives after a scan cannot be due until one full delay later.
        """
        if now >= self._look_at or (self._more and not self._next):
            self._next = nsmallest(limits.STAYS_AT_ONCE, self.waiting())[::-1]
            self._more = len(self._next) == limits.STAYS_AT_ONCE
            self._look_at = now + min(max(1, self._info.milliseconds), limits.CLOCK_LOOK_MS)
        return self._next[-1] if self._next else None

    def waiting(self) -> Iterator[TimeoutDue]:
        """Yield all pending timeouts of this block."""
        since = self._machine.since
        assert since is not None
        for instance, entry in self._app.engine.hints().stream(since):
            if entry.value["state"] == self._info.state:
                _, at = self._attempt_state(entry)
                if at:
                    yield TimeoutDue(at, instance)

    def _attempt_state(self, entry: TableEntry) -> tuple[int, int]:
        """Return an entity's number of failed attempts and its due time (0 if the block ran)."""
        tried, at = entry.value["runs"].get(
            self._key, (0, entry.value["since"] + self._info.milliseconds)
        )
        return tried, at

    async def _backfill(self) -> None:
        """Start the timeout now for entities that arrived before the program had this block."""
        import trio

        machine = self._machine
        since = machine.since
        assert since is not None
        hints, found = self._app.engine.hints(), []
        for number, (instance, entry) in enumerate(hints.stream(machine.table), 1):
            if entry.value == self._info.state and hints.get(since, instance) is None:
                found.append(instance)
            if number % limits.ROWS_PER_PAGE == 0:
                await trio.lowlevel.checkpoint()
        for start in range(0, len(found), limits.STAYS_AT_ONCE):
            some = found[start : start + limits.STAYS_AT_ONCE]
            await self._app.run(self._cell, True, self._record_arrivals, [some])

    async def _record_arrivals(self, instances: list[str]) -> None:
        for instance in instances:
            if self._machine.status(instance) == self._info.state:
                self._machine.arrived(instance, self._info.state)

    # --- Running ----------------------------------------------------------------------------------

    async def _run_for(self, instance: str, tell: Tell) -> None:
        body = getattr(self._cell, self._info.method)

        async def run() -> Value:
            if not self.begin(instance):
                return None
            result = body(instance)
            return await result if isawaitable(result) else result

        try:
            with timer_scope(self._cell.soma_path, self._info.title, tell, instance):
                await self._app.run(self._cell, True, run)
        except SomaError:
            await self._app.run(self._cell, True, self._postpone, [instance])

    def begin(self, instance: str) -> bool:
        """Mark the block as run for an entity, and return whether it should run.

        Return False if the entity has left the state or the block has already run, possibly on
        another node. The mark is removed when the entity leaves the state.
        """
        entry = self._entry(instance)
        if entry is None or not self._attempt_state(entry)[1]:
            return False
        self._record_attempt(instance, entry, 0, 0)
        return True

    async def _postpone(self, instance: str) -> None:
        entry = self._entry(instance)
        if entry is not None:
            tried = self._attempt_state(entry)[0] + 1
            pause = min(limits.STAY_RETRY_MS << min(tried - 1, 30), limits.STAY_RETRY_MOST_MS)
            self._record_attempt(instance, entry, tried, self._app.engine.clock() + pause)

    def _entry(self, instance: str) -> TableEntry | None:
        """Return an entity's arrival record, or None if it is not in the state."""
        since, state = self._machine.since, self._info.state
        assert since is not None
        entry = CURRENT.get().get(since, instance)
        if entry is None or entry.value["state"] != state:
            return None
        return entry if self._machine.status(instance) == state else None

    def _record_attempt(self, instance: str, entry: TableEntry, tried: int, at: int) -> None:
        runs: dict[str, Any] = {**entry.value["runs"], self._key: [tried, at]}
        since = self._machine.since
        assert since is not None
        CURRENT.get().write(since, instance, TableEntry({**entry.value, "runs": runs}))
