"""Claims jobs: one transaction checks their limits and records their attempts (design/jobs.md)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from ..base import limits
from ..executor.job_binding import is_outside
from ..txn.ledger_records import AttemptRecord
from ..txn.transaction import CURRENT, prefetch
from .transactions import commit

if TYPE_CHECKING:
    from ..executor.app import App
    from ..storage.rows import TableEntry
    from ..txn.job_outbox import Job
    from .due_queue import JobSchedule
    from .job_selection import OutboxSelection
    from .outbox_feed import JobRef


class ClaimRequest(NamedTuple):
    """A job to claim as attempt `number` of this runner, and the slot that is reserved for it."""

    ref: JobRef
    schedule: JobSchedule
    slot: str
    number: int


class Claim(NamedTuple):
    """A job whose attempt is stored, and its row at that time."""

    ref: JobRef
    entry: TableEntry
    job: Job
    record: AttemptRecord


Verdict = Claim | int | None
"""A claim; or the time until which a limit blocks the job; or None if it has changed."""


async def claim_jobs(
    app: App, outbox: OutboxSelection, requests: Sequence[ClaimRequest]
) -> list[Verdict]:
    """Claim jobs in order. The lease is valid on return. Raises SomaError."""
    ledger, lease = outbox.maintenance.ledger, outbox.maintenance.lease

    def claim_all() -> tuple[list[Verdict], float | None]:
        prefetch(row for one in requests for row in ledger.rows_of_claim(one.ref, one.slot))
        now = app.engine.clock()
        verdicts = [_claim(app, outbox, request, now) for request in requests]
        renews = lease.is_aging and any(type(verdict) is Claim for verdict in verdicts)
        return verdicts, lease.write_renewal() if renews else None

    while True:
        verdicts, renewed = await commit(app, ledger.owner, claim_all)
        if renewed is not None:
            lease.confirm(renewed)
        if lease.is_valid or not any(type(verdict) is Claim for verdict in verdicts):
            return list(verdicts)  # otherwise the attempts may have been taken over already


def _claim(app: App, outbox: OutboxSelection, request: ClaimRequest, now: int) -> Verdict:
    ref, schedule, slot, number = request
    ledger, me = outbox.maintenance.ledger, outbox.maintenance.lease.id
    found, record = outbox.rows.read(ref), ledger.attempt(ref)
    if found is None:
        return None
    entry, job = found
    if record is not None:  # this runner's own, if the commit is repeated
        return Claim(ref, entry, job, record) if record[:2] == (me, number) else None
    if job.version != schedule.version or not outbox.may_claim(job, CURRENT.get()):
        return None
    if slot and not ledger.is_free(slot):
        return now + limits.SLOT_RECHECK_MS
    if schedule.rate and (free := ledger.take_rate(job.by, schedule.rate, schedule.per, now)) > now:
        return free
    key = job.by if job.is_limited else None
    outside = is_outside(app, job)
    record = AttemptRecord(me, number, job.stage, job.tried, key, slot, outside, job.is_suspect)
    record = record._replace(is_cleanup=job.is_cancelled)
    ledger.put_attempt(ref, record)
    return Claim(ref, entry, job, record)
