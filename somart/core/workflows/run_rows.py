"""Finds the runs whose row of `rows(slot)` has expired or was evicted, which are to be cancelled.

A run notes that it has a row, and has a wake-up at the time when that expires. If the row was
written meanwhile, the wake-up only schedules the next.
"""

from ..txn.owner import TiedStates
from ..values import Value, text
from .run_jobs import RunJobs
from .run_table import RunRecord, RunTable


class RunRows:
    """The rows of one workflow's unfinished runs. Methods may raise `NotFetched`."""

    def __init__(self, rows: TiedStates, table: RunTable, jobs: RunJobs, wake: str) -> None:
        self._rows, self._table, self._jobs, self._wake = rows, table, jobs, wake

    def is_lost(self, run: Value, record: RunRecord) -> bool:
        """Return whether a run's row has gone, although no handler has deleted it."""
        if record.row == "present":
            return self._rows.row(text(run)) is None and not self._rows.removal(text(run))
        return record.row == "lost"

    def watch(self, run: Value, record: RunRecord, now: int) -> None:
        """Have a run woken once it has lost its row."""
        updated, due = record, None
        if self.is_lost(run, record):
            updated, due = record._replace(row="lost"), now
        elif self._rows.removal(text(run)) == "deleted":
            updated = record._replace(row="")
        elif row := self._rows.row(text(run)):
            updated = record._replace(row="present")
            if row.expires:
                due = max(row.expires, now + 1)  # a store with another clock may still have it
        scheduled = self._jobs.due_time(record.row_timer)
        if due is not None and (scheduled is None or scheduled > due):
            self.stop_watching(record)
            updated = updated._replace(row_timer=self._jobs.schedule(self._wake, run, due=due))
        if updated != record:
            self._table.save(run, updated)

    def stop_watching(self, record: RunRecord) -> None:
        """Delete the wake-up of a run."""
        if self._jobs.due_time(record.row_timer) is not None:
            self._jobs.delete_key(record.row_timer)
