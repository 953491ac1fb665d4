"""State timeouts, such as `after 3d in awaiting_payment { … }`.

A transition records the entity's arrival time in a companion table of the state machine, and the
row is removed when the entity leaves the state. The node that may run the block walks this table's
index on arrival time. A failed run is retried with exponential backoff.
"""

from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from ..base import limits
from ..context.call_context import timer_scope
from ..errors import SomaError
from ..model.timeout_identity import TimeoutMarks
from ..storage.hints import checkpoint, read_changed
from ..storage.index_ranges import select
from ..storage.indexes import index_of
from ..storage.interface import TableHandle
from ..storage.internal_queries import first_rows
from ..storage.rows import Key, TableEntry
from ..txn.machines.arrivals import BY_ARRIVAL, arrival_key, entity_of
from ..txn.machines.entity_state_machine import Machine, timeouts_of
from ..txn.transaction import CURRENT, fetched
from ..values import Value
from .resumable_runs import UNFINISHED, Block, ResumableRuns
from .timeout_backfill import Backfill
from .transactions import resolved, transact
lazy from ..executor.app import App
lazy from ..model.program_spec import TimerInfo
lazy from ..txn.cell import Cell

OnError = Callable[[SomaError], None]
Run = Callable[[str], Awaitable[None]]
"""Runs the block for the entity whose arrival has this key."""

_FIRST_PAGE = 16
_NEXT_PAGES = 4
"""The first number of arrivals that are read at once, and the factor by which it grows."""


class TimeoutDue(NamedTuple):
    """The time at which a timeout is due for an entity, in ms since the Unix epoch."""

    at: int
    instance: str


class _Interrupted(Exception):
    """The block cannot run for now, and the reason has been reported."""


