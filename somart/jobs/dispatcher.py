"""The job dispatcher: the trio loop that runs jobs enqueued with `later` (decision 023).

Each job runs in its own task. An `[outside]` handler runs outside any transaction, and its result
is delivered in a transaction that also removes the job from its outbox. Any other handler removes
the job in its own transaction. However the process ends, a job is therefore kept until its effect
is committed.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Hashable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from ..base import limits
from ..context import trace_context
from ..context.call_context import LATER, call_scope
from ..errors import CONFLICT, NO_QUORUM, STORAGE, UNAVAILABLE, UNKNOWN, SomaError, no_handler
from ..executor.admin.operator_actions import QUEUE
from ..model.retry_policy import FAILED
from ..storage.rows import TableEntry
from ..txn.job_outbox import (
    CALL,
    CALL_KEY,
    CANCELLED_LATE,
    Job,
    decode_job,
    error_of,
    job_id_of,
)
from ..txn.transaction import CURRENT
from ..values import Value
from .due_queue import JobQueue, JobSchedule

if TYPE_CHECKING:
    import trio

    from ..executor.app import App
    from ..storage.interface import TableHandle
    from ..storage.rows import Key
    from ..txn.cell import Cell, Handler

Log = Callable[[str], None]

_PASSING = frozenset({CONFLICT, NO_QUORUM, UNAVAILABLE, UNKNOWN, STORAGE})
"""Errors that say nothing of the handler. After the last one the row shows what has happened."""


class JobOwnership(Protocol):
    """Decides which jobs this node runs in a cluster."""

    def view(self) -> Hashable:
        """Another one than before: it may have to carry out others now."""

    def owns_job(self, owner: Cell, stored_by: str) -> bool:
        """Whether it is to carry out a call that a cell holds, and that a node has stored."""

    def limits_start_at(self, owner: Cell) -> int:
        """From when on (ms since the epoch) this node may begin calls of a cell's that have limits:
        before, another one may still have some of them under way."""

    def is_convergent(self, owner: Cell) -> bool:
        """Whether the memory of a cell is merged: a write may bring back what another node has
        deleted."""


class JobRef(NamedTuple):
    """The table and key under which a job is stored."""

    table: TableHandle
    key: Key


class JobDispatcher:
    """Runs an app's jobs until `stop` is called.

    `log` receives a line for each job that fails permanently. At shutdown, running jobs have
    `grace` seconds to finish. In a cluster, `job_owner` decides which jobs this node runs.
    """

    def __init__(
        self,
        app: App,
        log: Log,
        grace: float = limits.GRACE_SECONDS,
        rng: random.Random | None = None,
        job_owner: JobOwnership | None = None,
    ) -> None:
        self._app = app
        self._log = log
        self._grace = grace
        self._stopping = False
        self._job_owner = job_owner
        self._view: Hashable = None
        self._kept: dict[JobRef, Job] = {}
        """How far calls are whose rows must not be written before they are over."""
        self._asking: dict[JobRef, trio.CancelScope] = {}
        self._given_up: set[JobRef] = set()
        """Calls that another node carries out now, and asks for again."""
        self._owners = {table: cell for cell, table in app.outboxes.items()}
        self._rng = rng or random.Random()
        self._agenda: JobQueue[JobRef] = JobQueue()
        self._unread: dict[TableHandle, bool] = {}
        self._changed: trio.Event | None = None
        self._latest = 0
        """The time of the last look."""
        app.calls_running = self._agenda.running

    # --- what is due -----------------------------------------------------------------------------

    def watch(self) -> None:
        """Looks at all that is stored, and hears of every change from now on."""
        for table in self._app.outboxes.values():
            self._app.engine.watch(table, self._on_row_change)
            self._unread[table] = True
        self._app.operator_actions.on_change.append(self._rescan)

    def _rescan(self) -> None:
        """Calls may have been paused, or go on."""
        self._unread.update(dict.fromkeys(self._owners, True))
        self._wake()

    def _on_row_change(self, table: TableHandle, key: Key | None) -> None:
        """A row has changed; without a key the whole table has to be read again."""
        if key is None:
            self._unread[table] = True
        else:
            self._schedule_job(JobRef(table, key))
        self._wake()

    def _read(self) -> None:
        """Looks at the tables that it does not know yet, and at all when its duty has changed, or
        the clock was put back: the pauses of calls have ended by the one before."""
        now = self._now()
        if now < self._latest - limits.CLOCK_BACK_MS:
            self._unread.update(dict.fromkeys(self._owners, True))
            self._agenda.on_clock_rewind()
        self._latest = now
        if self._job_owner is not None and (view := self._job_owner.view()) != self._view:
            self._view = view
            self._unread.update(dict.fromkeys(self._owners, True))
            self._cancel_unowned()
        for table in list(self._unread):
            try:
                rows = self._app.engine.hints().scan(table)
            except SomaError:
                continue  # it is damaged, as the node has said
            del self._unread[table]
            for key, _ in sorted(
                rows, key=lambda row: (row[1].value.get("made", 0), row[1].revision)
            ):
                self._schedule_job(JobRef(table, key))

    def _cancel_unowned(self) -> None:
        """Ends what has limits, and is another node's now: that one begins no more than they allow,
        and does not know of these."""
        for place, asking in self._asking.items():
            call = self._job_at(place)
            if call is not None and call.policy.counted and not self._is_owned(place, call):
                self._given_up.add(place)
                asking.cancel()

    def _wake(self) -> None:
        if self._changed is not None:
            self._changed.set()

    def _schedule_job(self, place: JobRef) -> None:
        call = self._job_at(place)
        if call is not None and not self._is_owned(place, call):
            call = None
        waits = (
            call is None or (call.stopped and not call.cancelled) or self._is_paused(place, call)
        )
        self._agenda.note(place, None if call is None or waits else self._job_schedule(place, call))

    def _job_schedule(self, place: JobRef, call: Job) -> JobSchedule:
        wanted = _schedule_of(call, self._now())
        if self._job_owner is None or wanted.concurrency_key is None:
            return wanted
        first = self._job_owner.limits_start_at(self._owners[place.table])
        return wanted._replace(due=max(wanted.due, first))

    def _is_paused(self, place: JobRef, call: Job) -> bool:
        """Whether a person has paused the calls of this handler."""
        owner, name = self._owners[place.table], f"{call.cell}.{call.handler}"
        return self._app.operator_actions.is_paused(owner, QUEUE, name)

    def _is_owned(self, place: JobRef, call: Job) -> bool:
        return self._job_owner is None or self._job_owner.owns_job(
            self._owners[place.table], call.node
        )

    def _job_at(self, place: JobRef) -> Job | None:
        """The call as far as it is; None when it is gone, or this version cannot read it."""
        entry = self._app.engine.hints().get(*place)
        if entry is None:
            self._kept.pop(place, None)
            return None
        try:
            call, kept = decode_job(entry.value), self._kept.get(place)
            return call if kept is None else replace(kept, cancelled=call.cancelled)
        except SomaError as error:
            self._log(f"[later] {place.key}: {error}")
            return None

    async def run(self) -> None:
        """Carries out each call when it is due, many at once. Returns after `stop`, when those that
        were under way have ended, or the grace is over: these are carried out again at the next
        start, as after a crash."""
        import trio

        self._changed = trio.Event()
        self.watch()
        async with trio.open_nursery() as nursery:
            while not self._stopping:
                self._changed = trio.Event()
                self._read()
                for place in self._agenda.take(self._now(), limits.CALLS_AT_ONCE):
                    nursery.start_soon(self._run_job, place)
                with trio.move_on_after(self._seconds_left()):
                    await self._changed.wait()
            nursery.cancel_scope.deadline = trio.current_time() + self._grace

    def next_due(self) -> int | None:
        """When the next call is due, in ms since the epoch. For who moves the clock: after
        `watch`, and instead of `run`."""
        self._read()
        return self._agenda.next_due()

    async def run_due_jobs(self) -> None:
        """Returns when nothing is due any more: for who moves the clock."""
        import trio

        while (due := self.next_due()) is not None and due <= self._now():
            async with trio.open_nursery() as nursery:
                for place in self._agenda.take(self._now(), limits.CALLS_AT_ONCE):
                    nursery.start_soon(self._run_job, place)

    def stop(self) -> None:
        """Begins no call any more."""
        self._stopping = True
        self._wake()

    def _now(self) -> int:
        return self._app.engine.clock()

    def _seconds_left(self) -> float:
        longest = limits.CLOCK_SECONDS if self._job_owner is None else limits.DUTY_SECONDS
        due = self._agenda.next_due()
        if due is None or len(self._agenda.running) >= limits.CALLS_AT_ONCE:
            return longest
        return min(max(due - self._now(), 0), longest * 1000) / 1000  # it may be no Float

    # --- one call --------------------------------------------------------------------------------

    async def _run_job(self, place: JobRef) -> None:
        token = CALL_KEY.set(job_id_of(place.key))
        try:
            await self._wait_durable(place)
            entry, call = self._app.engine.hints().get(*place), self._job_at(place)
            if entry is not None and call is not None:
                name = f"later {call.cell}.{call.runs}"
                with trace_context.start_span(
                    name, trace_context.CONSUMER, call.trace, **{"soma.tries": call.tried}
                ):
                    await self._advance(place, entry, call)
        except SomaError as error:  # the disk, or whoever else has to take the outcome
            self._log(f"[later] {place.key}: {error}")
            await _backoff()
        finally:
            CALL_KEY.reset(token)
            self._agenda.finished(place)
            self._schedule_job(place)
            self._wake()

    async def _wait_durable(self, place: JobRef) -> None:
        """Nobody may hear of what a crash would take back."""
        store = self._app.engine
        reader = store.hints()
        reader.get(*place)
        await store.wait_durable(store.confirm(reader))

    async def _advance(self, place: JobRef, entry: TableEntry, call: Job) -> None:
        """One try of a call. What comes of it is committed; raises SomaError if that fails."""
        found = self._find_handler(call)
        outside = call.stage == CALL and found is not None and found[0].outside
        if call.stage == CALL and call.cancelled:
            begun = outside and (call.tried or call.cancelled == CANCELLED_LATE)
            if not begun or (call.tried and self._find_handler(call, FAILED) is None):
                await self._update_job(place, entry, None)
                return
            if call.tried:
                call, outside = self._after_failure(call, {"error": call.error}), False
        if outside and found is not None:
            if self._job_owner is not None and not await self._is_pending(place):
                return
            outcome = await self._ask(place, call, found)
            if place in self._given_up:
                self._given_up.remove(place)
                return
            error = error_of(outcome)
            call = call.answered(outcome) if error is None else self._after_failure(call, error)
            if call.stage == CALL:
                await self._update_job(place, entry, call)
                return
        try:
            await self._run_stage_handler(place, entry, call)
        except SomaError as error:
            await self._update_job(place, entry, self._after_failure(call, _error_value(error)))

    async def _ask(self, place: JobRef, call: Job, found: Handler) -> Value:
        """What a handler outside yields: a Map with an `error` for whatever goes wrong."""
        import trio

        info, method = found
        with trio.move_on_after(call.policy.timeout / 1000) as self._asking[place]:
            try:
                info.check_count(len(call.args))
                owner = _owner(method)
                with call_scope(owner.soma_path, info.name, LATER):
                    return await self._app.run(owner, info.is_async, method, call.args)
            except SomaError as error:
                return _error_value(error)
            finally:
                del self._asking[place]
        return {"error": f"no answer within {call.policy.timeout / 1000:g} s"}

    async def _run_stage_handler(self, place: JobRef, entry: TableEntry, call: Job) -> None:
        """Takes the call away and runs the handler of its stage, in one transaction. Raises
        SomaError when the handler fails; the call is still there then."""
        found = self._find_handler(call)
        if found is None:
            if call.stage == CALL:
                raise no_handler(call.runs, call.cell)
            await self._update_job(place, entry, None)  # nobody wants to hear of it
            return
        info, method = found
        args = [*call.args] if call.stage == CALL else [*call.args, call.told]

        def run() -> Value:
            info.check_count(len(args))
            if call.stage == CALL and _is_cancelled(place):
                return None  # it takes itself out when it is looked at again
            return method(*args) if _replace(place, entry, None) else None

        owner = _owner(method)
        with call_scope(owner.soma_path, info.name, LATER):
            await self._commit(owner, run, info.is_async)

    async def _is_pending(self, place: JobRef) -> bool:
        """Whether a call still is to be carried out, as the cluster has it: a leader that others
        have deposed gets no answer, and asks nobody."""
        owner = self._owners[place.table]
        found = await self._commit(owner, lambda: CURRENT.get().get(place.table, place.key))
        return found is not None

    async def _update_job(self, place: JobRef, entry: TableEntry, call: Job | None) -> None:
        """Stores what has become of a call; None: it is over."""
        owner = self._owners[place.table]
        if (
            call is not None
            and self._job_owner is not None
            and self._job_owner.is_convergent(owner)
        ):
            if not call.stopped:
                self._kept[place] = call
                return
            self._kept.pop(place, None)
        try:
            await self._commit(owner, lambda: _replace(place, entry, call))
        except SomaError as error:  # what it has been told cannot be stored, say
            if call is None:
                raise
            call = call.stuck(str(error))
            self._log(f"[later] {call.cell}.{call.runs} has failed for good: {call.error}")
            await self._commit(owner, lambda: _replace(place, entry, call))

    async def _commit(self, owner: Cell, body: Callable[[], Any], is_async: bool = False) -> Value:
        """Runs a transaction as often as it takes: that this node cannot commit now is no failure
        of the call, and whoever was asked outside shall not be asked again for it."""
        while True:
            try:
                return await transact(self._app, owner, body, is_async)
            except SomaError as error:
                if error.kind not in _PASSING:
                    raise
            await _backoff()

    def _after_failure(self, call: Job, why: Mapping[str, Value]) -> Job:
        heard = self._find_handler(call, FAILED) is not None
        after = call.failed(why, self._now(), self._rng.random(), heard)
        if after.stopped:
            self._log(f"[later] {call.cell}.{call.runs} has failed for good: {after.error}")
        return after

    def _find_handler(self, call: Job, ending: str = "") -> Handler | None:
        """The handler that the stage of a call runs, or the one with another ending."""
        cell = self._app.cells.get(call.cell)
        name = f"{call.handler}{ending}" if ending else call.runs
        return None if cell is None else cell.soma_find(name)


async def transact(app: App, owner: Cell, body: Callable[[], Any], is_async: bool = False) -> Value:
    """Run a function as a transaction of a cell. Raises SomaError."""
    return await app.run(owner, is_async, body)


def _replace(place: JobRef, entry: TableEntry, call: Job | None) -> bool:
    """Within a transaction: puts another call in the place of this one, or takes it away. False if
    somebody else has changed it since."""
    transaction = CURRENT.get()
    present = transaction.get(place.table, place.key)
    if present is None:
        return False
    if present.value != entry.value:
        now, before = decode_job(present.value), decode_job(entry.value)
        if now != replace(before, cancelled=now.cancelled):
            return False
        call = None if call is None else replace(call, cancelled=now.cancelled)
    transaction.write(place.table, place.key, None if call is None else TableEntry(call.row()))
    return True


def _schedule_of(call: Job, now: int) -> JobSchedule:
    """When a call is due, and what it is counted with. Its limits are about its handler. No pause
    is longer than the longest, though the clock of another node has set its end."""
    due = min(call.due, now + call.policy.longest) if call.tried else call.due
    if call.stage != CALL or call.cancelled:
        at_once = call.cancelled or not call.tried
        return JobSchedule(0 if at_once else due, priority=call.policy.priority)
    policy = call.policy
    concurrency_key = call.by if policy.at_once or policy.rate else None
    return JobSchedule(
        due, concurrency_key, policy.at_once, policy.rate, policy.per, policy.priority
    )


def _is_cancelled(place: JobRef) -> bool:
    present = CURRENT.get().get(place.table, place.key)
    return present is not None and bool(decode_job(present.value).cancelled)


def _error_value(error: SomaError) -> dict[str, Value]:
    return {"error": str(error)}


def _owner(method: Callable[..., Any]) -> Cell:
    owner: Cell = method.__self__  # type: ignore[attr-defined]
    return owner


async def _backoff() -> None:
    import trio

    await trio.sleep(limits.CALL_RETRY_SECONDS)
