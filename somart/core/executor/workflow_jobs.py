"""Relates jobs and state machines to the workflows that they are part of."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from ..errors import SomaError, error_status
from ..model.retry_policy import FAILED
from ..model.workflow_spec import StepSpec, WorkflowSpec, is_generated
from ..storage.hints import hinted
from ..storage.interface import TRANSIENT
from ..txn.job_outbox import CALL, Job, decode_job, failed_jobs
from ..values import Value, text
from .job_binding import find_handler, is_outside

if TYPE_CHECKING:
    from ..storage.rows import Key
    from ..txn.cell import Cell
    from .app import App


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


def failure_of(app: App, job: Job, error: SomaError) -> dict[str, Value]:
    """Return the failure for an error of a job's handler or its commit.

    A step without `tries` fails at once if its transaction is rejected.
    """
    why: dict[str, Value] = {"error": str(error)}
    owner = run_of(app, job) if job.stage == CALL and FAILED in job.callbacks else None
    if owner and owner.step and not is_outside(app, job) and error.kind not in TRANSIENT:
        why["status"] = status = error_status(error)
        flow = owner.workflow
        if status < 500 and flow.has_run_operations and owner.step.name not in flow.retried:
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
