"""The ids of `next_id`, which a node reserves in blocks so that handlers do not meet at a counter.

A block has one id while ids are drawn rarely, so they have no gaps, and grows with the demand.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from typing import TYPE_CHECKING

import trio

from ...core.base import limits

if TYPE_CHECKING:
    from .connection import Pool

_RESERVE = """insert into soma.counters as c values ($1, $2::bigint + $3::bigint)
on conflict (name) do update set last = greatest(c.last, $3) + $2 returning c.last"""


class IdBlocks:
    """The reserved ids of one counter."""

    def __init__(self, name: str, pool: Pool) -> None:
        self._name = name
        self._pool = pool
        self._free: deque[int] = deque()
        self._size = 1
        self.floor = 0
        """The highest imported id."""
        self._reserved_at = float("-inf")
        self._round_trip = 0.0
        self._lock = trio.Lock()

    def after(self, drawn: list[int], last: int) -> int | None:
        """Return the id after `last` for a run that has `drawn` ids, or None if none is left."""
        last = max(last, self.floor)
        position = bisect_right(drawn, last)
        if position == len(drawn):
            while self._free and self._free[0] <= last:  # imported, or put back by another run
                self._free.popleft()
            if not self._free:
                return None
            drawn.append(self._free.popleft())
        return drawn[position]

    def put_back(self, drawn: list[int], last: int = 0) -> None:
        """Make the ids after `last` available again, because their run has not used them."""
        self._free.extendleft(reversed(drawn[bisect_right(drawn, last) :]))
        drawn.clear()

    def discard(self) -> None:
        """Give up the reserved ids, because the database may have lost their reservation."""
        self._free.clear()

    async def reserve(self) -> None:
        """Get another block, unless a concurrent call does. Raises SomaError."""
        before = self._reserved_at
        async with self._lock:
            if self._reserved_at != before:
                return
            # The commit of the last ids takes about two round trips before the next are drawn.
            began = trio.current_time()
            is_busy = began - before < limits.POSTGRES_ID_SECONDS + 2 * self._round_trip
            self._size = min(2 * self._size, limits.POSTGRES_IDS) if is_busy else 1
            ((last,),) = await self._pool.execute(_RESERVE, self._name, self._size, self.floor)
            self._free.extend(range(last - self._size + 1, last + 1))
            self._reserved_at = trio.current_time()
            self._round_trip = self._reserved_at - began
