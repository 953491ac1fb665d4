"""Relates jobs and state machines to the workflows that they are part of."""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from ..errors import SomaError, error_status
from ..model.retry_policy import FAILED
from ..model.workflow_spec import StepSpec, WorkflowSpec, is_generated
from ..storage.hints import hinted
from ..storage.interface import TRANSIENT
from ..txn.outbox.job_outbox import CALL, Job, decode_job, failed_jobs
from ..txn.transaction import CURRENT, repeatable
from ..values import Value, text
from .job_binding import find_handler, is_outside
lazy from ..storage.rows import Key
lazy from ..txn.cell import Cell
lazy from .app import App


class RunJob(NamedTuple):
    """The run that a job belongs to. `step` is None for a job of the whole workflow."""

    cell: Cell
    workflow: WorkflowSpec
    run: str
    step: StepSpec | None


def workflow_named(cell: Cell, machine: str) -> WorkflowSpec | None:
    """Return the workflow whose states a machine holds, if any."""
    return next((spec for spec in cell.soma_workflows if spec.name == machine), None)


def run_of(app: App, job: Job) -> RunJob | None:
    """Return the run of a job, or None if no workflow of this version has its handler."""
    handler = find_handler(app, job, job.handler)
    if handler is None or not is_generated(name := handler[0].name):
        return None
    cell: Cell = handler[1].__self__  # type: ignore[attr-defined]
    for workflow in cell.soma_workflows:
        step = next((step for step in workflow.steps if name in step.handlers.values()), None)
        if step or name in workflow.handlers.values():
            return RunJob(cell, workflow, text(job.args[0]), step)
    return None


def typed_id(cell: Cell, workflow: WorkflowSpec, run: str) -> Value:
    """Return the id of a run, given as a string, with the type that its workflow declares."""
    is_number = cell.soma_handlers[workflow.handlers["abort"]].given.types[0] == "Int"
    return int(run) if is_number and re.fullmatch(r"-?[0-9]{1,30}", run) else run


def admission_of(app: App, job: Job) -> Callable[[], Job] | None:
    """Return `Workflow.admit_job` for a job that continues a run under policies, or else None."""
    owner = run_of(app, job) if app.policies and is_generated(job.handler) else None
    flow = owner and app.workflows and app.workflows.by_name.get((owner.cell, owner.workflow.name))
    if not (owner and flow and flow.has_users):
        return None
    is_wake = _is_wake(app, job, flow.spec)
    return partial(flow.admit_job, job, is_wake) if owner.step or is_wake else None


def _is_wake(app: App, job: Job, workflow: WorkflowSpec) -> bool:
    handler = find_handler(app, job, job.handler)
    return handler is not None and handler[0].name == workflow.handlers["wake"]


def expiry_check(app: App, job: Job) -> Callable[[], bool] | None:
    """Return `Workflow.cancel_without_row` for a job of a run whose row can expire, or None."""
    owner = run_of(app, job) if is_generated(job.handler) else None
    flow = owner and app.workflows and app.workflows.by_name.get((owner.cell, owner.workflow.name))
    if not (owner and flow and flow.fleeting_rows):
        return None
    if not (owner.step or _is_wake(app, job, flow.spec)):
        return None
    run = typed_id(owner.cell, owner.workflow, owner.run)
    return partial(repeatable, flow.cancel_without_row, run)


def resume_run(app: App, job: Job) -> None:
    """Give the transaction of a run's job the present user of that run. Raises AccessLost.

    A run whose row has expired is cancelled first, so that the job makes it compensate.
    """
    if cancel := expiry_check(app, job):
        cancel()
    admit, cause = admission_of(app, job), CURRENT.get().cause
    if admit is not None and cause is not None and (admitted := admit()) is not job:
        cause.caller = cause.origin = admitted.identity(app.spec.callers)
        cause.audience = admitted.owner


def note_failed_attempts(app: App, job: Job) -> None:
    """Keep the failures of a step's job in its run's timeline, as the job is about to succeed."""
    owner = run_of(app, job) if is_generated(job.handler) else None
    flow = owner and app.workflows and app.workflows.by_name.get((owner.cell, owner.workflow.name))
    if owner and flow and owner.step and flow.step_of(job.args[0]) == owner.step:
        flow.retried(job.args[0], job.tried, job.error)


def failure_of(app: App, job: Job, error: SomaError) -> dict[str, Value]:
    """Return the failure for an error of a job's handler or its commit.

    A step without `tries` fails at once if its transaction is rejected.
    """
    why: dict[str, Value] = {"error": str(error)}
    owner = run_of(app, job) if job.stage == CALL and FAILED in job.callbacks else None
    if owner and owner.step and not is_outside(app, job) and error.kind not in TRANSIENT:
        why["status"] = status = error_status(error)
        flow = owner.workflow
        if status < 500 and owner.step.name not in flow.retried:
            why["retry"] = False
    return why


def pause_switch(app: App, job: Job) -> str:
    """Return the queue that pauses a job: for a step, that of the handler that it calls."""
    owner = run_of(app, job) if is_generated(job.handler) else None
    if owner is None:
        return job.queue
    return (owner.step and owner.step.callee) or f"{owner.cell.soma_path}.{owner.workflow.name}"


async def failing_jobs(app: App, workflow: WorkflowSpec, run: str) -> dict[tuple[Cell, Key], Job]:
    """Return a run's dead-lettered jobs and then those in backoff, by their outbox and key."""
    jobs = {}
    for stopped in (True, False):
        for cell, table in app.outboxes.items():
            failed = await hinted(app.engine, partial(failed_jobs, table=table, stopped=stopped))
            for key, entry in failed.rows:
                owner = run_of(app, job := decode_job(entry.value))
                if owner and owner.workflow is workflow and owner.run == run:
                    jobs[cell, key] = job
    return jobs


def is_retryable(app: App, job: Job) -> bool:
    """Return whether an operator can retry a job now. An external call may be running."""
    return job.is_dead or (job.tried > 0 and not is_outside(app, job))
