"""Gives a waiting or ended run another id, when a migration gives its row another key."""

from dataclasses import replace

from ..context.call_context import JobAudience
from ..model import workflow_spec as w
from ..storage.rows import TableEntry
from ..txn.outbox.job_outbox import decode_job
from ..txn.slots.slot import Slot
from ..txn.transaction import CURRENT
from ..values import Value
from ..values.slot_keys import escaped
from .run_jobs import RunJobs
from .run_table import RunTable, key_beside
from .watches import Watches


class RunTransfer:
    """Takes out and puts back all that a run has apart from its state. May raise `NotFetched`."""

    def __init__(self, runs: Slot, table: RunTable, jobs: RunJobs, watches: Watches) -> None:
        self._runs, self._table, self._jobs, self._watches = runs, table, jobs, watches

    def take(self, entity: str) -> Value:
        """Delete the variables, the record and the jobs of a run, and return them for `put`."""
        transaction, key = CURRENT.get(), self._runs.stored_key(entity)
        row, record = transaction.get(self._runs.table, key), self._table.get(key_beside(entity))
        roles = ["forget", "wake"]  # Soma 0.4 has stored these apart from the run's other jobs
        if row is not None:
            roles.append(f"{w.job_stem(row.value[w.POSITION])}_timeout")
        jobs = []
        for run_id in dict.fromkeys((entity, _as_int(entity))):  # its type may have changed too
            jobs += self._jobs.of(run_id)
            jobs += (*self._jobs.with_role(run_id, role) for role in roles)
        self._jobs.delete(jobs)
        if record is not None:
            self._watches.remove(entity, record.get("watches", ()))
            self._table.delete(key_beside(entity))
            # A node evaluates all waits at its start, which registers these again.
            record = {name: x for name, x in record.items() if name not in ("watches", "timer")}
        transaction.write(self._runs.table, key, None)
        return [None if row is None else row.value, record, [entry.value for _, entry in jobs]]

    def put(self, entity: str, is_int: bool, taken: Value) -> None:
        """Store a run under a new id, which `is_int` or else a String."""
        variables, record, jobs = taken
        run_id = _as_int(entity) if is_int else entity
        if variables is not None:
            key = self._runs.stored_key(entity)
            CURRENT.get().write(self._runs.table, key, TableEntry(variables))
        if record is not None:
            audience = _with_row(record.get("audience", ()), entity)
            self._table.put(key_beside(entity), {**record, "audience": audience})
        for job in map(decode_job, jobs):
            args = [run_id, *job.args[1:]]
            self._jobs.add(replace(job, args=args, audience=_with_row(job.audience, entity)))


def _as_int(entity: str) -> int | str:
    """Return the Int whose text an id is, or else the id."""
    is_number = entity.removeprefix("-").isdecimal() and str(int(entity)) == entity
    return int(entity) if is_number else entity


def _with_row(audience: Value, entity: str) -> list[Value]:
    """Return a stored `JobAudience` that names the new key of its row, if it names a row."""
    owner = JobAudience(*audience)
    return [*owner._replace(key=escaped(entity))] if owner.table else [*audience]
