"""`after 3d in awaiting_payment { … }`: what is done about an entity that stays in a state.

When an entity came is written with the transition itself, in a table beside that of the machine,
and is gone when it leaves. Whoever may run the block looks there for those that are due. A run that
fails is tried again, ever later: the entity still waits for it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from heapq import nsmallest
from inspect import isawaitable
from typing import TYPE_CHECKING, Any, NamedTuple

from ..base import limits
from ..errors import SomaError
from ..storage.table import TableEntry
from ..txn.call_context import timer_scope
from ..txn.transaction import CURRENT
from ..values import Value

if TYPE_CHECKING:
    from ..executor.app import App
    from ..model.cell import Cell
    from ..model.program_spec import TimerInfo
    from ..txn.state_machine import Machine

Tell = Callable[[SomaError], None]


class TimeoutDue(NamedTuple):
    """When a block is to run for an entity, in ms since the epoch."""

    at: int
    instance: str


class StateTimeout:
    """One block, and the entities that it is to run for. `key` names it in what is stored."""

    def __init__(self, app: App, cell: Cell, info: TimerInfo, key: str) -> None:
        self._app = app
        self._cell = cell
        self._info = info
        self._key = key
        self._machine: Machine = next(m for m in cell.soma_bound if info.state in m.decl.states)
        self._next: list[TimeoutDue] = []
        """The first ones of the last look through the table, the very first at the end."""
        self._more = False
        """Whether there may be others behind them."""
        self._look_at = 0
        """When the table is to be looked through again."""
        self._adopt_at = 0

    async def run(self, tell: Tell) -> int:
        """Runs the block for all that are due, one after the other. Gives the ms until others may
        be."""
        clock = self._app.engine.clock
        try:
            if clock() >= self._adopt_at:
                await self._backfill()
                self._adopt_at = clock() + limits.ADOPT_MS
            while (due := self._first(clock())) is not None and due.at <= clock():
                self._next.pop()
                await self._run_for(due.instance, tell)
        except SomaError as error:  # nothing can be stored now
            tell(error)
            self._look_at = 0
            return limits.TIMER_RETRY_MS
        found = [self._look_at, *(due.at for due in self._next[-1:])]
        return max(1, min(found) - clock())

    # --- who is due ------------------------------------------------------------------------------

    def _first(self, now: int) -> TimeoutDue | None:
        """Whoever comes after a look through the table is due one delay later at the earliest."""
        if now >= self._look_at or (self._more and not self._next):
            self._next = nsmallest(limits.STAYS_AT_ONCE, self.waiting())[::-1]
            self._more = len(self._next) == limits.STAYS_AT_ONCE
            self._look_at = now + min(max(1, self._info.milliseconds), limits.CLOCK_LOOK_MS)
        return self._next[-1] if self._next else None

    def waiting(self) -> Iterator[TimeoutDue]:
        """All that the block is still to run for."""
        since = self._machine.since
        assert since is not None
        since.ready()
        for instance, entry in since.scan():
            if entry.value["state"] == self._info.state:
                _, at = self._attempt_state(entry)
                if at:
                    yield TimeoutDue(at, instance)

    def _attempt_state(self, entry: TableEntry) -> tuple[int, int]:
        """How often the block has failed for an entity, and when it is due; 0: it has run."""
        tried, at = entry.value["runs"].get(
            self._key, (0, entry.value["since"] + self._info.milliseconds)
        )
        return tried, at

    async def _backfill(self) -> None:
        """Entities that came when the program had no such block count from now."""
        import trio

        machine = self._machine
        since = machine.since
        assert since is not None
        machine.table.ready()
        since.ready()
        found = []
        for number, (instance, entry) in enumerate(machine.table.scan(), 1):
            if entry.value == self._info.state and not since.has(instance):
                found.append(instance)
            if number % limits.ROWS_PER_PAGE == 0 and not machine.table.resident:
                await trio.lowlevel.checkpoint()
        for start in range(0, len(found), limits.STAYS_AT_ONCE):
            some = found[start : start + limits.STAYS_AT_ONCE]
            await self._app.run(self._cell, True, self._record_arrivals, [some])

    async def _record_arrivals(self, instances: list[str]) -> None:
        for instance in instances:
            if self._machine.status(instance) == self._info.state:
                self._machine.arrived(instance, self._info.state)

    # --- running ---------------------------------------------------------------------------------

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
        """Whether the entity is still there and the block has not run, elsewhere perhaps. Notes
        that it runs now: should the entity leave, that is gone with the rest."""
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
        """What is stored of an entity that is in the state."""
        since, state = self._machine.since, self._info.state
        assert since is not None
        entry = CURRENT.get().read(since, instance)
        if entry is None or entry.value["state"] != state:
            return None
        return entry if self._machine.status(instance) == state else None

    def _record_attempt(self, instance: str, entry: TableEntry, tried: int, at: int) -> None:
        runs: dict[str, Any] = {**entry.value["runs"], self._key: [tried, at]}
        since = self._machine.since
        assert since is not None
        CURRENT.get().write(since, instance, TableEntry({**entry.value, "runs": runs}))
