"""The specifications, queries and helper methods of `job_queue.py`."""

# Helper methods call handlers, so their `self` is the subclass.
# mypy: disable-error-code="misc"

from ._somart import (
    Cell,
    Lambda,
    RulePart,
    RuleRead,
    RuleSpec,
    ScaleSpec,
    Value,
    ops,
    read_ahead,
    std,
)
lazy from .job_queue import JobQueue
lazy from .program import App

_PLANS: std.PlanFile = std.PlanFile(globals(), "_job_queue_plans.json")


class _JobQueueBase(Cell):
    """The specifications and helper methods of cell JobQueue."""

    soma_name = "JobQueue"
    soma_loops = ("claim", "sweep", "_every_1")
    soma_scale = ScaleSpec(replicas=10, consistency="strong", tolerance=2, memory="1Gi")
    soma_migrations = ()
    soma_rules = (
        RuleSpec(
            "rule",
            "completed jobs have results",
            "2349edb894bf",
            (
                RulePart(
                    "_rule_1",
                    reads=(
                        RuleRead("JobQueue.#machine.job_lifecycle"),
                        RuleRead("JobQueue.jobs", uses=("result",)),
                    ),
                    measure="_rule_2",
                ),
            ),
            enforced=False,
        ),
    )
    soma_handler_facts = {
        "submit": {
            "responses": ("404", "409"),
            "memory_only": True,
            "affinity": {"jobs": "new.id", "#states": "new.id.id"},
        },
        "claim": {
            "returns": "JobView",
            "inferred": True,
            "responses": ("204", "404", "409"),
            "bodies": {"204": (("response", "String"),)},
            "memory_only": True,
        },
        "complete": {
            "responses": ("404", "409"),
            "memory_only": True,
            "affinity": {"#states": "id", "jobs": "id"},
        },
        "report_failure": {"responses": ("404", "409"), "memory_only": True},
        "cancel": {
            "responses": ("404", "409"),
            "memory_only": True,
            "affinity": {"#states": "id", "jobs": "id"},
        },
        "job": {
            "responses": ("404",),
            "memory_only": True,
            "affinity": {"jobs": "id", "#states": "id"},
            "read_plan": (_PLANS.read_plan("JobQueue.job"), {}),
            "straight_line": True,
            "changes": False,
        },
        "stats": {
            "memory_only": True,
            "read_plan": (_PLANS.read_plan("JobQueue.stats"), {}),
            "straight_line": True,
            "proved_result": True,
            "changes": False,
        },
        "stored": {
            "responses": ("404",),
            "memory_only": True,
            "inner": True,
            "affinity": {"jobs": "id"},
            "changes": False,
        },
        "save": {
            "responses": ("404",),
            "memory_only": True,
            "inner": True,
            "affinity": {"jobs": "row.id", "#states": "row.id"},
        },
        "sweep": {
            "responses": ("409",),
            "memory_only": True,
            "inner": True,
            "affinity": {"jobs": "", "#states": ""},
        },
    }
    app: App

    def soma_query_claim_next(self: JobQueue) -> Value:
        """jobs.values |> find(j => get_status(j.id) == "queued") — app.cell"""

        def _soma_query() -> Value:
            _jobs: Value = std.slot_query(self.jobs, "values")

            async def _step(j: Value) -> Value:
                return await self.get_status_async(j["id"]) == "queued"

            return _jobs.find(
                Lambda("j", _step, batched=True),
                condition=std.Comparison(".id|state:String", "==", "queued"),
            )

        return std.DirectQuery(
            self.jobs.local,
            "values",
            _PLANS.shape("take by id|state"),
            lambda: ("queued",),
            _soma_query,
            most=1,
            is_single=True,
        )

    def soma_query_sweep_jobs(self: JobQueue) -> Value:
        """jobs.values |> filter(j => j.expires_ms <= now_ms()) — app.cell"""
        return std.slot_query(self.jobs, "values").filter(
            Lambda("j", lambda j: j["expires_ms"] <= std.now_ms()),
            condition=std.Comparison(".expires_ms:Int", "<=", std.unrecorded(lambda: std.now_ms())),
        )

    async def _rule_1(self: JobQueue, _id: str) -> Value:
        _holds = await self.get_status_async(_id) != "completed"
        if not _holds:
            _result: Value
            _job: Value = await self.jobs.get(_id)
            if _job is None:
                _result = None
            else:
                _result = ops.entry(_job, "result")
            _holds = _result is not None
        return _holds

    async def _rule_2(self: JobQueue, _id: str, _soma_probe: Value) -> Value:
        _get_status = await self.get_status_async(_id)
        _holds_2 = bool(
            _soma_probe.may_fail(0, _get_status, "!=", "completed", _get_status != "completed")
        )
        if not _holds_2:
            _result_2: Value
            _job_2: Value = await self.jobs.get(_id)
            if _job_2 is None:
                _result_2 = None
            else:
                _result_2 = ops.entry(_job_2, "result")
            _holds_2 = bool(
                _soma_probe.requires_instead(1, _result_2, "!=", None, _result_2 is not None)
            )
        return _holds_2

    def soma_straight_job(self: JobQueue, soma_rows: std.Snapshot, id_: Value) -> Value:
        return std.with_entries(
            self.soma_straight_stored(soma_rows, id_), "status", soma_rows.status(self, id_)
        )

    def soma_straight_stats(self: JobQueue, soma_rows: std.Snapshot) -> Value:
        return {"jobs": self.jobs.local.len(), "workers": self.workers.len()}

    def soma_straight_stored(self: JobQueue, soma_rows: std.Snapshot, id_: Value) -> Value:
        _job: Value = soma_rows[self.jobs].get(id_)
        if _job is None:
            raise ops.rejected(404, f"unknown job {id_}")
        return _job

    def soma_keys_complete(
        self: JobQueue, soma_keys: read_ahead.KeyCollector, id_: Value = None, result: Value = None
    ) -> None:
        soma_keys.state(self, id_, changes=True)
        soma_keys.call(self.soma_keys_stored, id_)

    def soma_keys_report_failure(
        self: JobQueue, soma_keys: read_ahead.KeyCollector, id_: Value = None, reason: Value = None
    ) -> None:
        soma_keys.state(self, id_, changes=True)
        soma_keys.call(self.soma_keys_stored, id_)

    def soma_keys_cancel(
        self: JobQueue, soma_keys: read_ahead.KeyCollector, id_: Value = None
    ) -> None:
        soma_keys.state(self, id_, changes=True)
        soma_keys.call(self.soma_keys_stored, id_)

    def soma_keys_job(
        self: JobQueue, soma_keys: read_ahead.KeyCollector, id_: Value = None
    ) -> None:
        soma_keys.call(self.soma_keys_stored, id_)
        soma_keys.state(self, id_)

    def soma_keys_stored(
        self: JobQueue, soma_keys: read_ahead.KeyCollector, id_: Value = None
    ) -> None:
        soma_keys.row(self.jobs, id_)

    def soma_keys_save(
        self: JobQueue, soma_keys: read_ahead.KeyCollector, row: Value = None
    ) -> None:
        soma_keys.call(self.soma_keys_job, row["id"])

    def soma_keys_1_sweep(self: JobQueue, soma_keys: read_ahead.KeyCollector, j: Value) -> None:
        soma_keys.state(self, j["id"])
        soma_keys.state(self, j["id"], changes=True)
