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
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol

from ..base import limits
from ..context import trace_context
from ..context.call_context import LATER, call_scope
from ..context.job_context import ATTEMPT, Attempt
from ..errors import SomaError, no_handler
from ..executor.operator_actions import QUEUE
from ..model.retry_policy import FAILED
from ..storage.rows import Key, TableEntry
from ..txn.job_outbox import (
    CALL,
    CANCELLED_LATE,
    Job,
    decode_job,
    error_of,
    job_entry,
    job_id_of,
)
from ..txn.transaction import CURRENT, fetched
from ..values import Value
from .due_queue import JobQueue, JobSchedule
from .hints import hinted
from .outbox_feed import JobRef, OutboxFeed
from .transactions import TRANSIENT, resolved, transact

if TYPE_CHECKING:
    import trio

    from ..executor.app import App
    from ..executor.transaction_loop import Body
    from ..storage.interface import Reader, TableHandle
    from ..txn.cell import Cell, Handler

Log = Callable[[str], None]


class JobOwnership(Protocol):
    """Decides which jobs this node runs in a cluster."""

    def view(self) -> Hashable:
        """Return a value that changes whenever job ownership may have changed."""

    def may_own(self, owner: Cell) -> bool:
        """Return False if this node runs no job of a cell now, so that it need not read any."""

    def owns_job(self, owner: Cell, stored_by: str) -> bool:
        """Return whether this node should run a job of cell `owner` enqueued by `stored_by`."""

    def limits_start_at(self, owner: Cell) -> int:
        """Return the Unix time in ms from which this node may start jobs that have limits."""

    def is_convergent(self, owner: Cell) -> bool:
        """Return whether a cell's memory is merged, so a write could resurrect a deleted job."""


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
        self._unstored: dict[JobRef, Job] = {}
        """The progress of jobs in convergent memory, whose rows are not written between
        attempts."""
        self._attempts: dict[JobRef, tuple[Job, trio.CancelScope]] = {}
        """The running attempts of `[outside]` handlers."""
        self._handed_over: set[JobRef] = set()
        """Jobs whose attempt was cancelled because another node now runs them."""
        self._owners = {table: cell for cell, table in app.outboxes.items()}
        self._rng = rng or random.Random()
        self._queue: JobQueue[JobRef] = JobQueue()
        self._feeds = {t: OutboxFeed(app.engine, t, self._queue, self) for t in self._owners}
        self._failing: dict[TableHandle, str] = {}
        """The outboxes that could not be read last time, with the error."""
        self._paused: dict[tuple[TableHandle, str], bool] = {}
        self._changed: trio.Event | None = None
        self._last_update = 0
        app.calls_running = self._queue.running

    # --- Finding due jobs -------------------------------------------------------------------------

    def watch(self) -> None:
        """Subscribe to changes of the outboxes and of paused queues."""
        for table in self._feeds:
            self._app.engine.watch(table, self._on_row_change)
        self._app.operator_actions.on_change.append(self._on_pause_change)

    def _on_row_change(self, table: TableHandle, key: Key | None) -> None:
        if self._follows(table):
            self._feeds[table].changed(key)
            self._wake()
        else:
            self._feeds[table].changed(None)

    def _follows(self, table: TableHandle) -> bool:
        return self._job_owner is None or self._job_owner.may_own(self._owners[table])

    def _on_pause_change(self) -> None:
        self._paused = {}
        self._search_again()
        self._wake()

    def _search_again(self) -> None:
        for feed in self._feeds.values():
            feed.changed(None)

    def _wake(self) -> None:
        if self._changed is not None:
            self._changed.set()

    async def _update(self) -> None:
        """Read what has changed. All jobs are judged again if ownership or the clock has jumped."""
        now = self._now()
        if now < self._last_update - limits.CLOCK_BACK_MS:
            self._search_again()
            self._queue.on_clock_rewind()
        self._last_update = now
        if self._job_owner is not None and (view := self._job_owner.view()) != self._view:
            self._view = view
            self._search_again()
            self._cancel_unowned()
        for table, feed in self._feeds.items():
            try:
                if self._follows(table):
                    await feed.update()
                self._failing.pop(table, None)
            except SomaError as error:
                if self._failing.get(table) != str(error):
                    self._log(f"[later] {table.name} cannot be read: {error}")
                self._failing[table] = str(error)

    def _has_more_to_read(self) -> bool:
        readable = (t for t in self._feeds if t not in self._failing and self._follows(t))
        return any(self._feeds[table].has_work for table in readable)

    def _cancel_unowned(self) -> None:
        """Cancel the limited jobs that another node now owns, since it does not count them."""
        for ref, (job, scope) in self._attempts.items():
            if job.policy.counted and not self._is_owned(ref, job):
                self._handed_over.add(ref)
                scope.cancel()

    def job_of(self, ref: JobRef, entry: TableEntry | None) -> Job | None:
        """Return the job in a row, or None if there is none that this version can read."""
        if entry is None:
            self._unstored.pop(ref, None)
            return None
        try:
            job, newer = decode_job(entry.value), self._unstored.get(ref)
            return job if newer is None else replace(newer, cancelled=job.cancelled)
        except SomaError as error:
            self._log(f"[later] {ref.key}: {error}")
            return None

    async def runs_here(self, ref: JobRef, job: Job) -> bool:
        """Return whether a job is this node's, and neither dead-lettered nor paused."""
        if not self._is_owned(ref, job) or (job.stopped and not job.cancelled):
            return False
        paused, queue = self._paused, (ref.table, f"{job.cell}.{job.handler}")
        if queue not in paused:
            paused[queue] = await hinted(self._app.engine, partial(self._is_paused, ref, job))
        return not paused[queue]

    def schedule_of(self, ref: JobRef, job: Job) -> JobSchedule:
        """Return a job's due time and limits."""
        wanted = _schedule_of(job, self._now())
        if self._job_owner is None or wanted.concurrency_key is None:
            return wanted
        first = self._job_owner.limits_start_at(self._owners[ref.table])
        return wanted._replace(due=max(wanted.due, first))

    def is_rescheduled(self, ref: JobRef) -> bool:
        """Return whether a job's next attempt is recorded only in memory."""
        return ref in self._unstored

    def _is_paused(self, ref: JobRef, job: Job, reader: Reader) -> bool:
        owner, name = self._owners[ref.table], f"{job.cell}.{job.handler}"
        return self._app.operator_actions.is_paused(owner, QUEUE, name, reader)

    def _is_owned(self, ref: JobRef, job: Job) -> bool:
        owner = self._owners[ref.table]
        return self._job_owner is None or self._job_owner.owns_job(owner, job.node)

    # --- The loop ---------------------------------------------------------------------------------

    async def run(self) -> None:
        """Run each job when it is due, many at a time.

        After `stop`, return when the running jobs have finished or the grace period is over. Those
        that are interrupted run again at the next start, as after a crash.
        """
        import trio

        self.watch()
        async with trio.open_nursery() as nursery:
            while not self._stopping:
                self._changed = trio.Event()
                await self._update()
                if not self._stopping:
                    self._start_due(nursery)
                with trio.move_on_after(self._seconds_left()):
                    await self._changed.wait()
            nursery.cancel_scope.deadline = trio.current_time() + self._grace

    def _start_due(self, nursery: trio.Nursery) -> None:
        for ref in self._queue.take(self._now(), limits.CALLS_AT_ONCE):
            self._feeds[ref.table].started(ref.key)
            nursery.start_soon(self._run_job, ref)

    async def next_due(self) -> int | None:
        """Return when the next job is due, in Unix ms.

        With a virtual clock, call `watch` and then this and `run_due_jobs` instead of `run`.
        """
        await self._update()
        while self._has_more_to_read():
            await self._update()
        return self._queue.next_due()

    async def run_due_jobs(self) -> None:
        """Run jobs until none is due."""
        import trio

        while (due := await self.next_due()) is not None and due <= self._now():
            async with trio.open_nursery() as nursery:
                self._start_due(nursery)

    def stop(self) -> None:
        """Start no further jobs."""
        self._stopping = True
        self._wake()

    def _now(self) -> int:
        return self._app.engine.clock()

    def _seconds_left(self) -> float:
        if self._has_more_to_read():
            return 0
        longest = limits.CLOCK_SECONDS if self._job_owner is None else limits.DUTY_SECONDS
        if self._failing:
            longest = min(longest, limits.CALL_RETRY_SECONDS)
        due = self._queue.next_due()
        if due is None or len(self._queue.running) >= limits.CALLS_AT_ONCE:
            return longest
        return min(max(due - self._now(), 0), longest * 1000) / 1000  # `due` may exceed a float

    # --- One attempt ------------------------------------------------------------------------------

    async def _run_job(self, ref: JobRef) -> None:
        token = ATTEMPT.set(Attempt(job_id_of(ref.key), 1))
        try:
            entry = await self._confirmed_entry(ref)
            job = self.job_of(ref, entry)
            if entry is not None and job is not None and await self.runs_here(ref, job):
                name, tags = f"later {job.cell}.{job.runs}", {"soma.tries": job.tried}
                with trace_context.start_span(name, trace_context.CONSUMER, job.trace, **tags):
                    await self._advance(ref, entry, job)
        except SomaError as error:  # the outcome could not be stored
            self._log(f"[later] {ref.key}: {error}")
            await _backoff()
        finally:
            ATTEMPT.reset(token)
            self._queue.finished(ref)
            self._on_row_change(*ref)

    async def _confirmed_entry(self, ref: JobRef) -> TableEntry | None:
        """Return a job's row once it is durable, so that a crash cannot undo a job that has run.

        An `[outside]` handler has no transaction in which to check the row, so that is done here: a
        deposed leader or a lagging node then calls nobody.
        """
        store = self._app.engine
        entry, reader = await hinted(store, lambda hints: (hints.get(*ref), hints))
        await store.wait_durable(store.confirm(reader))
        job = self.job_of(ref, entry)
        if job is None or not self._is_outside(job):
            return entry

        def read() -> TableEntry | None:
            transaction = CURRENT.get()
            current = transaction.get(*ref)
            is_paused = self._is_paused(ref, job, transaction)
            return None if is_paused or not _is_same_attempt(current, entry) else current

        confirmed: TableEntry | None = await self._commit(self._owners[ref.table], read)
        return confirmed

    async def _advance(self, ref: JobRef, entry: TableEntry, job: Job) -> None:
        """Make one attempt and commit its outcome. Raises SomaError if the commit fails."""
        found, outside = self._find_handler(job), self._is_outside(job)
        if job.stage == CALL and job.cancelled:
            begun = outside and (job.tried or job.cancelled == CANCELLED_LATE)
            if not begun or (job.tried and self._find_handler(job, FAILED) is None):
                await self._update_job(ref, entry, None)
                return
            if job.tried:
                job, outside = self._after_failure(job, {"error": job.error}), False
        if outside and found is not None:
            outcome = await self._call_outside(ref, job, found)
            if ref in self._handed_over:
                self._handed_over.remove(ref)
                return
            error = error_of(outcome)
            job = job.answered(outcome) if error is None else self._after_failure(job, error)
            if job.stage == CALL:
                await self._update_job(ref, entry, job)
                return
        try:
            await self._run_stage_handler(ref, entry, job, may_pause=not outside)
        except SomaError as error:
            await self._update_job(ref, entry, self._after_failure(job, _error_value(error)))

    async def _call_outside(self, ref: JobRef, job: Job, found: Handler) -> Value:
        """Return the result of an `[outside]` handler, or a Map with an `error` if it fails."""
        info, method = found
        attempt = Attempt(job_id_of(ref.key), job.tried + 1, job.policy.timeout / 1000)
        ATTEMPT.set(attempt)
        with attempt.scope as scope:
            self._attempts[ref] = job, scope
            try:
                info.check_count(len(job.args))
                owner = _owner(method)
                with call_scope(owner.soma_path, info.name, LATER):
                    return await self._app.run(owner, info.is_async, method, job.args)
            except SomaError as error:
                return _error_value(error)
            finally:
                del self._attempts[ref]
        return {"error": f"no answer within {job.policy.timeout / 1000:g} s"}

    async def _run_stage_handler(
        self, ref: JobRef, entry: TableEntry, job: Job, may_pause: bool
    ) -> None:
        """Remove the job and run the handler of its stage, in one transaction.

        Raises SomaError if the handler fails, in which case the job remains.
        """
        found = self._find_handler(job)
        if found is None:
            if job.stage == CALL:
                raise no_handler(job.runs, job.cell)
            await self._update_job(ref, entry, None)  # no handler wants the outcome
            return
        info, method = found
        args = [*job.args] if job.stage == CALL else [*job.args, job.told]

        def claim() -> bool:
            if may_pause and self._is_paused(ref, job, CURRENT.get()):
                return False
            if job.stage == CALL and _is_cancelled(ref):
                return False  # its next attempt removes it
            return _replace(ref, entry, None)

        async def run() -> Value:
            info.check_count(len(args))
            return await resolved(method(*args)) if await fetched(claim) else None

        owner = _owner(method)
        with call_scope(owner.soma_path, info.name, LATER):
            await self._commit(owner, run, method)

    async def _update_job(self, ref: JobRef, entry: TableEntry, job: Job | None) -> None:
        """Store a job's new state, or remove it if `job` is None."""
        owner = self._owners[ref.table]
        is_convergent = self._job_owner is not None and self._job_owner.is_convergent(owner)
        if job is not None and is_convergent:
            if not job.stopped:
                self._unstored[ref] = job
                return
            self._unstored.pop(ref, None)
        try:
            await self._commit(owner, partial(_replace, ref, entry, job))
        except SomaError as error:  # for example, the result cannot be stored
            if job is None:
                raise
            job = job.stuck(str(error))
            self._log(f"[later] {job.cell}.{job.runs} has failed for good: {job.error}")
            await self._commit(owner, partial(_replace, ref, entry, job))

    async def _commit(self, owner: Cell, body: Body, calls: Body | None = None) -> Value:
        """Run a transaction, retrying transient errors.

        They are no failure of the job, and must not repeat a call to an external service.
        """
        while True:
            try:
                return await transact(self._app, owner, body, calls)
            except SomaError as error:
                if error.kind not in TRANSIENT:
                    raise
            await _backoff()

    def _after_failure(self, job: Job, why: Mapping[str, Value]) -> Job:
        is_handled = self._find_handler(job, FAILED) is not None
        after = job.failed(why, self._now(), self._rng.random(), is_handled)
        if after.stopped:
            self._log(f"[later] {job.cell}.{job.runs} has failed for good: {after.error}")
        return after

    def _find_handler(self, job: Job, suffix: str = "") -> Handler | None:
        """Return the handler of a job's current stage, or the one with `suffix`."""
        cell = self._app.cells.get(job.cell)
        name = f"{job.handler}{suffix}" if suffix else job.runs
        return None if cell is None else cell.soma_find(name)

    def _is_outside(self, job: Job) -> bool:
        found = self._find_handler(job)
        return job.stage == CALL and found is not None and found[0].outside


