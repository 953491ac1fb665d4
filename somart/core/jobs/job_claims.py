"""Claims jobs: one transaction checks their limits and records their attempts (design/jobs.md)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import NamedTuple

from ..base import limits
from ..executor.job_binding import is_outside
from ..storage.fetching import gather
from ..storage.hints import hinted
from ..txn.outbox.job_order import PositionReader
from ..txn.outbox.job_outbox import Job, decode_job
from ..txn.outbox.job_ranks import POSITION, order_position
from ..txn.outbox.ledger_records import AttemptRecord
from ..txn.transaction import CURRENT, prefetch
from .outbox_feed import JobRef
from .transactions import commit
lazy from ..executor.app import App
lazy from ..storage.interface import Reader, TableHandle
lazy from ..storage.rows import TableEntry
lazy from .due_queue import JobSchedule
lazy from .job_selection import OutboxSelection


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


class Behind(NamedTuple):
    """The job must wait for `ahead`. If this node cannot start that, it looks again at `until`."""

    ahead: JobRef
    until: int | None = None


Verdict = Claim | Behind | int | None
"""An int is the time until which a limit blocks the job. None says that the job has changed."""


async def claim_jobs(
    app: App,
    outboxes: Mapping[TableHandle, OutboxSelection],
    requests: Sequence[ClaimRequest],
) -> list[Verdict]:
    """Claim jobs of one outbox in order. The lease is valid on return. Raises SomaError."""
    outbox = outboxes[requests[0].ref.table]
    ledger, lease = outbox.maintenance.ledger, outbox.maintenance.lease
    related = {table: box for table, box in outboxes.items() if box.maintenance.ledger is ledger}
    ordered = [request.ref for request in requests if request.schedule.order is not None]
    ahead = await hinted(app.engine, partial(_jobs_ahead, related, ordered)) if ordered else {}
    rows = [*ledger.rows_of_claim(request.ref, request.slot) for request in requests]
    rows += [*ledger.rows_of_claim(ref) for ref in ahead.values()]

    def claim_all() -> tuple[list[Verdict], float | None]:
        prefetch(rows)
        now = app.engine.clock()
        verdicts = [_claim(app, outboxes, r, ahead.get(r.ref), now) for r in requests]
        renews = lease.is_aging and any(type(verdict) is Claim for verdict in verdicts)
        return verdicts, lease.write_renewal() if renews else None

    while True:
        verdicts, renewed = await commit(app, ledger.owner, claim_all)
        if renewed is not None:
            lease.confirm(renewed)
        if lease.is_valid or not any(type(verdict) is Claim for verdict in verdicts):
            return list(verdicts)  # otherwise the attempts may have been taken over already


def _jobs_ahead(
    outboxes: Mapping[TableHandle, OutboxSelection], refs: Sequence[JobRef], reader: Reader
) -> dict[JobRef, JobRef]:
    """Return the job directly ahead of each of `refs` that has one.

    No transaction is needed, because the jobs ahead of a job have committed before it.
    """
    entries = zip(refs, gather(partial(reader.get, *ref) for ref in refs), strict=True)
    positions = {ref: position for ref, row in entries if row and (position := _position_of(row))}
    order = PositionReader(reader, outboxes)
    rows = gather(partial(order.last_before, position) for position in positions.values())
    for table in order.truncated:
        outboxes[table].warn_of_order()
    return {ref: JobRef(*row) for ref, row in zip(positions, rows, strict=True) if row}


def _position_of(row: TableEntry) -> str:
    """Return the position of a job that waits for those ahead of it, or else ""."""
    if POSITION in row.value:
        return str(row.value[POSITION])
    job = decode_job(row.value)
    # It holds back no others until it has failed, but it follows all that have the same place.
    return order_position(job.order_key, job.place, "~") if job.is_serial else ""


def _behind(outbox: OutboxSelection, ahead: JobRef, is_serial: bool, now: int) -> Behind | None:
    """Return a verdict unless `ahead` has started, and with it all jobs that are ahead of it."""
    stored = outbox.rows.read(ahead)
    if stored is None or POSITION not in stored[0].value:
        return Behind(ahead) if is_serial else None  # it may have been cancelled: look again
    job = stored[1]
    if not job.is_ordered or outbox.rows.ledger.attempt(ahead) is not None:
        return None
    if not outbox.may_claim(job, CURRENT.get()):
        return Behind(ahead, now + limits.ORDER_RECHECK_MS)
    return Behind(ahead, min(job.due, now + limits.ORDER_RECHECK_MS) if job.due > now else None)


def _claim(
    app: App,
    outboxes: Mapping[TableHandle, OutboxSelection],
    request: ClaimRequest,
    ahead: JobRef | None,
    now: int,
) -> Verdict:
    ref, schedule, slot, number = request
    outbox = outboxes[ref.table]
    ledger, me = outbox.maintenance.ledger, outbox.maintenance.lease.id
    stored, record = outbox.rows.read(ref), ledger.attempt(ref)
    if stored is None:
        return None
    entry, job = stored
    if record is not None:  # this runner's own, if the commit is repeated
        return Claim(ref, entry, job, record) if record[:2] == (me, number) else None
    if job.version != schedule.version or not outbox.may_claim(job, CURRENT.get()):
        return None
    if slot and not ledger.is_free(slot):
        return now + limits.SLOT_RECHECK_MS
    is_serial = schedule.at_once == 1
    behind = ahead and _behind(outboxes[ahead.table], ahead, is_serial, now)
    if behind and (job.is_ordered or job.is_serial):
        return behind
    if schedule.rate and (free := ledger.take_rate(job.by, schedule.rate, schedule.per, now)) > now:
        return free
    key = job.by if job.is_limited else None
    outside = is_outside(app, job)
    record = AttemptRecord(me, number, job.stage, job.tried, key, slot, outside, job.is_suspect)
    record = record._replace(is_cleanup=job.is_cancelled)
    ledger.put_attempt(ref, record)
    return Claim(ref, entry, job, record)
