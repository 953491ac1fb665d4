"""Runs the jobs of an ordinary node one at a time, in an order that a replay chooses."""

from enum import Enum, auto
from random import Random
from typing import NamedTuple

from somart.core.executor.app import App
from somart.core.jobs.dispatcher import JobDispatcher
from somart.core.jobs.job_claims import Behind, Claim, ClaimRequest, claim_jobs
from somart.core.jobs.outbox_feed import JobRef
from somart.core.jobs.running_job import RunningJob
from somart.core.txn.outbox.job_outbox import Job, decode_job


class ClaimResult(Enum):
    """A job may run now, or it is denied by a concurrency limit or because it has changed."""

    CLAIMED = auto()
    DENIED = auto()


class Delayed(NamedTuple):
    """A limit, such as a rate limit, blocks a job until the time `until`."""

    until: int


class _OneStage(RunningJob):
    """An attempt that stores the callback for later, as after a commit that has failed."""

    async def _run_stage_handler(self, job: Job) -> None:
        is_callback = job.stage != self.job.stage
        await (self._store(job) if is_callback else super()._run_stage_handler(job))


class SteppedJobs(JobDispatcher):
    """A dispatcher that starts nothing by itself. Its claims respect order and limits."""

    def __init__(self, app: App) -> None:
        super().__init__(app, lambda _line: None, rng=Random(0))
        self._claims: dict[JobRef, Claim] = {}
        self.watch()

    def pending(self) -> list[tuple[JobRef, Job]]:
        """Return the jobs that are not in the dead-letter queue, oldest first."""
        hints = self._app.engine.hints()
        rows = (
            (JobRef(table, key), row) for table in self._outboxes for key, row in hints.scan(table)
        )
        jobs = [(ref, decode_job(row.value)) for ref, row in rows]
        jobs = [(ref, job) for ref, job in jobs if not job.stopped]
        return sorted(jobs, key=lambda pair: pair[1].made)

    async def claim(self, ref: JobRef) -> ClaimResult | Delayed | Behind:
        """Claim a job if it may start, or return the time or the job that it has to wait for.

        If several may run at once, those ahead of it are claimed first. They keep their claims
        until `attempt` runs them.
        """
        if ref in self._claims:
            return ClaimResult.CLAIMED
        await self._update()
        outbox = self._outboxes[ref.table]
        job = dict(self.pending())[ref]
        schedule = outbox.schedule_of(ref, job)
        ledger = outbox.maintenance.ledger
        if (slot := ledger.reserve(ref, schedule.concurrency_key, schedule.at_once)) is None:
            return ClaimResult.DENIED
        request = ClaimRequest(ref, schedule, slot, next(self._numbers))
        [verdict] = await claim_jobs(self._app, self._outboxes, [request])
        ledger.unreserve(ref, schedule.concurrency_key)
        if isinstance(verdict, Claim):
            self._claims[ref] = verdict
            return ClaimResult.CLAIMED
        if isinstance(verdict, Behind):
            if schedule.at_once == 1 or verdict.ahead in self._claims:
                return verdict
            if await self.claim(verdict.ahead) is not ClaimResult.CLAIMED:
                return ClaimResult.DENIED
            return await self.claim(ref)
        return Delayed(verdict) if verdict else ClaimResult.DENIED

    async def attempt(self, ref: JobRef) -> None:
        """Run the present stage of a claimed job, and store its outcome."""
        outbox = self._outboxes[ref.table]
        claim = self._claims.pop(ref)
        running = _OneStage(self._app, outbox, claim, self._rng, lambda _: None, self._pacer)
        await running.run()
        await running.release()
