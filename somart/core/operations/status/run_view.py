"""The step, variables and failing jobs of a workflow's run, for `/__soma/entity/ID`."""

from collections.abc import Callable, Iterator, Mapping
from typing import Any

from ...base import limits
from ...base.secret_text import MASK, mask_text
from ...executor.concealment import shown_error
from ...executor.workflow_jobs import failing_jobs, is_retryable
from ...model.workflow_spec import ABORTING, UNTIL, WorkflowSpec, in_steps, is_generated
from ...txn.outbox.job_outbox import Job
from ...values.json_codec import to_json
from ...values.masking import mask, secrets_in
lazy from ...executor.app import App
lazy from ...txn.cell import Cell
lazy from ...workflows.run_table import RunRecord

Json = dict[str, Any]

_CLAIM_KINDS = {int: "number", float: "number", bool: "true or false"}


async def describe_run(
    app: App, cell: Cell, workflow: WorkflowSpec, entity: Json, row: Json
) -> Json:
    """Return the description of an entity as a run. `row` is empty if the run has ended."""
    step = next((step for step in workflow.steps if step.name == entity["state"]), None)
    jobs = [*(await failing_jobs(app, workflow, entity["id"])).values()] if step else []
    compensates = bool(step and (step.in_undo or step.name in workflow.cleanups))
    is_aborting = compensates or bool(row.get(ABORTING))
    # A cancelled run that is parked at such a call compensates only on an operator's word.
    awaits_abort = not compensates and any(job.is_dead and job.is_in_flight for job in jobs)
    is_parked = any(is_retryable(app, job) for job in jobs)
    is_encrypted = getattr(cell, cell.soma_slots[workflow.runs].attribute).rules.encrypted
    is_hidden = is_encrypted or bool(workflow.secret)
    secrets = secrets_in(row.items())  # a step may have got one under another name

    def public(error: str) -> str:
        return mask_text(shown_error(app.outboxes[cell], error), secrets)

    names = [name for name in step.variables if not name.startswith("_")] if step else []
    actions = []
    if is_parked:
        actions.append("retry")
    elif any(job.due > app.engine.clock() for job in jobs):
        actions.append("hurry")
    if awaits_abort or (step and not is_aborting):
        actions.append("abort")
    run = {
        "parked": is_parked,
        "aborting": is_aborting,
        "actions": actions,
        "ends": [*workflow.ends] if is_parked or (step and is_aborting) else [],
        "failures": [_failure(job, public(job.error)) for job in jobs[: limits.LATE_SHOWN]],
        "variables": {name: _shown(name, row.get(name), is_hidden) for name in names},
    }
    history = [_timeline_entry(workflow, entry) for entry in entity["history"]]
    flow = app.workflows.by_name.get((cell, workflow.name)) if app.workflows else None
    if flow and (record := await app.run(cell, False, flow.table.record, [entity["id"]])):
        is_concealed = flow.table.handle.rules.encrypted  # its reasons have no message
        _add_failures(workflow, record, history, str if is_concealed else public)
        if flow.has_users and record.caller:
            run["user"] = record.caller["user"] or ""
            run["claims"] = list(_claim_fields(record.user_claims))
    return {**entity, "history": history, "may_go": [], "run": run}


def _claim_fields(claims: Mapping[str, Any], within: tuple[str, ...] = ()) -> Iterator[Json]:
    """Yield the path and the kind of each claim, for the form of a hand-over."""
    for name, value in claims.items():
        if type(value) is dict:
            yield from _claim_fields(value, (*within, name))
            continue
        kind = _CLAIM_KINDS.get(type(value), "string")
        if type(value) is list:
            has_numbers = any(type(item) in (int, float) for item in value)
            kind = "list of numbers" if has_numbers else "list of strings"
        yield {"path": [*within, name], "kind": kind}


def _add_failures(
    workflow: WorkflowSpec, record: RunRecord, history: list[Json], public: Callable[[str], str]
) -> None:
    """Put each reason on its entry. Rounds count from the end, since a history drops old ones."""
    names = {step.stored: step.name for step in workflow.steps}
    for step, number, reason in record.failures:
        rounds = [entry for entry in reversed(history) if entry["state"] == names.get(step, step)]
        for entry in rounds[record.rounds.get(step, 0) - number :][:1]:
            entry.setdefault("failures", []).append(in_steps(public(reason)))


def _timeline_entry(workflow: WorkflowSpec, entry: Json) -> Json:
    step = next((step for step in workflow.steps if step.name == entry["state"]), None)
    cause = {"handler": "", "by": ""} if is_generated(entry["handler"]) else {}
    for previous in workflow.steps:
        if entry["handler"] == previous.handlers.get("failed"):
            cause["reason"] = f"'{previous.name}' failed"
        elif entry["handler"] == previous.handlers.get("timeout") and previous.kind == UNTIL:
            cause["reason"] = f"'{previous.name}' timed out"
    return {**entry, **cause, **({"line": step.line, "undo": step.in_undo} if step else {})}


def _failure(job: Job, error: str) -> Json:
    retry_at = None if job.is_dead else job.due
    return {"error": in_steps(error), "attempts": job.tried, "retry_at": retry_at}


def _shown(name: str, value: Any, is_hidden: bool) -> str:
    shown = MASK if is_hidden else mask(value, name)
    return MASK if shown == MASK else to_json(shown)[: limits.DATA_SHOWN]
