"""The next due times of `every` blocks, stored with the data of their cells.

A restart neither loses nor repeats a due time: a block that was missed while the node was down runs
once after it starts. The next due time is stored in the block's own commit. Timers of cells without
persistent data count from the start of the node, as do all `after` blocks. Due times that consensus
manages (`cluster.timer_leadership`) are not stored here.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from inspect import iscoroutinefunction
from typing import TYPE_CHECKING, Any

from ..base import limits
from ..base.timer_ticks import due_table
from ..model.slot_properties import SlotRules
from ..storage.interface import TableHandle
from ..storage.rows import TableEntry
from ..txn.transaction import CURRENT
from ..values import Value

if TYPE_CHECKING:
    from ..executor.app import App
    from ..txn.cell import Cell
    from .timers import Timer


class TimerDueTimes:
    """The due times of one app. Create it before the engine opens. All delays are in ms."""

    def __init__(self, app: App) -> None:
        self._app = app
        self._tables: dict[Cell, TableHandle] = {}
        self._known: dict[str, int] = {}
        """Each timer's due time as this process knows it. A different stored value means that
        another node has run the block.
        """
        for cell in app.top_level:
            repeats = any(info.kind == "every" for info in cell.soma_timers)
            if repeats and app.is_persistent(cell) and not self.agreed(cell):
                rules = SlotRules(persistent=True)
                self._tables[cell] = app.engine.table(due_table(cell.soma_path), rules)

    def agreed(self, cell: Cell) -> bool:
        """Return whether consensus manages a cell's due times."""
        scale = type(cell).soma_scale
        return scale is not None and scale.consistency == "strong" and self._app.engine.fences

    def keeps(self, timer: Timer) -> bool:
        """Return whether a timer's due time survives a restart."""
        table = self._tables.get(timer.cell)
        return timer.info.kind == "every" and table is not None and table.durable

    # --- Delays -----------------------------------------------------------------------------------

    def first(self, timer: Timer) -> int:
        """Return the delay until a timer's first run in this process."""
        info = timer.info
        if info.kind == "stay":
            return 0
        if info.kind == "every" and self.agreed(timer.cell):
            return min(limits.TIMER_RETRY_MS, info.milliseconds or limits.TIMER_RETRY_MS)
        stored = self._stored(timer)
        self._known[timer.key] = stored or self._next(timer)
        return self._until(timer)

    def wait(self, timer: Timer) -> int:
        """Return the remaining delay of a timer that appears to be due, or 0 if it is due."""
        stored = self._stored(timer)
        if stored and stored != self._known.get(timer.key):
            self._known[timer.key] = stored
            return self._until(timer)
        return 0 if timer.info.calendar is None else self._until(timer)

    def again(self, timer: Timer) -> int | None:
        """Return the delay after a run, or None to use the timer's interval."""
        if timer.info.calendar is None or self.agreed(timer.cell):
            return None
        if self._known.get(timer.key, 0) <= self._app.engine.clock():  # the run stored no due time
            self._known[timer.key] = self._next(timer)
        return self._until(timer)

    def elsewhere(self, timer: Timer) -> int | None:
        """Return the delay until rechecking a timer that another node should run.

        That node may be down, in which case this one may have to take over.
        """
        if not self.keeps(timer):
            return self.again(timer)
        return self.wait(timer) or limits.TIMER_RETRY_MS

    def _until(self, timer: Timer) -> int:
        """Return the delay until the known due time, allowing for a wall clock that was set back.

        The delay is at most one interval. A calendar time beyond the second occurrence from now is
        reset to the next occurrence.
        """
        now, due, calendar = self._app.engine.clock(), self._known[timer.key], timer.info.calendar
        if calendar is None:
            return min(max(due - now, 0), timer.info.milliseconds)
        if due > now and due > calendar.after(calendar.after(now)):
            due = self._known[timer.key] = calendar.after(now)
        return min(max(due - now, 0), limits.CLOCK_LOOK_MS)

    def _next(self, timer: Timer) -> int:
        now, calendar = self._app.engine.clock(), timer.info.calendar
        return now + timer.info.milliseconds if calendar is None else calendar.after(now)

    # --- Storage ----------------------------------------------------------------------------------

    async def begin(self, timers: Sequence[Timer]) -> None:
        """Store the first due times of new timers. Raises SomaError."""
        new = [timer for timer in timers if self.keeps(timer) and not self._stored(timer)]
        for cell in dict.fromkeys(timer.cell for timer in new):
            await self._app.run(
                cell, False, self._store_initial, [[t for t in new if t.cell is cell]]
            )

    async def failed(self, timer: Timer) -> None:
        """Advance the stored due time after a failed run. Raises SomaError."""
        if self.keeps(timer):
            await self._app.run(timer.cell, False, self._record_run, [timer])

    def with_due_update(self, timer: Timer, body: Callable[[], Any]) -> Callable[[], Any]:
        """Wrap a timer's body so that its transaction also stores the next due time."""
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
        """Store the next due time, unless the block runs often and wrote nothing durable.

        This saves a disk write each time that a polling block finds nothing to do.
        """
        writes = CURRENT.get().writes.items()
        often = 0 < timer.info.milliseconds < limits.KEPT_INTERVAL_MS
        if not often or any(table.durable and pending.data for table, pending in writes):
            self._store_due(timer, self._next(timer))

    def _store_due(self, timer: Timer, due: int) -> None:
        CURRENT.get().write(self._tables[timer.cell], timer.key, TableEntry(due))
        self._known[timer.key] = due

    def _stored(self, timer: Timer) -> int:
        """Return the stored due time, or 0 if there is none."""
        if not self.keeps(timer):
            return 0
        entry = self._app.engine.hints().get(self._tables[timer.cell], timer.key)
        return 0 if entry is None else int(entry.value)
