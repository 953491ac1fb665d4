"""Runs the jobs of an ordinary node one at a time, in an order that a replay chooses."""

from __future__ import annotations

from random import Random

from somart.core.executor.app import App
from somart.core.jobs.dispatcher import JobDispatcher
from somart.core.jobs.job_claims import Behind, Claim, ClaimRequest, claim_jobs
from somart.core.jobs.outbox_feed import JobRef
from somart.core.jobs.running_job import RunningJob
from somart.core.txn.job_outbox import Job, decode_job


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
        rows = ((JobRef(x, key), row) for x in self._outboxes for key, row in hints.scan(x))
        jobs = [(ref, decode_job(row.value)) for ref, row in rows]
        return sorted((x for x in jobs if not x[1].stopped), key=lambda x: x[1].made)

    async def claim(self, ref: JobRef) -> bool | int | JobRef:
        """Start a job if it may start, or return the time or the job that it has to wait for.

        If several may run at once, those ahead of it start first, and end when they are asked to.
        """
        if ref in self._claims:
            return True
        await self._update()
        outbox, job = self._outboxes[ref.table], dict(self.pending())[ref]
        schedule, ledger = outbox.schedule_of(ref, job), outbox.maintenance.ledger
        if (slot := ledger.reserve(ref, schedule.concurrency_key, schedule.at_once)) is None:
            return False
        request = ClaimRequest(ref, schedule, slot, next(self._numbers))
        [verdict] = await claim_jobs(self._app, self._outboxes, [request])
        ledger.unreserve(ref, schedule.concurrency_key)
        if isinstance(verdict, Claim):
            self._claims[ref] = verdict
            return True
        if isinstance(verdict, Behind):
            if schedule.at_once == 1 or verdict.ahead in self._claims:
                return verdict.ahead
            return await self.claim(verdict.ahead) is True and await self.claim(ref)
        return verdict or False

    async def attempt(self, ref: JobRef) -> None:
        """Run the present stage of a claimed job, and store its outcome."""
        outbox, claim = self._outboxes[ref.table], self._claims.pop(ref)
        running = _OneStage(self._app, outbox, claim, self._rng, lambda _: None, self._pacer)
        await running.run()
        await running.release()
