"""Lists, retries and drops jobs for an operator."""

from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from dataclasses import replace
from functools import partial
from typing import Any

from ..base import limits
from ..base.log_escaping import printable
from ..base.secret_text import MASK, mask_text
from ..context.call_context import BY_HAND, OPERATOR, SYSTEM, Identity, call_scope
from ..errors import REQUIRE_FAILED, SomaError
from ..executor.concealment import shown_error
from ..executor.job_binding import find_handler, missing_for, named_arguments
from ..executor.operator_actions import AGAIN, DROPPED, QUEUE, RUN
from ..executor.workflow_jobs import failing_jobs, is_retryable, run_of, typed_id
from ..model.step_labels import handler_label, labelled
from ..model.workflow_spec import WorkflowSpec, in_steps
from ..storage.hints import hinted, pages, yield_to_requests
from ..storage.index_ranges import select
from ..storage.internal_queries import first_rows
from ..txn.outbox.job_outbox import (
    BY_DUE,
    CALL,
    CANCELLED,
    Job,
    decode_job,
    failed_jobs,
    job_entry,
    job_id_of,
    requeued_fields,
)
from ..txn.outbox.job_runs import JobRun
from ..txn.outbox.job_status import record_end
from ..txn.transaction import CURRENT, fetched, repeatable
from ..values import Value, text
from ..values.masking import mask
from .job_outcomes import record_outcome, watch
from .outbox_feed import JobRef
from .transactions import transact
lazy from ..executor.app import App
lazy from ..storage.interface import Reader, TableHandle
lazy from ..storage.rows import Item, Key
lazy from ..txn.cell import Cell

type _Change = Callable[[Job], Job | None]


async def list_jobs(app: App) -> dict[str, Any]:
    """Return up to `limits.CALLS_SHOWN` jobs, dead-lettered ones first. Raises SomaError.

    The `stopped` and `waiting` counts cover all jobs.
    """
    found: list[tuple[JobRef, Job]] = []
    total = stopped = 0
    for table in app.outboxes.values():
        for is_stopped in (True, False):
            rows = await _listed(app, table, is_stopped)
            await yield_to_requests()
            found += [(JobRef(table, key), decode_job(entry.value)) for key, entry in rows]
        stopped += len(await _dead_letters(app, table))
        total += await hinted(app.engine, partial(_count, table))
    await yield_to_requests()
    found.sort(key=lambda item: (not item[1].stopped, item[1].due))
    return {
        "stopped": stopped,
        "waiting": max(0, total - stopped),
        "calls": [
            _describe_job(app, ref, job) | await _progress(app, ref, job)
            for ref, job in found[: limits.CALLS_SHOWN]
        ],
    }


async def jobs_of_handler(app: App, handler: str, skipped: int) -> dict[str, Any]:
    """Return a page of the failing jobs of `Cell.handler`, the dead ones first. Raises SomaError.

    It has the ids of all that are `dead` or `retrying`, unless too many are, and it is `partial`.
    """
    jobs, is_partial = list[tuple[JobRef, Job]](), False
    for table in app.outboxes.values():
        for stopped in (True, False):
            failed = await hinted(app.engine, partial(failed_jobs, table=table, stopped=stopped))
            is_partial |= not failed.complete
            jobs += ((JobRef(table, key), decode_job(entry.value)) for key, entry in failed.rows)
    own = [(ref, job) for ref, job in jobs if _is_of(handler, job)]
    own.sort(key=lambda item: (not item[1].is_dead, item[1].made))
    page = own[skipped : skipped + limits.FAILING_JOBS_SHOWN]
    return {
        "jobs": [_describe_job(app, ref, job) | _run_of(app, job) for ref, job in page],
        "page_size": limits.FAILING_JOBS_SHOWN,
        "dead": [job_id_of(ref.key) for ref, job in own if job.is_dead],
        "retrying": [job_id_of(ref.key) for ref, job in own if not job.is_dead],
        "partial": is_partial,
    }


def _is_of(handler: str, job: Job) -> bool:
    # The dashboard has the labels of a workflow's steps in place of their handlers' names.
    return handler in (name := f"{job.cell}.{job.handler}", labelled(name))


def _run_of(app: App, job: Job) -> dict[str, str]:
    return {"run": owner.run} if (owner := run_of(app, job)) else {}


async def _progress(app: App, ref: JobRef, job: Job) -> dict[str, Any]:
    if (handler := find_handler(app, job, job.handler)) is None or not handler[0].steps:
        return {}
    return await hinted(app.engine, JobRun(app.status_tables.get(ref[0]), ref.key).progress)


async def _listed(app: App, table: TableHandle, stopped: bool) -> list[Item]:
    wanted = select(BY_DUE, [stopped])
    return await first_rows(app.engine, table, wanted, limits.CALLS_SHOWN)


def _count(table: TableHandle, reader: Reader) -> int:
    return reader.count(table)


