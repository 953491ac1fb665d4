"""The job dispatcher: the trio loop that runs jobs enqueued with `later` (design/jobs.md).

Every node has one. It feeds a queue with the jobs that are due, claims as many as the node can
begin, and runs each in a task of its own.
"""

import random
from collections.abc import Awaitable, Callable, Hashable, Iterator
from functools import partial
from itertools import count

lazy import trio

from ..base import limits
from ..errors import SomaError
from ..executor.operator_actions import NODE
from ..model.workflow_spec import in_steps
from ..storage.hints import Pacer, yield_to_requests
from ..txn.outbox.job_outbox import ATTEMPT, WITHDRAWN, Job
from ..txn.outbox.ledger_records import AttemptRecord
from .attempt_ledger import ACCEPTING, PAUSED, STOPPED, AttemptLedger
from .deferred_jobs import DeferredJobs
from .due_queue import JobQueue
from .job_claims import Behind, Claim, ClaimRequest, claim_jobs
from .job_selection import JobOwnership, OutboxSelection, pool_of
from .ledger_keeper import Duty, LedgerMaintenance
from .outbox_feed import JobRef, OutboxFeed
from .runner_lease import monotonic
from .running_job import RunningJob, recover_job
from .wait_sweep import WaitSweep
lazy from ..executor.app import App
lazy from ..storage.interface import TableHandle
lazy from ..storage.rows import Key

__all__ = ["JobDispatcher", "JobOwnership"]

Log = Callable[[str], None]


