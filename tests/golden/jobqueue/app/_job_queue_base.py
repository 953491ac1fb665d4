"""The specifications, plans and helper methods of `job_queue.py`."""

# Helper methods call handlers, so their `self` is the subclass.
# mypy: disable-error-code="misc"

from __future__ import annotations

from typing import TYPE_CHECKING

from ._somart import Cell, RulePart, RuleRead, RuleSpec, ScaleSpec, Value, ops, read_ahead, std

if TYPE_CHECKING:
    from .job_queue import JobQueue
    from .program import App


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
                ),
            ),
            enforced=False,
        ),
    )
    soma_slot_layouts = {
        "jobs": {
            "any_key": True,
            "indexes": (".expires_ms:Int", ".id|state:String"),
            "plans": {
                '[[["filter"],["take"]],[[[".id|state:String","=="]]]]': "[[[[[1,[0],[],[],true]],[],false,false,true],[[[1,[0],[],[],true]],null,false,false,true],[null,[]]]]",
                '[[["filter"]],[[[".expires_ms:Int","<="]]]]': "[[[[[0,[],[0],[],true]],null,false,false,true],[null,[]]]]",
            },
        },
        "workers": {"any_key": True},
    }
    soma_handler_facts = {
        "submit": {
            "responses": ("404", "409"),
            "memory_only": True,
            "affinity": {"jobs": "new.id", "#states": ""},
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
            "read_plan": (
                '[["const",null],["const",true],["arg",0],["row",["JobQueue","jobs"],1,2],["call","==",3,0],["!",null,4],["state",["JobQueue",""],5,2]]',
                {},
            ),
            "straight_line": True,
            "changes": False,
        },
        "stats": {
            "memory_only": True,
            "read_plan": (
                '[["const",true],["size",["JobQueue","jobs"],0],["size",["JobQueue","workers"],0]]',
                {},
            ),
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
    if TYPE_CHECKING:
        app: App

    async def _rule_1(self: JobQueue, _id: str) -> Value:
        _holds = await self.get_status_async(_id) != "completed"
        if not _holds:
            _value: Value
            _subject: Value = await self.jobs.get(_id)
            if _subject is None:
                _value = None
            else:
                the_value = _subject
                _value = ops.entry(the_value, "result")
            _holds = _value is not None
        return _holds

    def soma_straight_job(self: JobQueue, soma_rows: std.Snapshot, id_: Value) -> Value:
        return std.with_(
            self.soma_straight_stored(soma_rows, id_), "status", soma_rows.status(self, id_)
        )

    def soma_straight_stats(self: JobQueue, soma_rows: std.Snapshot) -> Value:
        return {"jobs": self.jobs.local.len(), "workers": self.workers.len()}

    def soma_straight_stored(self: JobQueue, soma_rows: std.Snapshot, id_: Value) -> Value:
        _subject_2: Value = soma_rows[self.jobs].get(id_)
        the_value = _subject_2
        if the_value is None:
            raise ops.rejected(404, f"unknown job {id_}")
        return the_value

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
