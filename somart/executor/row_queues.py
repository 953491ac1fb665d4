"""First-come, first-served queues for the reruns of transactions that want the same row."""

from __future__ import annotations

from collections import deque
from collections.abc import Hashable
from typing import TYPE_CHECKING

from ..errors import SomaError

if TYPE_CHECKING:
    import trio

RowQueues = dict[Hashable, deque["RowTurn"]]
"""The calls that want each row. The first one is running."""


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
            import trio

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