class JobDispatcher:
    """Runs an app's jobs until `stop` is called.

    `log` receives a line for each job that fails permanently. At shutdown, running jobs have
    `grace` seconds to finish. `job_owner` describes the other nodes of an embedded cluster.
    `log_warning` replaces `log` for what is normal during a deploy.
    """

    def __init__(
        self,
        app: App,
        log: Log,
        grace: float = limits.GRACE_SECONDS,
        rng: random.Random | None = None,
        job_owner: JobOwnership | None = None,
        log_warning: Log | None = None,
    ) -> None:
        self._app = app
        self._log: Log = lambda line: log(in_steps(line))
        self._grace = grace
        self._job_owner = job_owner
        self._rng = rng or random.Random()
        self._queue: JobQueue[JobRef] = JobQueue(self._turn_at)
        self._maintenances = {
            table: self._new_maintenance(table) for table in app.attempt_tables.values()
        }
        self._outboxes: dict[TableHandle, OutboxSelection] = {}
        self._feeds: dict[TableHandle, OutboxFeed] = {}
        for owner, table in app.outboxes.items():
            maintenance = self._maintenances[app.attempt_tables[table]]
            outbox = self._outboxes[table] = OutboxSelection(app, owner, maintenance, job_owner)
            outbox.log, outbox.on_claimed_job = self._log, self._on_claimed_job
            outbox.log_warning = lambda line: (log_warning or log)(in_steps(line))
            self._feeds[table] = OutboxFeed(app.engine, table, self._queue, outbox)
        self._running: dict[JobRef, RunningJob] = {}
        self._cancelled: set[JobRef] = set()
        """The jobs that were cancelled while they were being claimed."""
        self._deferred: DeferredJobs | None = None
        """Set by `run`, since a virtual clock would not wait for them."""
        self._numbers = count(1)
        self._duties: set[object] = set()
        self._failing: dict[TableHandle, str] = {}
        """The tables that could not be read last time, with the error."""
        self._view: Hashable = None
        self._polls_cluster = False
        """Whether the view may change without a commit that would wake the dispatcher."""
        self._changed: trio.Event | None = None
        self._stopping = False
        self._stop_requested: trio.Event | None = None
        self._ended: trio.Event | None = None
        self._recoveries: trio.Semaphore | None = None
        self._pacer = Pacer()
        self._waits = WaitSweep(app)
        self._last_update = 0
        app.calls_running = self

    def _new_maintenance(self, table: TableHandle) -> LedgerMaintenance:
        outboxes = [box for box, own in self._app.attempt_tables.items() if own is table]
        maintenance = LedgerMaintenance(self._app, AttemptLedger(self._app, table, outboxes))
        maintenance.ledger.on_job = self._on_attempt_change
        maintenance.ledger.on_runner = partial(self._on_runner_change, maintenance)
        return maintenance

    def __contains__(self, ref: object) -> bool:
        """Return whether a job, given as its table and key, is known to run on some node."""
        return ref in self._running or any(
            ref in k.ledger.attempts for k in self._maintenances.values()
        )

    def _turn_at(self, ref: JobRef, concurrency_key: Hashable, now: int) -> int:
        return self._outboxes[ref.table].maintenance.monitor.turn_at(concurrency_key, now)

    # --- Changes ----------------------------------------------------------------------------------

    def watch(self) -> None:
        """Subscribe to changes of the outboxes, the attempts and the paused queues."""
        for table in (*self._feeds, *self._maintenances):
            self._app.engine.watch(table, self._on_commit)
        self._app.operator_actions.on_change.append(self._search_again)
        self._app.continued_runs.on_change = self._search_again

    def _on_commit(self, table: TableHandle, key: Key | None) -> None:
        ref = None
        if key is not None and table.remote:
            keeper = self._maintenances.get(table)
            ref = keeper.ledger.attempted_job(key) if keeper else JobRef(table, key)
        if ref is None or self._deferred is None or not self._may_defer(ref):
            self._on_row_change(table, key)
        elif self._deferred.add(ref, monotonic()):
            self._wake()

    def _may_defer(self, ref: JobRef) -> bool:
        is_known = ref in self._queue.running or ref in self._queue.queued() or ref in self
        return not is_known and self._outboxes[ref.table].is_left_to_others(ref)

    def _on_row_change(self, table: TableHandle, key: Key | None) -> None:
        if table in self._maintenances:
            self._maintenances[table].ledger.changed(key)
        else:
            self._feeds[table].changed(key if self._follows(table) else None)
        self._wake()

    def _follows(self, table: TableHandle) -> bool:
        """Return whether this node reads an outbox. One that runs no jobs has no need to."""
        maintenance = self._outboxes[table].maintenance
        return maintenance.may_claim or bool(self._queue.running or maintenance.ledger.retries)

    def _on_attempt_change(self, ref: JobRef, before: AttemptRecord | None) -> None:
        maintenance, running = self._outboxes[ref.table].maintenance, self._running.get(ref)
        record = maintenance.ledger.attempts.get(ref)
        maintenance.monitor.on_activity()
        if running is not None and before == running.record != record:
            running.interrupt()  # another node has taken it over, unless it has just ended
        if record is not None:
            self._feeds[ref.table].withdraw(ref.key)
        elif ref not in self._queue.running:
            self._on_row_change(*ref)
        if before is not None and before.key is not None:
            self._queue.unblock(before.key)

    def _on_runner_change(self, maintenance: LedgerMaintenance, runner: str) -> None:
        if maintenance.monitor.on_runner(runner):
            self._search_again()

    def _on_claimed_job(self, ref: JobRef, job: Job | None) -> None:
        must_stop = job is None or (job.is_cancelled and job.cancelled != WITHDRAWN)
        if ref in self._queue.running and must_stop:
            self._cancelled.add(ref)
            if ref in self._running:
                self._running[ref].cancel()

    def _search_again(self) -> None:
        for table, feed in self._feeds.items():
            self._outboxes[table].forget_pauses()
            feed.changed(None)
        self._queue.recheck_all()
        self._wake()

    @property
    def _takes_jobs(self) -> bool:
        """A node that cannot serve leaves the jobs to the others, if there can be any."""
        app = self._app
        return app.runs_jobs and (app.is_capable or not (app.engine.fences or self._job_owner))

    def _wake(self) -> None:
        if self._changed is not None:
            self._changed.set()

    async def _update(self) -> None:
        """Read what has changed. All jobs are judged again if the cluster or the clock has."""
        now, ownership = self._now(), self._job_owner
        state = STOPPED if self._stopping else ACCEPTING if self._takes_jobs else PAUSED
        view = state, None if ownership is None else ownership.view()
        if now < self._last_update - limits.CLOCK_BACK_MS or view != self._view:
            self._search_again()
        self._last_update, self._view = now, view
        if ownership is not None:
            self._polls_cluster = state != ACCEPTING or not ownership.is_sole()
        if self._deferred is not None:
            for ref in self._deferred.take(monotonic()):  # the job is read after its attempt
                self._ledger_of(ref).changed(AttemptLedger.key_of(ATTEMPT, ref))
        for table, maintenance in self._maintenances.items():
            maintenance.lease.state = state
            await self._read(table, maintenance.ledger.update)
        for table, feed in self._feeds.items():
            if self._follows(table):
                await self._read(table, feed.update)

    async def _read(self, table: TableHandle, update: Callable[[], Awaitable[None]]) -> None:
        loop = f"reading the job queue {table.name}"
        try:
            await update()
            self._failing.pop(table, None)
            self._app.loops.succeeded(loop)
        except SomaError as error:
            self._app.loops.failed(loop, error)
            if self._failing.get(table) != str(error):
                self._log(f"[later] {table.name} cannot be read: {error}")
            self._failing[table] = str(error)

    def _has_more_to_read(self) -> bool:
        tables = [
            table
            for table, maintenance in self._maintenances.items()
            if maintenance.ledger.has_work
        ]
        tables += [t for t, feed in self._feeds.items() if feed.has_work and self._follows(t)]
        return any(table not in self._failing for table in tables)

    # --- The loop ---------------------------------------------------------------------------------

    async def run(self) -> None:
        """Run each job when it is due, many at a time.

        After `stop`, return when the running jobs have finished or the grace period is over. Those
        that are interrupted run again on another node or at the next start.
        """
        self.watch()
        self._deferred = DeferredJobs()
        self._stop_requested = trio.Event()
        async with trio.open_nursery() as nursery:
            updated = trio.lowlevel.ParkingLot()
            nursery.start_soon(self._dispatch, nursery, updated)
            nursery.start_soon(self._keep_ledgers, nursery, updated)
            nursery.start_soon(self._waits.run)
            if not self._stopping:
                await self._stop_requested.wait()
            with trio.move_on_after(self._grace):
                await self._wait_until_idle()
            for running in self._running.values():
                running.interrupt()
            with trio.move_on_after(limits.RELEASE_SECONDS):
                await self._wait_until_idle()
                await self._sign_off()
            nursery.cancel_scope.cancel()

    def stop(self) -> None:
        """Start no further jobs."""
        self._stopping = True
        self._wake()
        if self._stop_requested is not None:
            self._stop_requested.set()

    async def _wait_until_idle(self) -> None:
        while self._queue.running:
            self._ended = trio.Event()
            await self._ended.wait()

    async def _sign_off(self) -> None:
        """Tell the other nodes that they need not leave jobs to this one."""
        for maintenance in self._maintenances.values():
            maintenance.lease.state = STOPPED
            if maintenance.lease.is_misstated:
                await self._do(None, maintenance.lease.renew)

    async def _dispatch(self, nursery: trio.Nursery, updated: trio.lowlevel.ParkingLot) -> None:
        while True:
            self._changed = trio.Event()
            await self._update()
            while not self._queue.make_ready(self._now(), limits.HINTS_PER_TURN):
                await yield_to_requests()
            self._start_due(nursery)
            updated.unpark_all()  # now, since the store may fail right after a claim
            with trio.move_on_after(self._seconds_left()):
                await self._changed.wait()

    async def next_due(self) -> int | None:
        """Return when the next job is due, in Unix ms.

        With a virtual clock, call `watch` and then this and `run_due_jobs` instead of `run`.
        """
        await self._waits.sweep_if_due()
        await self._update()
        while self._has_more_to_read() or any(self._due_duties()):
            async with trio.open_nursery() as nursery:
                self._start_duties(nursery)
            await self._update()
        return self._queue.next_due()

    async def run_due_jobs(self) -> None:
        """Run jobs until none is due."""
        while (due := await self.next_due()) is not None and due <= self._now():
            async with trio.open_nursery() as nursery:
                self._start_due(nursery)

    def _now(self) -> int:
        return self._app.engine.clock()

    def _seconds_left(self) -> float:
        if self._has_more_to_read():
            return 0
        longest = limits.JOB_DUTY_SECONDS if self._polls_cluster else limits.CLOCK_SECONDS
        if self._failing:
            longest = min(longest, limits.CALL_RETRY_SECONDS)
        if self._deferred is not None:
            longest = min(longest, max(self._deferred.next_due - monotonic(), 0))
        due = self._queue.next_wakeup()
        if due is None:
            return longest
        return min(max(due - self._now(), 0), longest * 1000) / 1000  # `due` may exceed a float

    # --- Leases and recovery ----------------------------------------------------------------------

    async def _keep_ledgers(self, nursery: trio.Nursery, updated: trio.lowlevel.ParkingLot) -> None:
        """Start duties regularly. This never waits for the store, which may be out of reach."""
        while True:
            self._start_duties(nursery)
            await trio.sleep(limits.JOB_DUTY_SECONDS)
            while not self._may_have_duties():
                await updated.park()

    def _may_have_duties(self) -> bool:
        """Return whether a duty is due, or may become due before the next change is read."""
        awaits_deadline = any(keeper.awaits_deadline for keeper in self._maintenances.values())
        return awaits_deadline or bool(self._queue.running) or any(self._due_duties())

    def _start_duties(self, nursery: trio.Nursery) -> None:
        for running in self._running.values():
            outbox, job = running.outbox, running.job
            if job.is_limited and not (outbox.maintenance.lease.is_valid and outbox.is_owned(job)):
                running.interrupt()  # another node may be given its slot
        for name, step in list(self._due_duties()):
            if name not in self._duties:
                self._duties.add(name)
                nursery.start_soon(self._do, name, step)

    def _due_duties(self) -> Iterator[Duty]:
        for table, maintenance in self._maintenances.items():
            if table not in self._failing:
                yield from maintenance.duties(self._queue.running, self._recover)
        node, actions = self._app.node, self._app.operator_actions
        is_idle = not (self._takes_jobs or self._queue.running)
        for outbox in self._outboxes.values():
            if outbox.rows.is_convergent and outbox.is_node_paused(node) != is_idle:
                yield outbox, partial(actions.pause, outbox.owner, NODE, node, node, not is_idle)

    async def _do(self, name: object, step: Callable[[], Awaitable[object]]) -> None:
        try:
            await step()
        except SomaError as error:
            self._log(f"[later] {error}")
            await _backoff()
        finally:
            self._duties.discard(name)

    async def _recover(self, ref: JobRef, record: AttemptRecord) -> None:
        self._recoveries = self._recoveries or trio.Semaphore(limits.JOBS_PER_TURN)
        async with self._recoveries:
            await recover_job(self._app, self._outboxes[ref.table], self._rng, ref, record)

    # --- Claims and attempts ----------------------------------------------------------------------

    def _start_due(self, nursery: trio.Nursery) -> None:
        most = limits.CALLS_AT_ONCE if self._takes_jobs and not self._stopping else 0
        batches: dict[TableHandle, list[ClaimRequest]] = {}
        for ref in self._queue.take(self._now(), most):
            schedule, ledger = self._queue.running[ref].schedule, self._ledger_of(ref)
            slot = ledger.reserve(ref, schedule.concurrency_key, schedule.at_once)
            if slot is None:
                self._queue.put_back(ref, self._now() + limits.LEASE_MS)
            else:
                request = ClaimRequest(ref, schedule, slot, next(self._numbers))
                batches.setdefault(ref.table, []).append(request)
        for table, requests in batches.items():
            nursery.start_soon(self._claim, self._outboxes[table], requests, nursery)

    def _ledger_of(self, ref: JobRef) -> AttemptLedger:
        return self._outboxes[ref.table].maintenance.ledger

    async def _claim(
        self, outbox: OutboxSelection, requests: list[ClaimRequest], nursery: trio.Nursery
    ) -> None:
        try:
            verdicts = await claim_jobs(self._app, self._outboxes, requests)
        except SomaError as error:
            self._log(f"[later] jobs of {outbox.owner.soma_path} cannot be claimed: {error}")
            await _backoff()
            verdicts = [None] * len(requests)
        for number, (request, verdict) in enumerate(zip(requests, verdicts, strict=True)):
            if number and not number % limits.JOBS_PER_TURN:
                await yield_to_requests()
            if isinstance(verdict, Claim):
                self._feeds[outbox.table].withdraw(request.ref.key)
                nursery.start_soon(self._run_job, outbox, verdict)
            elif isinstance(verdict, Behind):
                self._wait_behind(request.ref, verdict)
            else:  # another node may have been first
                ledger = outbox.maintenance.ledger
                ledger.changed(ledger.key_of(ATTEMPT, request.ref))
                self._end(request.ref, verdict)

    def _wait_behind(self, ref: JobRef, verdict: Behind) -> None:
        now, (ahead, until) = self._now(), verdict
        self._feeds[ahead.table].admit(ahead.key)
        self._end(ref, now + limits.SLOT_RECHECK_MS)
        # The job ahead may itself wait for a retry, which can take hours.
        if until := until or self._queue.postponed_until(ahead):
            self._queue.postpone(ref, until)

    async def _run_job(self, outbox: OutboxSelection, claim: Claim) -> None:
        ref, on_idle = claim.ref, partial(self._on_idle, claim.ref)
        assert claim.record.runner == outbox.maintenance.lease.id, "a runner runs its own attempts"
        assert ref not in self._running, "a job has one attempt at a time"
        running = RunningJob(self._app, outbox, claim, self._rng, on_idle, self._pacer)
        self._running[ref] = running
        if ref in self._cancelled:
            running.cancel()
        try:
            async with trio.open_nursery() as nursery:
                if claim.job.is_suspect:
                    nursery.start_soon(self._end_isolation, claim)
                await self._do(None, running.run)
                nursery.cancel_scope.cancel()
            await self._do(None, running.release)
        finally:
            del self._running[ref]
            self._end(ref)

    async def _end_isolation(self, claim: Claim) -> None:
        """Let the next suspect start once this one has run for long enough without a crash."""
        await trio.sleep(limits.ISOLATION_SECONDS * 4 ** min(claim.job.crashes - 1, 10))
        self._queue.move(claim.ref, pool_of(claim.job))
        self._wake()

    def _on_idle(self, ref: JobRef, is_idle: bool) -> None:
        self._queue.set_idle(ref, is_idle)
        self._wake()

    def _end(self, ref: JobRef, blocked_until: int | None = None) -> None:
        """Give up a job that has ended or was not claimed."""
        key = self._queue.running[ref].schedule.concurrency_key
        self._ledger_of(ref).unreserve(ref, key)
        self._cancelled.discard(ref)
        if blocked_until is None:
            self._queue.unblock(key)
            self._queue.finished(ref)
        else:
            self._queue.put_back(ref, blocked_until)
        self._on_row_change(*ref)
        if self._ended is not None:
            self._ended.set()


async def _backoff() -> None:
    await trio.sleep(limits.CALL_RETRY_SECONDS)
