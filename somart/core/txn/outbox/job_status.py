"""Unique jobs and their status. No I/O.

Each cell that uses the option `unique` has a table beside its outbox, with one row per key. The row
names the key's latest job. While that job exists, its own row and its attempt say what it is doing;
the transaction that removes it adds the outcome, which expires after `limits.JOB_STATUS_MS`.

Where keys are per handler, several jobs with one key can be pending. The row of a job that
is no longer the latest then moves under its key and handler, and is deleted with the job.

In a program with policies, a second row names the job's owner (`policies/owned_keys.py`).
"""

from collections.abc import Iterator
from typing import Any, NamedTuple

from ...base import limits
from ...base.key_digest import key_digest
from ...errors import SomaError, type_error
from ...storage.interface import TableHandle
from ...storage.rows import Key, TableEntry
from ...storage.value_codec import encode, storable
from ...values import Value, text
from ..transaction import CURRENT
from .job_outbox import (
    ANSWER,
    ATTEMPT,
    CALL,
    FAILURE,
    RETRY,
    Job,
    decode_job,
    job_id_of,
    ledger_key,
    public_error,
)
from .job_runs import JobRun
from .ledger_records import attempt_of
lazy from ..owner import StorageHost

STATUSES = "#job_status"

SCOPED = "\x1f"
"""Begins a stored key that is the name of its owner's row, and not the program's own key."""

WAITING, RUNNING, DEAD_LETTERED = "waiting", "running", "dead-lettered"
DONE, FAILED, CANCELLED = "done", "failed", "cancelled"


class _Latest(NamedTuple):
    """A key's row in the status table of `outbox`. `job` is None once the job has been removed."""

    outbox: TableHandle
    row: dict[str, Any]
    job: Job | None

    @property
    def is_pending(self) -> bool:
        return self.job is not None and not (self.job.is_dead or self.job.is_cancelled)


def unique_key(value: Value, user: str) -> str:
    """Return a key as a string. Raises SomaError for a missing one, which all jobs would share."""
    if value is None or value == "":
        raise type_error(f'{user} takes a key, such as "report {{id}}", and not () or ""')
    return text(value)


def _handler_row(job: Job) -> str:
    return f"{key_digest(job.unique)} {job.cell}.{job.handler}"


def owner_row(unique: str) -> str:
    """Return the key of the row that names the owner of a stored `unique` key."""
    return unique[1:] if unique.startswith(SCOPED) else f"{key_digest(unique)}@s"


def _record_owner(statuses: TableHandle, job: Job, status: TableEntry) -> None:
    if job.owner is not None:
        transaction = CURRENT.get()
        made = 0 if transaction.trial else job.made
        row = {"job": status.value["job"], "made": made, "owner": [*job.owner.keeping([])]}
        entry = TableEntry(row, status.written, status.expires)
        transaction.write(statuses, owner_row(job.unique), entry)


def latest_job(app: StorageHost, unique: str) -> Job | None:
    """Return the latest job of a stored key, unless it has been removed."""
    return next((latest.job for latest in _latest(app, key_digest(unique)) if latest.job), None)


def _latest(app: StorageHost, row: str) -> Iterator[_Latest]:
    transaction = CURRENT.get()
    for outbox, statuses in app.status_tables.items():
        if (entry := transaction.get(statuses, row)) is not None:
            stored = (
                None if "status" in entry.value else transaction.get(outbox, entry.value["job"])
            )
            yield _Latest(outbox, entry.value, None if stored is None else decode_job(stored.value))


def _rows_of(app: StorageHost, job: Job) -> list[str]:
    return [key_digest(job.unique), _handler_row(job)]


def is_key_taken(app: StorageHost, job: Job) -> bool:
    """Return whether a job that is waiting or running, in any cell, excludes this one."""
    rows = [*_latest(app, row) for row in _rows_of(app, job)]
    pending = {_handler_row(one.job) for one in rows if one.job is not None and one.is_pending}
    return _handler_row(job) in pending


def take_key(app: StorageHost, job: Job, outbox: TableHandle, job_key: Key) -> None:
    """Make a new job the latest of its key. `is_key_taken` has read the rows already."""
    transaction, tables = CURRENT.get(), app.status_tables
    for latest in [*_latest(app, key_digest(job.unique))]:
        transaction.write(tables[latest.outbox], key_digest(job.unique), None)
        if job.audience:
            transaction.write(tables[latest.outbox], owner_row(job.unique), None)
        if latest.job is not None and latest.is_pending:
            transaction.write(
                tables[latest.outbox], _handler_row(latest.job), TableEntry(latest.row)
            )
    transaction.write(tables[outbox], key_digest(job.unique), entry := TableEntry({"job": job_key}))
    _record_owner(tables[outbox], job, entry)


