"""Whose turn it is: handlers that may wait run one at a time per cell."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import trio

    from ..model.cell import Cell


class CellLocks:
    """Who may run now: one at a time per cell, and at times one alone.

    A cell's turn is taken before the common one and never the other way round, and handlers take
    only the turn of the cell that was called from outside: no cycle of waiting can arise.
    """

    def __init__(self) -> None:
        self._cells: dict[Cell, trio.Lock] = {}
        self._running = 0
        self._exclusive = False
        self._lone: trio.lowlevel.Task | None = None
        self._parked: trio.lowlevel.ParkingLot | None = None

    def free(self, cell: Cell) -> bool:
        """Whether a handler that does not wait can run right now."""
        if self._exclusive:
            return False
        lock = self._cells.get(cell)
        return lock is None or not lock.locked()

    def of(self, cell: Cell) -> trio.Lock:
        """The turn of a cell, first come, first served."""
        lock = self._cells.get(cell)
        if lock is None:
            import trio

            lock = self._cells[cell] = trio.Lock()
        return lock

    @asynccontextmanager
    async def temporarily_released(self) -> AsyncIterator[None]:
        """Lets others have the turn of this task until the end of the block. Who runs alone keeps
        it, as does who has none."""
        turn = self._held()
        if turn is None:
            yield
            return
        import trio

        # Both are given back: somebody who has the turn of the cell may wait to run alone.
        turn.release()
        self.leave(alone=False)
        try:
            yield
        finally:
            with trio.CancelScope(shield=True):  # whoever gave them will take them back
                await turn.acquire()
                await self.enter(alone=False)

    def _held(self) -> trio.Lock | None:
        task = _current_task()
        if task is self._lone:
            return None
        return next(
            (lock for lock in self._cells.values() if lock.statistics().owner is task), None
        )

    def together(self) -> _LockContext:
        """A run beside others."""
        return _LockContext(self, alone=False)

    def alone(self) -> _LockContext:
        """A run without any other."""
        return _LockContext(self, alone=True)

    async def enter(self, alone: bool) -> None:
        """Waits only where it must: most handlers that may wait never do."""
        if not alone and not self._exclusive:
            self._running += 1
            return
        parked = self._parking()
        while self._exclusive:
            await parked.park()
        if not alone:
            self._running += 1
            return
        self._exclusive = True
        try:
            while self._running:
                await parked.park()
        except BaseException:
            self._exclusive = False
            parked.unpark_all()
            raise
        self._lone = _current_task()

    def leave(self, alone: bool) -> None:
        """The run is over."""
        if alone:
            self._exclusive, self._lone = False, None
        else:
            self._running -= 1
        if self._parked is not None:
            self._parked.unpark_all()

    def _parking(self) -> trio.lowlevel.ParkingLot:
        if self._parked is None:
            import trio

            self._parked = trio.lowlevel.ParkingLot()
        return self._parked


class _LockContext:
    """An async context: running together with others, or alone."""

    def __init__(self, turns: CellLocks, alone: bool) -> None:
        self._turns = turns
        self._alone = alone

    async def __aenter__(self) -> None:
        await self._turns.enter(self._alone)

    async def __aexit__(self, *_: object) -> None:
        self._turns.leave(self._alone)


def _current_task() -> trio.lowlevel.Task:
    import trio

    return trio.lowlevel.current_task()
