"""The next due times of `every` blocks, stored with the data of their cells.

A restart neither loses nor repeats a due time: a block that was missed while the node was down runs
once after it starts. The next due time is stored in the block's own commit. Timers of cells without
persistent data count from the start of the node, as do all `after` blocks. Due times that consensus
manages (`cluster.timer_leadership`) are not stored here.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Protocol

from ..base import limits
from ..errors import DEPOSED, SomaError
from ..storage.hints import hinted
from ..storage.interface import TRANSIENT, Reader, TableHandle
from ..storage.rows import TableEntry
from ..txn.transaction import CURRENT
from .transactions import transact
lazy from ..executor.app import App
lazy from ..model.program_spec import TimerInfo
lazy from ..txn.cell import Cell


class TimerBlock(Protocol):
    """What identifies and schedules a `Timer`."""

    cell: Cell
    info: TimerInfo
    key: str


class TimerDueTimes:
    """The due times of one cell's timers. All delays are in ms.

    `table` is None if they are not stored here, and `agreed` says that consensus manages them.
    """

    def __init__(self, app: App, table: TableHandle | None, agreed: bool) -> None:
        self._app = app
        self._table = table
        self._agreed = agreed
        self.polls = True
        """Whether calendar timers wake regularly, in case the wall clock has been set."""
        self._known: dict[str, int] = {}
        """Each timer's due time as this process knows it."""
        self._seen: dict[str, int] = {}
        """Each timer's stored due time. Another value means that another node has run the block."""

    def keeps(self, timer: TimerBlock) -> bool:
        """Return whether a timer's due time survives a restart."""
        table = self._table
        return timer.info.kind == "every" and table is not None and table.durable

    # --- Delays -----------------------------------------------------------------------------------

    def first(self, timer: TimerBlock, hints: Reader | None) -> int:
        """Return the delay until a timer's first run. Without `hints`, ignore stored times."""
        info = timer.info
        if info.kind == "stay":
            return 0
        if info.kind == "every" and self._agreed:
            return min(limits.TIMER_RETRY_MS, info.milliseconds or limits.TIMER_RETRY_MS)
        stored = 0 if hints is None else self._stored(timer, hints)
        self._seen[timer.key] = stored
        self._known[timer.key] = stored or self._next(timer)
        return self._until(timer)

    def wait(self, timer: TimerBlock, hints: Reader) -> int:
        """Return the remaining delay of a timer that appears to be due, or 0 if it is due."""
        stored = self._stored(timer, hints)
        if stored and stored != self._seen.get(timer.key):
            self._known[timer.key] = self._seen[timer.key] = stored
            return self._until(timer)
        return 0 if timer.info.calendar is None else self._until(timer)

    def again(self, timer: TimerBlock) -> int | None:
        """Return the delay after a run, or None to use the timer's interval."""
        if timer.info.calendar is None or self._agreed:
            return None
        if self._known.get(timer.key, 0) <= self._app.engine.clock():  # the run stored no due time
            self._known[timer.key] = self._next(timer)
        return self._until(timer)

    def skip_missed(self, timer: TimerBlock) -> None:
        """Let a calendar timer wait for its next time, instead of making up for an earlier one."""
        self._known[timer.key] = self._next(timer)

    def elsewhere(self, timer: TimerBlock, hints: Reader) -> int | None:
        """Return the delay until rechecking a timer that another node should run.

        That node may be down, in which case this one may have to take over.
        """
        if not self.keeps(timer):
            return self.again(timer)
        return self.wait(timer, hints) or limits.TIMER_RETRY_MS

    def _until(self, timer: TimerBlock) -> int:
        """Return the delay until the known due time, allowing for a wall clock that was set back.

        The delay is at most one interval. A calendar time beyond the second occurrence from now is
        reset to the next occurrence.
        """
        now, due, calendar = self._app.engine.clock(), self._known[timer.key], timer.info.calendar
        if calendar is None:
            return min(max(due - now, 0), timer.info.milliseconds)
        if due > now and due > calendar.after(calendar.after(now)):
            due = self._known[timer.key] = calendar.after(now)
        delay = max(due - now, 0)
        return min(delay, limits.CLOCK_LOOK_MS) if self.polls else delay

    def _next(self, timer: TimerBlock) -> int:
        now, calendar = self._app.engine.clock(), timer.info.calendar
        return now + timer.info.milliseconds if calendar is None else calendar.after(now)

    # --- Storage ----------------------------------------------------------------------------------

    def is_unset(self, timer: TimerBlock) -> bool:
        """Return whether a replicated timer has no due time yet on this node.

        Other replicas may have one, which a write from this node would replace.
        """
        is_merged = self._table is not None and self._table.merges_increments
        return is_merged and self.keeps(timer) and self._seen.get(timer.key) == 0

    async def begin(self, timer: TimerBlock) -> None:
        """Store the first due time of a new timer. Raises SomaError."""
        if self.keeps(timer) and not await hinted(self._app.engine, partial(self._stored, timer)):
            first = self._known[timer.key]
            await transact(self._app, timer.cell, partial(self._store_due, timer, first))

    async def failed(self, timer: TimerBlock, error: SomaError) -> bool:
        """Advance the stored due time after a failed run. Raises SomaError.

        Return False instead if a remote store was at fault: its due time shows whether to run
        again.
        """
        if not self.keeps(timer):
            return True
        assert self._table is not None
        if error.kind == DEPOSED or (self._table.remote and error.kind in TRANSIENT):
            self._seen.pop(timer.key, None)
            return False
        await transact(self._app, timer.cell, partial(self.record_run, timer))
        return True

    def guard(self, timer: TimerBlock) -> Callable[[], None]:
        """Return a check for a run's transaction, which raises SomaError if another node was
        first."""
        seen = self._seen.get(timer.key, 0)

        def check() -> None:
            if self._stored(timer, CURRENT.get()) not in (0, seen):
                raise SomaError("this tick was served by another node", DEPOSED)

        return check

    def record_run(self, timer: TimerBlock, has_steps: bool = False) -> None:
        """Store the next due time, unless the block runs often and wrote nothing durable.

        This saves a disk write each time that a polling block finds nothing to do.
        """
        if not self.keeps(timer):
            return
        writes = CURRENT.get().writes.items()
        often = 0 < timer.info.milliseconds < limits.PERSISTED_INTERVAL_MS
        if (
            not often
            or has_steps
            or any(table.durable and pending.data for table, pending in writes)
        ):
            self._store_due(timer, self._next(timer))

    def _store_due(self, timer: TimerBlock, due: int) -> None:
        assert self._table is not None
        CURRENT.get().write(self._table, timer.key, TableEntry(due))
        self._known[timer.key] = self._seen[timer.key] = due

    def _stored(self, timer: TimerBlock, hints: Reader) -> int:
        """Return the stored due time, or 0 if there is none."""
        if self._table is None or not self.keeps(timer):
            return 0
        entry = hints.get(self._table, timer.key)
        return 0 if entry is None else int(entry.value)