def _is_same_attempt(current: TableEntry | None, seen: TableEntry | None) -> bool:
    """Return whether a job's row is unchanged, except that it may have been cancelled."""
    if current is None or seen is None:
        return False
    if current.value == seen.value:
        return True
    now = decode_job(current.value)
    return now == replace(decode_job(seen.value), cancelled=now.cancelled)


def _replace(ref: JobRef, entry: TableEntry, job: Job | None) -> bool:
    """Replace or remove a job in the current transaction, unless it has changed since `entry`."""
    transaction = CURRENT.get()
    current = transaction.get(*ref)
    if current is None or not _is_same_attempt(current, entry):
        return False
    if job is None:
        transaction.write(*ref, None)
    else:
        job = replace(job, cancelled=current.value.get("cancelled", 0))
        transaction.write(*ref, job_entry(ref.key, job))
    return True


def _schedule_of(job: Job, now: int) -> JobSchedule:
    """Return a job's due time and limits. The limits apply only to its own handler.

    A backoff is capped at the policy's longest, even if another node's clock set its end.
    """
    due = min(job.due, now + job.policy.longest) if job.tried else job.due
    if job.stage != CALL or job.cancelled:
        is_immediate = job.cancelled or not job.tried
        return JobSchedule(0 if is_immediate else due, priority=job.policy.priority)
    policy = job.policy
    concurrency_key = job.by if policy.counted else None
    return JobSchedule(
        due, concurrency_key, policy.at_once, policy.rate, policy.per, policy.priority
    )


def _is_cancelled(ref: JobRef) -> bool:
    current = CURRENT.get().get(*ref)
    return current is not None and bool(decode_job(current.value).cancelled)


def _error_value(error: SomaError) -> dict[str, Value]:
    return {"error": str(error)}


def _owner(method: Callable[..., Any]) -> Cell:
    owner: Cell = method.__self__  # type: ignore[attr-defined]
    return owner


async def _backoff() -> None:
    import trio

    await trio.sleep(limits.CALL_RETRY_SECONDS)
