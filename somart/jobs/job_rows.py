"""Reads and replaces the stored state of jobs in a transaction."""

from __future__ import annotations

from dataclasses import replace

from ..storage.rows import TableEntry
from ..txn.job_outbox import Job, decode_job, job_entry
from ..txn.transaction import CURRENT
from .attempt_ledger import AttemptLedger
from .outbox_feed import JobRef


def merged(stored: Job, retry: Job | None) -> Job:
    """Return a job's state from its row and from the retry state that this node keeps for it."""
    return stored if retry is None or stored.stopped else replace(retry, cancelled=stored.cancelled)


class JobRows:
    """The jobs of one outbox, whose attempts are in `ledger`.

    If its memory `is_convergent`, writing a row could resurrect a job that another node has
    finished. The state between attempts is then kept in the ledger, which stays on this node.
    """

    def __init__(self, ledger: AttemptLedger, is_convergent: bool) -> None:
        self.ledger = ledger
        self.is_convergent = is_convergent

    def read(self, ref: JobRef) -> tuple[TableEntry, Job] | None:
        """Return a job's row and state. Raises SomaError if this version cannot read it."""
        entry = CURRENT.get().get(*ref)
        if entry is None:
            return None
        retry = self.ledger.retry(ref) if self.is_convergent else None
        return entry, merged(decode_job(entry.value), retry)

    def replace(self, ref: JobRef, seen: TableEntry, job: Job | None) -> bool:
        """Store a job's new state or remove it, unless its row has changed since it was `seen`."""
        transaction = CURRENT.get()
        current = transaction.get(*ref)
        if current is None or not _is_unchanged(current, seen):
            return False
        if self.is_convergent:
            is_retry = job is not None and not job.stopped
            self.ledger.put_retry(ref, job if is_retry else None)
            if is_retry:
                return True
        if job is None:
            transaction.write(*ref, None)
        else:
            job = replace(job, cancelled=current.value.get("cancelled", 0))
            transaction.write(*ref, job_entry(ref.key, job))
        return True


def _is_unchanged(current: TableEntry, seen: TableEntry) -> bool:
    """Return whether a job's row is the same, except that it may have been cancelled."""
    if current is seen or current.value == seen.value:
        return True
    now = decode_job(current.value)
    return now == replace(decode_job(seen.value), cancelled=now.cancelled)