class StateTimeout:
    """One timeout block and the entities that wait for it.

    Unless it `polls`, its caller must run it again whenever it `has_changes`.
    """

    def __init__(self, app: App, cell: Cell, info: TimerInfo) -> None:
        self._app = app
        self._cell = cell
        self._info = info
        self._machine: Machine = next(m for m in cell.soma_bound if info.state in m.decl.states)
        self._stored_state = self._machine.decl.stored(info.state)
        timeouts = timeouts_of(type(cell), self._machine.decl, info.state)
        self._key = next(key for key, block in timeouts.items() if block is info)
        self._marks = TimeoutMarks(timeouts)
        assert self._machine.since is not None
        self.arrivals: TableHandle = self._machine.since
        self._cursor = 0
        """The block has run for all arrivals before this time, except those in `_retries`."""
        self._retries: dict[str, int] = {}
        self._restart_at: int | None = 0
        """When to walk all arrivals again, for retries that did not fit into `_retries`."""
        self._changed: dict[Key, None] = {}
        self._next_due: int | None = None
        """When the first arrival after the cursor is due, as of the last walk."""
        self._backfill = Backfill(app, cell, self._machine, info.state)
        self.polls = True

    @property
    def has_changes(self) -> bool:
        return bool(self._changed) or self._restart_at == 0

    def changed(self, key: Key | None) -> None:
        """Note that an arrival has changed, or with None that any may have."""
        if key is None or len(self._changed) >= limits.STAY_CHANGES:
            self._changed.clear()
            self._restart_at = 0
        elif self._restart_at != 0:
            self._changed[key] = None

    async def run(self, runs: ResumableRuns, notify: OnError) -> int | None:
        """Run the block for each due entity in turn. Return the ms until more may be due."""
        clock, run = self._app.engine.clock, partial(self._run_for, runs, notify)
        # An entity that arrives from now on cannot be due until one full delay later.
        delay = self._info.milliseconds
        latest = clock() + (min(delay, limits.CLOCK_LOOK_MS) if self.polls else delay)
        try:
            if await self._backfill.run_if_due():
                self._restart_at = 0
            if self._changed or min(self._due_times(), default=clock() + 1) <= clock():
                self._next_due = 0  # until the walk has ended
                await self._read_changes()
                self._next_due = await self._walk(run)
            for key in sorted(self._retries, key=self._retries.__getitem__):
                if self._retries[key] <= clock():
                    await run(key)
                    del self._retries[key]
            if self._changed:  # failed runs have scheduled their retries
                self._next_due = min(self._next_due or latest, latest)
                await self._read_changes()
        except _Interrupted:
            return limits.TIMER_RETRY_MS
        except SomaError as error:  # storage is unavailable
            notify(error)
            return limits.TIMER_RETRY_MS
        times = [*self._due_times(), *self._retries.values()]
        if self.polls:
            times.append(latest)
        return max(1, min(times) - clock()) if times else None

    def _due_times(self) -> list[int]:
        """Return the times at which the arrivals must be walked, even if none has changed."""
        return [at for at in (self._next_due, self._restart_at) if at is not None]

    # --- Finding due entities ---------------------------------------------------------------------

    async def _walk(self, run: Run) -> int | None:
        """Run the block for the arrivals after the cursor. Return when the next is due, if any."""
        store, limit = self._app.engine, _FIRST_PAGE
        if self._restart_at is not None and self._restart_at <= store.clock():
            self._cursor, self._restart_at = 0, None
        while True:
            start = self._cursor
            later = select(index_of(BY_ARRIVAL), bounds=[(">=", start)])
            rows = await first_rows(store, self.arrivals, later, limit)
            for key, entry in rows:
                arrived = entry.value["since"]
                if arrived + self._info.milliseconds > store.clock():
                    self._cursor = min(arrived, self._cursor + 1)
                    return int(arrived + self._info.milliseconds)
                self._cursor = arrived
                due = self._due(entry)
                if 0 < due <= store.clock():
                    await run(key)
                elif due:
                    self._remember(key, due)
            if len(rows) < limit:
                self._cursor += bool(rows)
                return None
            if limit < limits.HINTS_PER_TURN or self._cursor == start:  # all at the same time
                limit *= _NEXT_PAGES
            await checkpoint()

    async def _read_changes(self) -> None:
        """Look for retries, and for arrivals that became visible after the cursor had passed."""
        await read_changed(self._app.engine, self.arrivals, self._changed, self._note_arrival)

    async def _note_arrival(self, key: Key, entry: TableEntry | None) -> None:
        self._retries.pop(key, None)
        if entry is not None and entry.value["since"] < self._cursor and self._due(entry):
            self._remember(key, self._due(entry))

    def _remember(self, key: str, due: int) -> None:
        if key in self._retries or len(self._retries) < limits.STATE_TIMEOUT_RETRIES:
            self._retries[key] = due
        elif self._restart_at is None or due < self._restart_at:
            self._restart_at = due

    def waiting(self) -> Iterator[TimeoutDue]:
        """Yield all pending timeouts of this block, by a scan. This is for the model checker."""
        for key, entry in self._app.engine.hints().scan(self.arrivals):
            if due := self._due(entry):
                yield TimeoutDue(due, entity_of(key))

    def _due(self, entry: TableEntry) -> int:
        """Return when the block is due for an arrival, or 0 if it is not to run."""
        return self._attempt_state(entry)[1] if entry.value["state"] == self._stored_state else 0

    def _attempt_state(self, entry: TableEntry) -> tuple[int, int]:
        """Return an entity's number of failed attempts and its due time (0 if the block ran)."""
        tried, at = self._marks.runs(entry.value).get(
            self._key, (0, entry.value["since"] + self._info.milliseconds)
        )
        return tried, at

    # --- Running ----------------------------------------------------------------------------------

    async def run_one(self, runs: ResumableRuns, notify: OnError, instance: str) -> None:
        """Run the block for one entity if it is due. This is for the replay of counterexamples."""
        with suppress(_Interrupted):
            await self._run_for(runs, notify, arrival_key(instance))

    async def _run_for(self, runs: ResumableRuns, notify: OnError, key: str) -> None:
        instance = entity_of(key)
        arrived: int | None = None
        block = getattr(self._cell, self._info.method)

        async def body() -> Value:
            nonlocal arrived
            arrived = await fetched(self.begin, instance)
            return None if arrived is None else await resolved(block(instance))

        try:
            with timer_scope(self._cell.soma_path, self._info.title, notify, instance):
                await runs.run(Block(self._key, self._info.title, instance), body, block)
        except SomaError as error:
            unfinished = error.kind in UNFINISHED
            postpone = partial(self.postpone, instance, arrived, unfinished)
            await transact(self._app, self._cell, postpone)
            if unfinished or arrived is None:
                raise _Interrupted from None

    def begin(self, instance: str) -> int | None:
        """Mark the block as run for an entity, and return the time at which the entity arrived.

        Return None if the block is not due: the entity has left the state or entered it again, or
        the block has already run. The mark is removed when the entity leaves the state.
        """
        entry = self._entry(instance)
        if entry is None or not 0 < self._due(entry) <= self._app.engine.clock():
            return None
        self._record_attempt(instance, entry, 0, 0)
        return int(entry.value["since"])

    def postpone(self, instance: str, arrived: int | None, unfinished: bool) -> None:
        """Schedule the retry of a failed run, unless the entity has arrived again since.

        The block of an `unfinished` run may have committed, and its steps are then resumed.
        """
        entry = self._entry(instance)
        if entry is None or entry.value["since"] != arrived:
            return
        tried, at = self._attempt_state(entry)
        if at or not unfinished:
            pause = min(limits.STAY_RETRY_MS << min(tried, 30), limits.STAY_RETRY_MOST_MS)
            self._record_attempt(instance, entry, tried + 1, self._app.engine.clock() + pause)

    def _entry(self, instance: str) -> TableEntry | None:
        """Return an entity's arrival record, or None if it is not in the state."""
        entry = CURRENT.get().get(self.arrivals, arrival_key(instance))
        if entry is None or entry.value["state"] != self._stored_state:
            return None
        return entry if self._machine.status(instance) == self._info.state else None

    def _record_attempt(self, instance: str, entry: TableEntry, tried: int, at: int) -> None:
        stay = self._marks.marked(entry.value, self._key, [tried, at])
        CURRENT.get().write(self.arrivals, arrival_key(instance), TableEntry(stay))
