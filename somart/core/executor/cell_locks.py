"""Per-cell locks, which make handlers that may suspend run one at a time in each cell.

The reruns of transactions that want the same row also queue for it: first come, first served.
A rerun gets the cell's lock before first runs. It needs the lock again after each round trip, and
others may be queued behind it for its row.
"""

from collections import deque
from collections.abc import Hashable, Iterator
from time import perf_counter

lazy import trio

from ..base import limits
from ..context.call_context import CAUSE, CallContext
from ..errors import SomaError
lazy from ..txn.cell import Cell

RowQueues = dict[Hashable, deque["RowTurn"]]
"""The calls that want each row. The first one is running."""


class CellLock:
    """A lock that serves reruns before first runs, and each of the two in their order of arrival.

    It passes directly to the next task, so a task that is cancelled in the queue never has it.
    """

    __slots__ = (
        "_first_runs",
        "_overtaken",
        "_reruns",
        "has_blocked",
        "holder",
        "is_locked",
        "since",
    )

    def __init__(self) -> None:
        self.is_locked = False
        self._first_runs, self._reruns = trio.lowlevel.ParkingLot(), trio.lowlevel.ParkingLot()
        self._overtaken = 0
        """How many reruns in a row have gone before a first run that was waiting."""

        self.holder: CallContext | None = None
        self.since = 0.0
        self.has_blocked = False
        """Whether a task has waited for the `holder`. It may have given up since."""

    def take(self) -> None:
        """Mark the lock as held by the current call, once it is free or has been passed on."""
        self.is_locked, self.holder, self.since = True, CAUSE.get(), perf_counter()
        self.has_blocked = bool(self._first_runs or self._reruns)

    async def wait(self, is_rerun: bool) -> None:
        """Acquire the lock while another task has it."""
        self.has_blocked = True
        await (self._reruns if is_rerun else self._first_runs).park()

    def release(self) -> None:
        """Pass the lock on, or free it if nobody waits."""
        self.holder = None
        if self._reruns and (self._overtaken < limits.OVERTAKING_RERUNS or not self._first_runs):
            self._overtaken += bool(self._first_runs)
            self._reruns.unpark()
        else:
            self._overtaken = 0
            self.is_locked = bool(self._first_runs and self._first_runs.unpark())


class CellLocks:
    """A lock for each cell, plus an app-wide lock that is held shared or exclusively.

    A cell's lock is always acquired before the app-wide lock, and a handler acquires only the lock
    of the cell that was called externally, so there can be no deadlock.
    """

    def __init__(self) -> None:
        self._cells: dict[Cell, CellLock] = {}
        self.held: dict[trio.lowlevel.Task, _LockContext] = {}
        """How each task holds its cell lock, if it has one that is not temporarily released."""
        self._running = 0
        self.exclusive = False
        self._lone: trio.lowlevel.Task | None = None
        self._parked: trio.lowlevel.ParkingLot | None = None

    def free(self, cell: Cell) -> bool:
        """Return whether a handler of `cell` that never suspends can run immediately."""
        if self.exclusive:
            return False
        lock = self._cells.get(cell)
        return lock is None or not lock.is_locked

    def blockers(self) -> Iterator[tuple[Cell, CallContext, float]]:
        """Yield each cell whose lock has kept a call waiting, its holder and since when."""
        for cell, lock in self._cells.items():
            if lock.holder is not None and lock.has_blocked:
                yield cell, lock.holder, lock.since

    def _of(self, cell: Cell) -> CellLock:
        lock = self._cells.get(cell)
        if lock is None:
            lock = self._cells[cell] = CellLock()
        return lock

    def temporarily_released(self) -> _Release:
        """Return a context in which this task's locks are released.

        It does nothing if the task runs exclusively or holds no cell lock.
        """
        task = trio.lowlevel.current_task()
        context = None if task is self._lone else self.held.get(task)
        return _Release(context or self.hold(None, alone=False))

    def hold(self, cell: Cell | None, alone: bool, is_rerun: bool = False) -> _LockContext:
        """Return a context that holds a cell's lock and the app-wide one; nothing without a
        cell."""
        return _LockContext(self, None if cell is None else self._of(cell), alone, is_rerun)

    async def enter(self, alone: bool) -> None:
        """Acquire the app-wide lock, without a checkpoint in the usual, uncontended case."""
        if not alone and not self.exclusive:
            self._running += 1
            return
        parked = self._parking()
        while self.exclusive:
            await parked.park()
        if not alone:
            self._running += 1
            return
        self.exclusive = True
        try:
            while self._running:
                await parked.park()
        except BaseException:
            self.exclusive = False
            parked.unpark_all()
            raise
        self._lone = trio.lowlevel.current_task()

    def leave(self, alone: bool) -> None:
        """Release the app-wide lock."""
        if alone:
            self.exclusive, self._lone = False, None
        else:
            self._running -= 1
        if self._parked is not None:
            self._parked.unpark_all()

    def _parking(self) -> trio.lowlevel.ParkingLot:
        if self._parked is None:
            self._parked = trio.lowlevel.ParkingLot()
        return self._parked


