"""Cell JobQueue of app.cell."""

from ._job_queue_base import _PLANS, _JobQueueBase
from ._somart import (
    MachineDecl,
    Prop,
    SlotDecl,
    TransitionSpec,
    Value,
    every,
    handler,
    ops,
    preempt,
    read_ahead,
    std,
)
from .types import Job, JobView, NewJob, Stats


class JobQueue(_JobQueueBase):
    """cell JobQueue — app.cell"""

    @handler("submit", "new: NewJob", http_route="POST /submit", returns="JobView")
    async def submit(self, new: NewJob) -> JobView:
        """on submit(new: NewJob) — app.cell"""
        id_: str = (
            _id if (_id := ops.entry(new, "id")) is not None else f"J{await self.next_id_async()}"
        )
        if await self.jobs.has(id_):
            raise ops.rejected(409, f"job {id_} already exists")
        return await self.save(
            self.app.codecs.typed(
                {
                    "id": id_,
                    "task": new["task"],
                    "attempts": 0,
                    "expires_ms": std.now_ms() + new["ttl_ms"],
                },
                "Job",
                "parameter 'row' of 'save'",
            )
        )

    @handler("claim", "worker: String", http_route="POST /claim/{worker}")
    async def claim(self, worker: str) -> Value:
        """on claim(worker: String) — app.cell"""
        self.workers.set(worker, self.app.codecs.checked(std.now_ms(), "workers", "Int"))
        next_: Value = await self.soma_query_claim_next().run_async()
        if next_ is None:
            return std.response(204, "")
        await self.transition_async(next_["id"], "claimed")
        await self.transition_async(next_["id"], "running")
        return await self.save(
            ops.typed(std.with_entries(next_, "worker", worker, "attempts", next_["attempts"] + 1))
        )

    @handler(
        "complete",
        "id: String",
        "result: String",
        http_route="POST /complete/{id}/{result}",
        returns="JobView",
    )
    async def complete(self, id_: str, result: str) -> JobView:
        """on complete(id: String, result: String) — app.cell"""
        read_ahead.expect(self.soma_keys_complete, id_, result)
        await self.transition_async(id_, "completed")
        return await self.save(
            ops.typed(std.with_entries(await self.stored(id_), "result", result))
        )

    @handler(
        "report_failure",
        "id: String",
        "reason: String",
        http_route="POST /fail/{id}/{reason}",
        returns="JobView",
    )
    async def report_failure(self, id_: str, reason: str) -> JobView:
        """on report_failure(id: String, reason: String) — app.cell"""
        read_ahead.expect(self.soma_keys_report_failure, id_, reason)
        await self.transition_async(id_, "failed")
        if (await self.stored(id_))["attempts"] < self.app.settings.read("JOB_ATTEMPTS"):
            await self.transition_async(id_, "queued")
        return await self.save(
            ops.typed(std.with_entries(await self.stored(id_), "reason", reason))
        )

    @handler("cancel", "id: String", http_route="POST /cancel/{id}", returns="JobView")
    async def cancel(self, id_: str) -> JobView:
        """on cancel(id: String) — app.cell"""
        read_ahead.expect(self.soma_keys_cancel, id_)
        await self.transition_async(id_, "cancelled")
        return await self.save(
            ops.typed(std.with_entries(await self.stored(id_), "reason", "cancelled by the client"))
        )

    @handler("job", "id: String", http_route="GET /job/{id}", returns="JobView")
    async def job(self, id_: str) -> JobView:
        """on job(id: String) — app.cell"""
        read_ahead.expect(self.soma_keys_job, id_)
        return ops.typed(
            std.with_entries(await self.stored(id_), "status", await self.get_status_async(id_))
        )

    @handler("stats", http_route="GET /stats", returns="Stats")
    async def stats(self) -> Stats:
        """on stats() — app.cell"""
        return ops.typed({"jobs": await self.jobs.len(), "workers": self.workers.len()})

    @handler("stored", "id: String", returns="Job")
    async def stored(self, id_: str) -> Job:
        """on stored(id: String) — app.cell"""
        _job: Value = await self.jobs.get(id_)
        if _job is None:
            raise ops.rejected(404, f"unknown job {id_}")
        return ops.typed(_job)

    @handler("save", "row: Job", returns="JobView")
    async def save(self, row: Job) -> JobView:
        """on save(row: Job) — app.cell"""
        await self.jobs.set(row["id"], self.app.codecs.checked(row, "jobs", "Job"))
        return await self.job(row["id"])

    @handler("sweep")
    async def sweep(self) -> Value:
        """on sweep() — app.cell"""
        _last: Value = None
        for j in read_ahead.items(
            await self.soma_query_sweep_jobs().run_async(), self.soma_keys_1_sweep
        ):
            if preempt.due:
                preempt.poll()
            status: str = await self.get_status_async(j["id"])
            if status != "completed" and status != "cancelled" and status != "expired":
                _last = await self.transition_async(j["id"], "expired")
            else:
                _last = None
        return _last

    @every(5_000)
    async def _every_1(self) -> Value:
        """every — app.cell"""
        return await self.sweep()

    jobs = SlotDecl(
        "jobs",
        "Map<String, Job>",
        (Prop("persistent"),),
        shared=True,
        **_PLANS.layout("JobQueue.jobs"),
    )
    workers = SlotDecl("workers", "Map<String, Int>", (Prop("ephemeral"), Prop("local")))
    job_lifecycle = MachineDecl(
        "job_lifecycle",
        "queued",
        (
            TransitionSpec("queued", "claimed"),
            TransitionSpec("claimed", "running"),
            TransitionSpec("running", "completed"),
            TransitionSpec("running", "failed"),
            TransitionSpec("failed", "queued"),
            TransitionSpec("queued", "cancelled"),
            TransitionSpec("claimed", "cancelled"),
            TransitionSpec("*", "expired"),
        ),
        shared=True,
    )