def status_of(app: StorageHost, key: str) -> Value:
    """Return the status of a key's latest job, or None if there is none."""
    latest = max(_latest(app, key_digest(key)), key=lambda one: one.is_pending, default=None)
    if latest is None or latest.job is None:
        return latest and latest.row.get("status")
    job, ref = latest.job, (latest.outbox, latest.row["job"])
    transaction, ledger = CURRENT.get(), app.attempt_tables[latest.outbox]
    run = JobRun(app.status_tables[latest.outbox], ref[1])
    progress = run.progress(transaction) if job.queue in app.spec.batched_handlers else {}
    if job.is_dead:
        return _status(ref[1], job, DEAD_LETTERED) | progress
    is_merged = not (latest.outbox.strong or latest.outbox.remote)
    retry = transaction.get(ledger, ledger_key(RETRY, *ref)) if is_merged else None
    shown = job if retry is None else decode_job(retry.value)
    attempt = attempt_of(transaction.get(ledger, ledger_key(ATTEMPT, *ref)))
    if attempt is not None and not attempt.is_cleanup:
        return _status(ref[1], shown, RUNNING) | progress
    return _status(ref[1], shown, CANCELLED if job.is_cancelled else WAITING) | progress


def status_row(app: StorageHost, ref: tuple[TableHandle, Key], job: Job) -> str | None:
    """Return the key of a job's row, or None if it is not unique or a later job has replaced it."""
    if job.unique and (statuses := app.status_tables.get(ref[0])) is not None:
        for row in _rows_of(app, job):
            if (entry := CURRENT.get().get(statuses, row)) and entry.value["job"] == ref[1]:
                return row
    return None


def record_end(
    app: StorageHost, ref: tuple[TableHandle, Key], job: Job, result: Value = None
) -> None:
    """Store the outcome of a job that this transaction removes, if it is its key's latest.

    A job that is still at its first stage, and not cancelled, has run here and returned `result`.
    """
    if (row := status_row(app, ref, job)) is None:
        return
    if row == _handler_row(job):
        CURRENT.get().write(app.status_tables[ref[0]], row, None)
        return
    if job.stage == ANSWER or (job.stage == CALL and not job.cancelled):
        result = job.told if job.stage == ANSWER else result
        status = _status(ref[1], job, DONE) | _result_fields(result)
    else:
        status = _status(ref[1], job, CANCELLED if job.cancelled else FAILED)
    transaction, entry = CURRENT.get(), TableEntry({"job": ref[1], "status": status})
    if not transaction.trial:  # times would set the states of the model checker apart
        entry.written = app.engine.clock()
        entry.expires = entry.written + limits.JOB_STATUS_MS
    transaction.write(app.status_tables[ref[0]], key_digest(job.unique), entry)
    _record_owner(app.status_tables[ref[0]], job, entry)


def purged_status(row: dict[str, Any]) -> dict[str, Any]:
    """Return a key's row without the result and the error message of its finished job."""
    status = row.get("status")
    if status is None or (status["result"] is None and status["error"] is None):
        return row
    return {**row, "status": {**status, "result": None, "error": "the result was purged"}}


def _status(job_key: Key, job: Job, state: str) -> dict[str, Value]:
    attempts, error = job.tried + (state in (RUNNING, DONE)), job.error
    if job.stage == ANSWER:
        attempts = job.attempts
    elif job.stage == FAILURE:
        attempts = job.told["tries"]
        error = error if state == DEAD_LETTERED else public_error(job.told)
    found = {"id": job_id_of(job_key), "state": state, "attempts": attempts}
    return {**found, "result": None, "error": error or None}


def _result_fields(result: Value) -> dict[str, Value]:
    """Return the fields for a result. One that cannot be kept must not fail its job."""
    try:
        stored = storable(result)
        if len(encode([stored])[1]) <= limits.JOB_RESULT_CHARS:
            return {"result": stored, "error": None}
        reason = f"it has more than {limits.JOB_RESULT_CHARS} characters"
    except (SomaError, RecursionError) as error:
        reason = str(error)
    return {"error": f"the result was not kept: {reason}"}