async def _dead_letters(app: App, table: TableHandle) -> list[Key]:
    """Return the keys of all dead-lettered jobs. If there are very many, read them in pages."""
    found = await hinted(app.engine, lambda reader: failed_jobs(reader, table, stopped=True))
    if found.complete:
        return [key for key, _ in found.rows]
    keys: list[Key] = []
    async for page in pages(app.engine, table):
        keys += [key for key, entry in page if entry.value.get("stopped")]
    return keys


async def retry_jobs(app: App, mark: str, by: str = OPERATOR) -> int:
    """Requeue the dead-lettered job with id `mark`, or all of them if `mark` is empty.

    The attempt count is reset, and the action is recorded under `by`. Return the number of jobs.
    """
    return await _update_jobs(app, mark, partial(_requeued, app), AGAIN, by)


async def rerun_jobs(app: App, are_dead: bool, mark: str, handler: str, by: str) -> list[str]:
    """Requeue dead-lettered jobs, or else end the backoff of jobs. Return their ids.

    This applies to the job with id `mark`, or to all of `Cell.handler`. The first
    `limits.CALLS_SHOWN` of them record their outcomes.
    """
    ids: list[str] = []

    def rerun(ref: JobRef, job: Job) -> Job:
        if not (mark or _is_of(handler, job)):
            return job
        changed = _requeued(app, job) if are_dead else _hurried(app, job)
        if changed is job or len(ids) >= limits.CALLS_SHOWN:
            return changed
        watch(app, ref, changed)
        return replace(changed, watched=True)

    list_keys = _dead_letters if are_dead else _retrying
    for owner, table in app.outboxes.items():
        for key in await list_keys(app, table):
            if mark in ("", job_id_of(key)):
                ref = JobRef(table, key)
                update = partial(_update, app, owner, ref, partial(rerun, ref), AGAIN, by, are_dead)
                if await transact(app, owner, update):
                    ids.append(job_id_of(key))
    return ids


async def _retrying(app: App, table: TableHandle) -> list[Key]:
    failed = await hinted(app.engine, partial(failed_jobs, table=table, stopped=False))
    return [key for key, _ in failed.rows]


def _hurried(app: App, job: Job) -> Job:
    """End a job's backoff. One that is due may be running, and its row must stay as it is."""
    now = app.engine.clock()
    return job if job.is_dead or job.due <= now else replace(job, due=now)


def _requeued(app: App, job: Job) -> Job:
    return replace(job, **requeued_fields(app.engine.clock()))


async def retry_run(app: App, workflow: WorkflowSpec, run: str, by: str) -> int:
    """Requeue the jobs that a run is parked at, and return their number."""

    def requeued(job: Job) -> Job:
        return _requeued(app, job) if is_retryable(app, job) else job

    return await _update_run(app, workflow, run, requeued, by)


async def hurry_run(app: App, workflow: WorkflowSpec, run: str, by: str) -> int:
    """End the backoff of a run's jobs, and return their number. Their attempts still count."""
    return await _update_run(app, workflow, run, partial(_hurried, app), by)


async def _update_run(app: App, workflow: WorkflowSpec, run: str, change: _Change, by: str) -> int:
    count = 0
    for owner, key in await failing_jobs(app, workflow, run):
        update = partial(_update, app, owner, JobRef(app.outboxes[owner], key), change, AGAIN, by)
        count += await transact(app, owner, partial(update, only_dead=False))
    return count


async def abort_run(app: App, cell: Cell, workflow: WorkflowSpec, run: str, by: str) -> None:
    """Make a run compensate, once an attempt in progress has ended. Raises SomaError."""
    info = cell.soma_handlers[workflow.handlers["abort"]]
    with call_scope(cell.soma_path, BY_HAND, by, SYSTEM):
        method = getattr(cell, info.method)
        await app.run(cell, info.is_async, method, [typed_id(cell, workflow, run)])
    action = partial(
        app.operator_actions.note, cell, RUN, workflow.name, f"{printable(run)} aborted", by
    )
    await transact(app, cell, action)
    await retry_run(app, workflow, run, by)


async def end_run(
    app: App, cell: Cell, workflow: WorkflowSpec, run: str, state: str, by: str, skips_rules: bool
) -> None:
    """Put a run into a final state, without compensation. Raises SomaError."""
    if state not in workflow.ends:
        raise SomaError(f"a run can end only in {', '.join(workflow.ends)}", REQUIRE_FAILED)
    assert app.workflows is not None
    terminate = app.workflows.by_name[cell, workflow.name].terminate

    async def end() -> None:
        transaction = CURRENT.get()
        transaction.unchecked = skips_rules
        await fetched(repeatable, terminate, typed_id(cell, workflow, run), state, by)
        if app.rules is not None:  # no proof covers this transition
            if not skips_rules:
                await app.rules.check_unenforced(transaction, 'add `"skip_rules": true`')
            app.rules.forget_unenforced(transaction)
        app.operator_actions.note(cell, RUN, workflow.name, f"{printable(run)} ended", by)

    with call_scope(cell.soma_path, BY_HAND, by, SYSTEM):
        await transact(app, cell, end)


