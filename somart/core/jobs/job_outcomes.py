"""What has become of the jobs that an operator has retried on the dashboard.

A job leaves its outbox whether it succeeds, is given up or is deleted, so its absence says nothing.
The retry therefore marks it as `watched`, and stores a row in the table of attempts. The
transaction that removes a watched job replaces that row with the outcome.
"""

from collections.abc import Sequence
from functools import partial
from typing import Any

from ..base import limits
from ..storage.fetching import gather
from ..storage.interface import TableHandle
from ..storage.rows import TableEntry
from ..txn.outbox.job_outbox import FAILURE, Job, decode_job, job_id_of, ledger_key
from ..txn.transaction import CURRENT
from .outbox_feed import JobRef
lazy from ..executor.app import App

Outcome = dict[str, Any]
"""A `state`, with the HTTP `status` of a failure or the operator `by` whom the job was deleted."""

_WATCH = "w"


def watch(app: App, ref: JobRef, job: Job) -> None:
    """Begin to follow a job that the current transaction stores as `watched`."""
    _store(app, ref, {"job": ref.key, "stage": job.stage, "tried": job.tried})


def record_outcome(app: App, ref: JobRef, job: Job, deleted_by: str | None = None) -> None:
    """Store how a job has ended, if it is watched. The current transaction must remove it."""
    if not job.watched:
        return
    outcome: Outcome = {"state": "succeeded"}
    if deleted_by is not None:
        outcome = {"state": "deleted", "by": deleted_by}
    elif job.is_cancelled or (job.stage == FAILURE and job.told.get("cancelled")):
        outcome = {"state": "cancelled"}
    elif job.stage == FAILURE:
        outcome = {"state": "given up"}
        # The message is left out, since it may quote data that `soma purge` must erase.
        if type(status := job.told.get("status")) is int and status:
            outcome["status"] = status
    _store(app, ref, {"outcome": outcome})


def _store(app: App, ref: JobRef, row: dict[str, Any]) -> None:
    now, key = app.engine.clock(), ledger_key(_WATCH, ref.table, job_id_of(ref.key))
    entry = TableEntry(row, now, now + limits.JOB_STATUS_MS)
    CURRENT.get().write(app.attempt_tables[ref.table], key, entry)


async def outcomes_of(app: App, ids: Sequence[str]) -> dict[str, Outcome]:
    """Return the outcome so far of each job. Raises SomaError."""
    outcomes: dict[str, Outcome] = {job_id: {"state": "unknown"} for job_id in ids}
    for owner, outbox in app.outboxes.items():
        reads = [partial(_outcome, app, outbox, job_id) for job_id in ids]
        results = await app.run(owner, False, gather, (reads,))
        outcomes |= {job_id: known for job_id, known in zip(ids, results, strict=True) if known}
    return outcomes


def _outcome(app: App, outbox: TableHandle, job_id: str) -> Outcome | None:
    transaction = CURRENT.get()
    watched = transaction.get(app.attempt_tables[outbox], ledger_key(_WATCH, outbox, job_id))
    if watched is None:
        return None
    if "outcome" in watched.value:
        return dict(watched.value["outcome"])
    # Soma 0.9.0 records nothing, and a node with merged memory keeps its record to itself.
    if (entry := transaction.get(outbox, watched.value["job"])) is None:
        return None
    job = decode_job(entry.value)
    earlier_failures = watched.value["tried"] if job.stage == watched.value["stage"] else 0
    has_failed = job.is_dead or job.tried > earlier_failures
    return {"state": "failed again" if has_failed else "pending"}
