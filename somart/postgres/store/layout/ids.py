"""The ids of `next_id`, which follow time across nodes (design/postgres.md).

A run gets an id in one of three ways:

* It *guesses* the next one, and its commit *claims* it, provided that the counter has not moved.
* It reserves one, which takes a round trip: if it may pass the id on before its commit, or if
  guesses fail because other nodes draw too.
* Under load a reservation is for a block, which later runs use for a second.
"""

from bisect import bisect_right
from contextlib import suppress
from math import exp, inf
from time import monotonic
from typing import NamedTuple

import trio

from ....core.base import limits
from ....core.errors import SomaError
from ..connections.connection import LOCK_TIMEOUT, DatabaseError, Pool
from ..connections.stalled_sessions import end_stalled_sessions

_RESERVE = """insert into soma.counters as c values ($1, $2::bigint + $3::bigint)
on conflict (name) do update set last = greatest(c.last, $3) + $2 returning c.last"""


class Claim(NamedTuple):
    """A commit requires that a counter is at most `bound`, and raises it to `last`."""

    bound: int
    last: int

    def merged(self, other: Claim) -> Claim:
        return Claim(min(self.bound, other.bound), max(self.last, other.last))


class Draw:
    """The `ids` that a run has drawn from a counter since it `began` to, in ascending order.

    `bound` is that of its claim, if it has guessed. It outlasts a restart or a failure of the run,
    whose cause may be a row that has the guessed id.
    """

    def __init__(self) -> None:
        self.began = monotonic()
        self.ids: list[int] = []
        self.bound: int | None = None


class IdCounter:
    """A node's view of one row of `soma.counters`. `floor` is the highest imported id.

    The node hands out ascending ids from `_next`. It has reserved those from `_bottom` to `_top`,
    and any above are guesses. It guesses only while it seems that it `_is_alone` at the counter.
    """

    def __init__(self, name: str, pool: Pool) -> None:
        self.name = name
        self.floor = 0
        self._pool = pool
        self._bottom = self._next = 1
        self._top = 0
        self._is_alone = False
        self._reserved_at = -inf
        self._demand = 0.0
        self._drawn_at = 0.0
        self._lock = trio.Lock()

    @property
    def _highest(self) -> int:
        """The highest id that this node knows of, which a promoted standby may not."""
        return max(self.floor, self._top, self._next - 1)

    def _recent_demand(self, now: float) -> float:
        """Return about how many ids the node has drawn in half the lifetime of a block."""
        return self._demand * exp(2 * (self._drawn_at - now) / limits.POSTGRES_ID_SECONDS)

    def _uses_blocks(self, now: float) -> bool:
        is_busy = self._recent_demand(now) >= limits.POSTGRES_BUSY_IDS
        return is_busy and now - self._reserved_at < limits.POSTGRES_ID_SECONDS

    def _has_reserved(self, draw: Draw, now: float) -> bool:
        """Return whether the next id is reserved, and recently enough for a run."""
        # An id from before the run began may be below that of a call which has ended since.
        is_recent = self._reserved_at >= draw.began or self._uses_blocks(now)
        return is_recent and self._next <= self._top

    def after(self, draw: Draw, last: int, may_guess: bool) -> int | None:
        """Return a run's id after `last`, or None if it has to `reserve` first."""
        last = max(last, self.floor)
        position = bisect_right(draw.ids, last)
        if position < len(draw.ids):
            return draw.ids[position]
        now = monotonic()
        self._next = max(self._next, last + 1)
        bound = max(self._top, self._next - 1)
        if draw.bound is not None:
            draw.bound = min(draw.bound, bound)  # after a restart, its ids can be lower
        elif not self._has_reserved(draw, now):
            if not (may_guess and self._is_alone) or self._uses_blocks(now):
                return None
            draw.bound = bound
        self._demand = self._recent_demand(now) + 1
        self._drawn_at = now
        draw.ids.append(self._next)
        self._next += 1
        return draw.ids[-1]

    def put_back(self, draw: Draw, last: int = 0) -> None:
        """Take back a run's unused ids after `last`, as far as no higher ones were handed out."""
        for number in reversed(draw.ids):
            if number <= last or number < self._bottom or number != self._next - 1:
                break
            self._next = number
        draw.ids.clear()

    def note_failed_claim(self) -> None:
        """Stop guessing, until two reservations in a row show that no other node draws."""
        self._is_alone = False

    def discard(self) -> None:
        """Give up the reserved ids, because the database may have lost their reservation."""
        self._bottom = self._next = self._highest + 1

    async def restore_counter(self) -> None:
        """Advance the counter past this node's ids, so that other nodes do not issue them again."""
        if self._highest:
            with suppress(SomaError):  # the next reservation or claim does the same
                await self._advance(0)

    async def reserve(self, draw: Draw, drawn: int) -> None:
        """Get ids for a run that has `drawn` some, unless another call does. Raises SomaError."""
        async with self._lock:
            began = monotonic()
            if self._has_reserved(draw, began):
                return
            # A run that restarts to wait needs its earlier ids again.
            size = 1 + 2 * drawn + self._lock.statistics().tasks_waiting
            if (demand := self._recent_demand(began)) >= limits.POSTGRES_BUSY_IDS:
                size = max(size, min(int(demand), limits.POSTGRES_IDS))
            last = await self._advance(size)
            first = last - size + 1
            is_adjacent = first == self._top + 1
            self._is_alone |= is_adjacent or not self._top
            if not is_adjacent:  # otherwise the unused ids are still the lowest free ones
                self._bottom = first
                self._next = max(self._next, first)
            self._top = last
            self._reserved_at = began

    async def _advance(self, size: int) -> int:
        """Reserve some ids, and return the last."""
        try:
            rows = await self._pool.execute(_RESERVE, self.name, size, self._highest)
        except DatabaseError as error:
            if error.state != LOCK_TIMEOUT or not await end_stalled_sessions(self._pool):
                raise
            rows = await self._pool.execute(_RESERVE, self.name, size, self._highest)
        return int(rows[0][0])
