"""Operator commands that list a node's jobs, and retry or drop those in the dead-letter queue."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any

from ..base import limits
from ..base.log_escaping import HIDDEN, SECRET_NAME
from ..context.call_context import OPERATOR
from ..errors import SomaError
from ..executor.operator_actions import AGAIN, DROPPED, QUEUE
from ..model.query import EQUAL, QueryCondition
from ..protocols.wire.messages import Command, Done, Status
from ..txn.job_outbox import CALL, Job, decode_job, failed_jobs, job_entry, job_id_of
from ..txn.transaction import CURRENT
from ..values import text
from .hints import first_rows, hinted, pages
from .outbox_feed import JobRef
from .transactions import transact

if TYPE_CHECKING:
    from ..executor.app import App
    from ..storage.interface import Reader, TableHandle
    from ..storage.rows import Key
    from ..txn.cell import Cell

LIST, RETRY, DROP = "calls", "retry calls", "drop calls"
"""The names of the admin commands."""
JOB_COMMANDS = (LIST, RETRY, DROP)


async def run_job_command(app: App, wanted: Command) -> Done | Status:
    """Execute one of `JOB_COMMANDS`."""
    try:
        if wanted.name == LIST:
            return Status(json.dumps(await list_jobs(app)))
        change, done = (retry_jobs, "tried again") if wanted.name == RETRY else (drop, "dropped")
        count = await change(app, wanted.member)
    except SomaError as error:
        return Done(str(error), True)
    return Done(f"{count} {'call' if count == 1 else 'calls'} {done}", not count)


async def list_jobs(app: App) -> dict[str, Any]:
    """Return up to `limits.CALLS_SHOWN` jobs, dead-lettered ones first. Raises SomaError.

    The `stopped` and `waiting` counts cover all jobs.
    """
    found: list[tuple[JobRef, Job]] = []
    total = stopped = 0
    for table in app.outboxes.values():
        for is_stopped in (True, False):
            wanted = [QueryCondition("stopped", EQUAL, is_stopped)]
            rows = await first_rows(app.engine, table, wanted, "due", limits.CALLS_SHOWN)
            found += [(JobRef(table, key), decode_job(entry.value)) for key, entry in rows]
        stopped += len(await _dead_letters(app, table))
        total += await hinted(app.engine, partial(_count, table))
    found.sort(key=lambda item: (not item[1].stopped, item[1].due))
    return {
        "stopped": stopped,
        "waiting": max(0, total - stopped),
        "calls": [_describe_job(app, ref, job) for ref, job in found[: limits.CALLS_SHOWN]],
    }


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

    def requeued(job: Job) -> Job:
        return replace(job, stopped=False, tried=0, due=app.engine.clock())

    return await _update_jobs(app, mark, requeued, AGAIN, by)


async def drop(app: App, mark: str, by: str = OPERATOR) -> int:
    """Delete the dead-lettered job `mark`, or all if it is empty. Return the number of jobs."""
    return await _update_jobs(app, mark, lambda job: None, DROPPED, by)


async def _update_jobs(
    app: App, mark: str, change: Callable[[Job], Job | None], action: str, by: str
) -> int:
    """Change each matching job that is still dead-lettered, and return their number."""

    def update(owner: Cell, ref: JobRef) -> bool:
        transaction = CURRENT.get()
        entry = transaction.get(*ref)
        job = None if entry is None else decode_job(entry.value)
        if job is None or not job.stopped:
            return False
        changed = change(job)
        transaction.write(
            ref.table, ref.key, None if changed is None else job_entry(ref.key, changed)
        )
        app.operator_actions.note(owner, QUEUE, f"{job.cell}.{job.handler}", action, by)
        return True

    count = 0
    for owner, table in app.outboxes.items():
        for key in await _dead_letters(app, table):
            if mark in ("", job_id_of(key)):
                count += await transact(app, owner, partial(update, owner, JobRef(table, key)))
    return count


def _describe_job(app: App, ref: JobRef, job: Job) -> dict[str, Any]:
    running = ref in app.calls_running
    return {
        "key": job_id_of(ref.key),
        "call": f"{job.cell}.{job.runs}({', '.join(_arguments(app, job))})",
        "state": "stopped" if job.stopped else "running" if running else "waiting",
        "stored": job.made,
        "due": job.due,
        "tried": job.tried,
        "error": job.error,
        "answered": job.stage != CALL,
    }


def _arguments(app: App, job: Job) -> Iterator[str]:
    """Yield a job's arguments for display, masking those that are named like secrets."""
    cell = app.cells.get(job.cell)
    found = None if cell is None else cell.soma_find(job.handler)
    names = found[0].params if found is not None else ()
    for at, value in enumerate(job.args):
        secret = at < len(names) and SECRET_NAME.search(names[at])
        yield HIDDEN if secret else text(value)[: limits.ARGUMENT_SHOWN]
