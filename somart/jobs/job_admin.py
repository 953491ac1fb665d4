"""Operator commands that list a node's jobs, and retry or drop those in the dead-letter queue."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from ..base import limits
from ..base.log_escaping import HIDDEN, SECRET_NAME
from ..context.call_context import OPERATOR
from ..executor.admin.operator_actions import AGAIN, DROPPED, QUEUE
from ..storage.rows import TableEntry
from ..txn.job_outbox import CALL, Job, decode_job, job_id_of
from ..txn.transaction import CURRENT
from ..values import text
from .dispatcher import JobRef, transact

if TYPE_CHECKING:
    from ..executor.app import App
    from ..txn.cell import Cell

LIST, RETRY, DROP = "calls", "retry calls", "drop calls"
"""The names of the admin commands."""


def list_jobs(app: App) -> dict[str, Any]:
    """Return up to `limits.CALLS_SHOWN` jobs, dead-lettered ones first.

    The `stopped` and `waiting` counts cover all jobs.
    """
    found = sorted(_all_jobs(app), key=lambda item: (not item[1].stopped, item[1].due))
    stopped = sum(call.stopped for _, call in found)
    return {
        "stopped": stopped,
        "waiting": len(found) - stopped,
        "calls": [_describe_job(app, place, call) for place, call in found[: limits.CALLS_SHOWN]],
    }


async def retry_jobs(app: App, mark: str, by: str = OPERATOR) -> int:
    """Requeue the dead-lettered job with id `mark`, or all of them if `mark` is empty.

    The attempt count is reset, and the action is recorded under `by`. Return the number of jobs.
    """

    def anew(call: Job) -> Job | None:
        now = app.engine.clock()
        return replace(call, stopped=False, tried=0, due=now) if call.stopped else call

    return await _update_jobs(app, mark, anew, AGAIN, by)


async def drop(app: App, mark: str, by: str = OPERATOR) -> int:
    """Delete the dead-lettered job `mark`, or all if it is empty. Return the number of jobs."""
    return await _update_jobs(app, mark, lambda call: None if call.stopped else call, DROPPED, by)


async def _update_jobs(
    app: App,
    mark: str,
    change: Callable[[Job], Job | None],
    action: str,
    by: str,
) -> int:
    wanted = [
        (place, f"{call.cell}.{call.handler}")
        for place, call in _all_jobs(app)
        if call.stopped and mark in ("", job_id_of(place.key))
    ]
    for place, name in wanted:
        owner = next(cell for cell, table in app.outboxes.items() if table is place.table)

        def rewrite(owner: Cell = owner, place: JobRef = place, name: str = name) -> None:
            transaction = CURRENT.get()
            present = transaction.get(place.table, place.key)
            if present is not None:
                call = change(decode_job(present.value))
                entry = None if call is None else TableEntry(call.row())
                transaction.write(place.table, place.key, entry)
                app.operator_actions.note(owner, QUEUE, name, action, by)

        await transact(app, owner, rewrite)
    return len(wanted)


def _all_jobs(app: App) -> Iterator[tuple[JobRef, Job]]:
    for table in app.outboxes.values():
        for key, entry in app.engine.hints().scan(table):
            yield JobRef(table, key), decode_job(entry.value)


def _describe_job(app: App, place: JobRef, call: Job) -> dict[str, Any]:
    running = place in app.calls_running
    return {
        "key": job_id_of(place.key),
        "call": f"{call.cell}.{call.runs}({', '.join(_arguments(app, call))})",
        "state": "stopped" if call.stopped else "running" if running else "waiting",
        "stored": call.made,
        "due": call.due,
        "tried": call.tried,
        "error": call.error,
        "answered": call.stage != CALL,
    }


def _arguments(app: App, call: Job) -> Iterator[str]:
    """Yield a job's arguments for display, masking those that are named like secrets."""
    cell = app.cells.get(call.cell)
    found = None if cell is None else cell.soma_find(call.handler)
    names = found[0].params if found is not None else ()
    for at, value in enumerate(call.args):
        secret = at < len(names) and SECRET_NAME.search(names[at])
        yield HIDDEN if secret else text(value)[: limits.ARGUMENT_SHOWN]
