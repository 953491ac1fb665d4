"""Queues the runs of one node that update the same row (design/postgres.md). No I/O.

A run that waits for the database *holds* the rows that it is updating. A rival waits before it
reads one of those, and then continues with the holder's pending write. Without that, one of the
two would have to run again. Holds only save work: every commit is validated all the same.
"""

from collections.abc import Hashable, Mapping
from contextlib import nullcontext
from itertools import chain
from time import monotonic

import trio

from ....core.base import limits
from ....core.storage.fetching import RunAbandoned
from ....core.storage.interface import Busy, Mode, RunPlan
from ....core.txn.transaction import CURRENT
from ..layout.table import RowId
from .member import Member


class RowHolds:
    """The held rows of a node, in all its databases."""

    def __init__(self) -> None:
        self.queues: dict[RowId, list[Holder]] = {}
        """The runs that want each row. The first one holds it."""
        self.written_tables: dict[Hashable, dict[str, bool]] = {}
        """The tables that each handler writes, and whether it last wrote all rows that it read."""
        self.contended_until: dict[Hashable, float] = {}
        """Until when the runs of each handler are expected to queue."""
        self._holders: dict[RunPlan, Holder] = {}

    def holder(self, plan: RunPlan) -> Holder:
        """Return the holder for a call's current run."""
        if plan.mode is Mode.ATOMIC:  # inline calls share their plan, and never wait
            return Holder(self, plan)
        if plan not in self._holders:
            self._holders[plan] = Holder(self, plan)
        return self._holders[plan]

    def has_queued(self, plan: RunPlan) -> bool:
        """Return whether a call's current run waits for a row, or has done so."""
        return plan in self._holders and self._holders[plan].has_queued

    def learn(self, plan: RunPlan, member: Member) -> None:
        """Record which rows a handler updates, from a run that has finished."""
        if member.writes:
            written = {(write.table, write.key) for write in member.writes}
            partly_written = {table for table, _ in member.reads.keys() - written}
            tables = self.written_tables.setdefault(plan.name, {})
            tables.update((table.name, table not in partly_written) for table, _ in written)

    def release(self, plan: RunPlan) -> None:
        """Pass on the rows of a run that has ended."""
        if (holder := self._holders.pop(plan, None)) is not None:
            holder.release()


class Holder:
    """One run's places in the queues. `reads` has the rows that it has read in each database."""

    def __init__(self, holds: RowHolds, plan: RunPlan) -> None:
        self._holds = holds
        self._queues = holds.queues
        self._plan = plan
        self.reads: list[Mapping[RowId, object]] = []
        self.awaited: RowId | None = None
        self._held: set[RowId] = set()
        self._waited_for: set[RowId] = set()
        self._woken: trio.Event | None = None
        self._round_trips = 0

    @property
    def has_queued(self) -> bool:
        return self._woken is not None

    @property
    def expects_to_wait(self) -> bool:
        """Whether a run of its handler has recently had to queue."""
        return monotonic() < self._holds.contended_until.get(self._plan.name, 0)

    def must_wait(self, row: RowId) -> bool:
        """Return whether the run should queue before its first read of a row."""
        if row not in self._queues or row in self._waited_for:
            return False
        tables = self._holds.written_tables.get(self._plan.name)
        if tables is not None and row[0].name not in tables:  # it overtakes nobody by reading
            return False
        until = monotonic() + limits.POSTGRES_CONTENDED_SECONDS
        self._holds.contended_until[self._plan.name] = until
        return True

    def hold_updated_rows(self) -> None:
        """Hold the rows that the run has read and is expected to write, and pass on the others."""
        self._round_trips += 1
        if self._round_trips > limits.POSTGRES_HOLD_ROUND_TRIPS:
            self.release()
            return
        transaction = CURRENT.get(None)
        if transaction is None or sum(map(len, self.reads)) > limits.POSTGRES_HELD_ROWS:
            return
        written = {table.name: writes.data for table, writes in transaction.writes.items()}
        tables = self._holds.written_tables.get(self._plan.name, {})
        for row in chain.from_iterable(self.reads):
            table, key = row
            if not (tables.get(table.name) or key in written.get(table.name, ())):
                if row in self._held:  # a queue of mere readers would never end
                    self._leave(row)
            elif row not in self._queues:
                self._queues[row] = [self]
                self._held.add(row)

    def release(self) -> None:
        """Pass on all rows."""
        for row in list(self._held):
            self._leave(row)

    async def wait_for_rows(self, rows: list[RowId]) -> None:
        """Wait for each row in turn. Raises RunAbandoned if the caller withdraws the call."""
        if self.awaited is None:
            self.hold_updated_rows()
        for row in rows:
            self._waited_for.add(row)
            # Concurrent reads in several databases could each wait, and hide a cycle.
            if self.awaited is not None or row not in self._queues or self._would_deadlock(row):
                continue
            control = self._plan.control
            try:
                with control.waiting_for_row(Busy(row[0].name, row)) if control else nullcontext():
                    await self._wait_for(row)
            except Exception as error:
                raise RunAbandoned(error) from None

    def _would_deadlock(self, row: RowId) -> bool:
        """Return whether a row's holder is this run, or waits for it through any others."""
        holder = self._queues[row][0]
        while holder is not self and holder.awaited is not None:
            holder = self._queues[holder.awaited][0]
        return holder is self

    async def _wait_for(self, row: RowId) -> None:
        """Wait until the run holds a row, or its queue has stalled."""
        queue = self._queues[row]
        position = len(queue)
        if self._plan.runs:  # a rerun has waited before, and other reruns may be queued behind it
            first_runs = (n for n, other in enumerate(queue) if n and not other._plan.runs)
            position = next(first_runs, position)
        queue.insert(position, self)
        self.awaited = row
        self._woken = woken = trio.Event()
        try:
            last_holder = None
            while not woken.is_set() and queue[0] is not last_holder:
                last_holder = queue[0]
                with trio.move_on_after(limits.POSTGRES_HOLD_SECONDS):
                    await woken.wait()
        finally:
            if not woken.is_set():
                self.awaited = None
                queue.remove(self)

    def _leave(self, row: RowId) -> None:
        self._held.remove(row)
        queue = self._queues[row]
        del queue[0]
        if not queue:
            del self._queues[row]
            return
        successor = queue[0]
        assert successor._woken is not None, "all runs but the first are waiting"
        successor.awaited = None
        successor._held.add(row)
        successor._woken.set()
