"""When the `every` blocks of a program are due next, kept with the data of their cells.

A restart neither forgets a due time nor repeats one: what was missed while the node was down runs
once when it is up again. The next due time is stored in the commit of the block itself. Cells that
store nothing count from the start of the node, as every `after` does. Where consensus counts the
due times (`cluster.leadership`), nothing is kept here.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from inspect import iscoroutinefunction
from typing import TYPE_CHECKING, Any

from ..base import limits
from ..base.timer_ticks import due_table
from ..storage.table import Table, TableEntry
from ..txn.slot_properties import SlotRules
from ..txn.transaction import CURRENT
from ..values import Value

if TYPE_CHECKING:
    from ..executor.app import App
    from ..model.cell import Cell
    from .timers import Timer


class TimerDueTimes:
    """The due times of one app. To be made before its engine opens. All waits are in ms."""

    def __init__(self, app: App) -> None:
        self._app = app
        self._tables: dict[Cell, Table] = {}
        self._known: dict[str, int] = {}
        """The due time of each timer that this process goes by. Where another one is stored,
        another node of the cluster has run the block."""
        for cell in app.top_level:
            repeats = any(info.kind == "every" for info in cell.soma_timers)
            if repeats and app.is_persistent(cell) and not self.agreed(cell):
                rules = SlotRules(persistent=True)
                self._tables[cell] = app.engine.table(due_table(cell.soma_path), rules)

    def agreed(self, cell: Cell) -> bool:
        """Whether consensus counts the due times of a cell."""
        scale = type(cell).soma_scale
        return scale is not None and scale.consistency == "strong" and self._app.engine.fences

    def keeps(self, timer: Timer) -> bool:
        """Whether the due times of a timer outlive the process."""
        table = self._tables.get(timer.cell)
        return timer.info.kind == "every" and table is not None and table.durable

    # --- waiting ---------------------------------------------------------------------------------

    def first(self, timer: Timer) -> int:
        """How long to wait for the first run since the start of the process."""
        info = timer.info
        if info.kind == "stay":
            return 0
        if info.kind == "every" and self.agreed(timer.cell):
            return min(limits.TIMER_RETRY_MS, info.milliseconds or limits.TIMER_RETRY_MS)
        stored = self._stored(timer)
        self._known[timer.key] = stored or self._next(timer)
        return self._until(timer)

    def wait(self, timer: Timer) -> int:
        """How long to wait yet for a timer whose time seems to have come; 0: it has."""
        stored = self._stored(timer)
        if stored and stored != self._known.get(timer.key):
            self._known[timer.key] = stored
            return self._until(timer)
        return 0 if timer.info.calendar is None else self._until(timer)

    def again(self, timer: Timer) -> int | None:
        """How long to wait after a run; None: as the timer says."""
        if timer.info.calendar is None or self.agreed(timer.cell):
            return None
        if self._known.get(timer.key, 0) <= self._app.engine.clock():  # nothing is stored
            self._known[timer.key] = self._next(timer)
        return self._until(timer)

    def elsewhere(self, timer: Timer) -> int | None:
        """How long to wait for a timer that another node has to run: that one may be down, and this
        node be the next to run it."""
        if not self.keeps(timer):
            return self.again(timer)
        return self.wait(timer) or limits.TIMER_RETRY_MS

    def _until(self, timer: Timer) -> int:
        """Due times come from the clock on the wall, which may be put back: an interval is waited
        for once, and a time of the calendar no longer than until the one after the next."""
        now, due, calendar = self._app.engine.clock(), self._known[timer.key], timer.info.calendar
        if calendar is None:
            return min(max(due - now, 0), timer.info.milliseconds)
        if due > now and due > calendar.after(calendar.after(now)):
            due = self._known[timer.key] = calendar.after(now)
        return min(max(due - now, 0), limits.CLOCK_LOOK_MS)

    def _next(self, timer: Timer) -> int:
        now, calendar = self._app.engine.clock(), timer.info.calendar
        return now + timer.info.milliseconds if calendar is None else calendar.after(now)

    # --- storing ---------------------------------------------------------------------------------

    async def begin(self, timers: Sequence[Timer]) -> None:
        """Stores the first due times of timers that are new. Raises SomaError."""
        new = [timer for timer in timers if self.keeps(timer) and not self._stored(timer)]
        for cell in dict.fromkeys(timer.cell for timer in new):
            await self._app.run(
                cell, False, self._store_initial, [[t for t in new if t.cell is cell]]
            )

    async def failed(self, timer: Timer) -> None:
        """Stores that the due time of a block has passed which has failed. Raises SomaError."""
        if self.keeps(timer):
            await self._app.run(timer.cell, False, self._record_run, [timer])

    def with_due_update(self, timer: Timer, body: Callable[[], Any]) -> Callable[[], Any]:
        """The body of a timer, with its next due time among what it writes."""
        if not self.keeps(timer):
            return body
        if not iscoroutinefunction(body):

            def noted() -> Value:
                result = body()
                self._record_run(timer)
                return result

            return noted

        async def noted_later() -> Value:
            result = await body()
            self._record_run(timer)
            return result

        return noted_later

    def _store_initial(self, timers: Sequence[Timer]) -> None:
        for timer in timers:
            self._store_due(timer, self._known[timer.key])

    def _record_run(self, timer: Timer) -> None:
        """A block that polls, and has found nothing to do, costs no write to the disk."""
        writes = CURRENT.get().writes.items()
        often = 0 < timer.info.milliseconds < limits.KEPT_INTERVAL_MS
        if not often or any(table.durable and pending.data for table, pending in writes):
            self._store_due(timer, self._next(timer))

    def _store_due(self, timer: Timer, due: int) -> None:
        CURRENT.get().write(self._tables[timer.cell], timer.key, TableEntry(due))
        self._known[timer.key] = due

    def _stored(self, timer: Timer) -> int:
        """The due time that is stored, 0 for none."""
        if not self.keeps(timer):
            return 0
        table = self._tables[timer.cell]
        table.ready()
        entry = table.entry(timer.key)
        return 0 if entry is None else int(entry.value)