class _LockContext:
    """An async context manager that takes both locks, without a checkpoint if they are free."""

    def __init__(
        self, locks: CellLocks, lock: CellLock | None, alone: bool, is_rerun: bool
    ) -> None:
        self._locks = locks
        self._lock = lock
        self._alone = alone
        self._is_rerun = is_rerun

    @property
    def is_free(self) -> bool:
        """Whether entering it needs no wait."""
        return self._lock is None or not (self._lock.is_locked or self._locks.exclusive)

    async def __aenter__(self) -> None:
        if (lock := self._lock) is None:
            return
        if lock.is_locked:
            await lock.wait(self._is_rerun)
        lock.take()
        try:
            await self._locks.enter(self._alone)
        except BaseException:
            lock.release()
            raise
        self._locks.held[trio.lowlevel.current_task()] = self

    async def __aexit__(self, *_: object) -> None:
        if self._lock is not None:
            self._locks.held.pop(trio.lowlevel.current_task(), None)
            self._locks.leave(self._alone)
            self._lock.release()


class _Release:
    """The reverse of a `_LockContext`. Every remote read passes through one, so it is cheap."""

    __slots__ = ("_context",)

    def __init__(self, context: _LockContext) -> None:
        self._context = context

    async def __aenter__(self) -> None:
        # Release both: the next holder of the cell lock may wait for exclusive access.
        await self._context.__aexit__()

    async def __aexit__(self, *_: object) -> None:
        if self._context.is_free:
            await self._context.__aenter__()
            return
        with trio.CancelScope(shield=True):  # the enclosing contexts will release them
            await self._context.__aenter__()


class RowTurn:
    """One call's place in the queue of at most one row, which rules out deadlocks."""

    __slots__ = ("_error", "_queues", "_row", "_woken")

    def __init__(self, queues: RowQueues) -> None:
        self._queues = queues
        self._row: Hashable = None
        self._woken: trio.Event | None = None
        self._error: SomaError | None = None

    async def take(self, row: Hashable) -> None:
        """Wait to be first in the queue of `row`, or in none if it is None. Raises SomaError."""
        if row == self._row:
            return
        self.release()
        if row is None:
            return
        self._row, queue = row, self._queues.setdefault(row, deque())
        queue.append(self)
        if queue[0] is not self:
            self._woken = trio.Event()
            await self._woken.wait()
            if self._error is not None:
                raise self._error

    def release(self) -> None:
        """Leave the queue, and wake the next call in it."""
        row, self._row = self._row, None
        if row is None:
            return
        queue = self._queues[row]
        queue.remove(self)
        if not queue:
            del self._queues[row]
        elif queue[0]._woken is not None:
            queue[0]._woken.set()

    def fail_others(self, error: SomaError) -> None:
        """Make the calls behind this one fail with a copy of `error`."""
        for other in self._queues.get(self._row, ()):
            if other is not self:
                other._error = SomaError(error.message, error.kind)