async def hand_over_run(
    app: App, cell: Cell, workflow: WorkflowSpec, run: str, user: Identity, by: str
) -> None:
    """Let a run act as another user, and continue if it has lost access. Raises SomaError."""
    flow = app.workflows.by_name.get((cell, workflow.name)) if app.workflows else None

    def hand_over() -> None:
        if flow is None or not flow.hand_over(typed_id(cell, workflow, run), user):
            raise SomaError("the run has ended, or acts as the system", REQUIRE_FAILED)
        app.operator_actions.note(cell, RUN, workflow.name, f"{printable(run)} handed over", by)

    with call_scope(cell.soma_path, BY_HAND, by, SYSTEM):
        await transact(app, cell, partial(fetched, repeatable, hand_over))


def _dropped(app: App, is_named: bool, job: Job) -> Job | None:
    """Return None, except for the job of a run, which would never continue without it."""
    if (owner := run_of(app, job)) and is_named:
        name = f"run '{owner.run}' of '{owner.workflow.name}'"
        raise SomaError(
            f"{name} needs this job: retry it, or abort the run or end it", REQUIRE_FAILED
        )
    return job if owner else None


async def drop(app: App, mark: str, by: str = OPERATOR) -> int:
    """Delete the dead-lettered job `mark`, or all if it is empty. Return the number of jobs."""
    return await _update_jobs(app, mark, partial(_dropped, app, bool(mark)), DROPPED, by)


async def drop_pending(app: App, mark: str) -> int:
    """Delete the job `mark`, whatever its state. Return the number of jobs.

    No index has the id, so the jobs that `list_jobs` shows are searched before all others.
    """
    async with aclosing(_listed_then_all(app)) as found:
        async for owner, table, rows in found:
            for key in (key for key, _ in rows if job_id_of(key) == mark):
                change = partial(_dropped, app, True)
                update = partial(_update, app, owner, JobRef(table, key), change, DROPPED)
                return int(await transact(app, owner, partial(update, OPERATOR, only_dead=False)))
    return 0


async def _listed_then_all(app: App) -> AsyncGenerator[tuple[Cell, TableHandle, list[Item]]]:
    for owner, table in app.outboxes.items():
        yield owner, table, await _listed(app, table, stopped=False)
    for owner, table in app.outboxes.items():
        async for page in pages(app.engine, table):
            yield owner, table, page


async def _update_jobs(app: App, mark: str, change: _Change, action: str, by: str) -> int:
    """Change each matching job that is still dead-lettered, and return their number."""
    count = 0
    for owner, table in app.outboxes.items():
        for key in await _dead_letters(app, table):
            if mark in ("", job_id_of(key)):
                update = partial(_update, app, owner, JobRef(table, key), change, action, by)
                count += await transact(app, owner, update)
    return count


def _update(
    app: App,
    owner: Cell,
    ref: JobRef,
    change: _Change,
    action: str,
    by: str,
    only_dead: bool = True,
) -> bool:
    """Change a job in the current transaction, and return whether it has changed."""
    transaction = CURRENT.get()
    entry = transaction.get(*ref)
    job = None if entry is None else decode_job(entry.value)
    if job is None or (only_dead and not job.is_dead):
        return False
    changed = change(job)
    if changed is job:
        return False
    if changed is None:
        run = JobRun(app.status_tables.get(ref[0]), ref.key)
        run.delete(run.position(transaction))
        record_end(app, ref, replace(job, stage=CALL, cancelled=CANCELLED))
        record_outcome(app, ref, job, deleted_by=by)
    transaction.write(*ref, None if changed is None else job_entry(ref.key, changed))
    app.operator_actions.note(owner, QUEUE, f"{job.cell}.{job.handler}", action, by)
    return True


def _describe_job(app: App, ref: JobRef, job: Job) -> dict[str, Any]:
    running, owner = ref in app.calls_running, run_of(app, job)
    # The other arguments of a step have generated names, so secrets among them cannot be masked.
    arguments = mask_text(owner.run) if owner else _arguments(app, ref, job)
    name = handler_label(job.runs).partition(" ")[0]
    return {
        "key": job_id_of(ref.key),
        "call": f"{job.cell}.{name}({arguments})",
        "state": "stopped" if job.is_dead else "running" if running else "waiting",
        "stored": job.made,
        "due": job.due,
        "tried": job.tried,
        "error": in_steps(missing_for(app, job) or shown_error(ref[0], job.error)),
        "answered": job.stage != CALL,
    }


def _arguments(app: App, ref: JobRef, job: Job) -> str:
    """Return a job's arguments for display. Any of them may come from an encrypted slot."""
    if job.has_secrets or ref[0].rules.has_run_secrets:
        return ", ".join(MASK for _ in job.args)
    return ", ".join(_argument(name, value) for name, value in named_arguments(app, job))


def _argument(name: str, value: Value) -> str:
    shown = mask(value, name)
    is_open_bytes = type(value) is bytes and shown != MASK  # scripts read their Base64
    return text(value if is_open_bytes else shown)[: limits.ARGUMENT_SHOWN]
