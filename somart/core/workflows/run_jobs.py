"""The jobs of a run, whose keys in the outbox share a prefix."""

from collections.abc import Iterable
from dataclasses import replace

from ..model import workflow_spec as w
from ..storage.interface import KeyRange
from ..storage.rows import Item, Key
from ..txn.cell import Cell
from ..txn.outbox import job_outbox as outbox
from ..txn.outbox.job_failures import LOST_ACCESS
from ..txn.outbox.job_outbox import Job
from ..txn.transaction import CURRENT
from ..values import Value
from .run_table import RunRecord, uncounted


class RunJobs:
    """The jobs of a workflow's runs. Reads may raise `NotFetched`."""

    def __init__(self, cell: Cell, spec: w.WorkflowSpec) -> None:
        self._cell, self._app, self._spec = cell, cell.app, spec
        self._outbox = cell.app.outboxes[cell]
        self._stem = cell.soma_table(spec.runs).rpartition(".")[2].removesuffix("runs")

    def enqueue(self, job: Job, record: RunRecord, *purpose: Value) -> None:
        """Enqueue a job of the current step. Its id, which is its `call_key()`, is derived."""
        if record.owner.token:
            job = replace(job, audience=record.audience)
        elif record.caller and self._app.policies is None:  # a later version may have some
            caller = self._app.spec.callers.stored(record.caller)
            job = replace(job, caller=caller, audience=record.audience)
        is_explored = CURRENT.get().trial  # the search counts no rounds, to keep its states finite
        mark = self._app.new_key() if is_explored else record.derived_key(*purpose)
        self._store(job, mark)

    def schedule(self, handler: str, *args: Value, due: int = 0) -> Key:
        """Enqueue a generated handler without the rights of the running call."""
        *_, stored = self._app.stored_call(self._cell.soma_path, handler, [*args])
        return self.schedule_stored(handler, *stored, due=due)

    def schedule_stored(self, handler: str, *args: Value, due: int = 0) -> Key:
        """Do the same without validation. A stored id has its old type until `convert keys`."""
        cell, name, _ = self._app.stored_call(self._cell.soma_path, handler, [])
        params, now = self._cell.soma_handlers[handler].params, self._app.engine.clock()
        job = Job(cell, name, [*args], now, due, by=f"{cell}.{name}", params=params)
        return self.add(job)

    def add(self, job: Job) -> Key:
        """Enqueue a job that belongs to no step."""
        return self._store(job, self._app.new_key())

    def _store(self, job: Job, mark: str) -> Key:
        prefix = outbox.key_prefix(self._cell.soma_path, self._stem, job.args[:1])
        return outbox.enqueue_job(CURRENT.get(), self._outbox, mark, job, prefix)

    def due_time(self, key: str) -> int | None:
        """Return when a job is due, or None if it has ended."""
        entry = uncounted().get(self._outbox, key) if key else None
        return None if entry is None else entry.value["due"]

    def _with_prefix(self, handler: str, run: Value) -> list[Item]:
        prefix = outbox.key_prefix(self._cell.soma_path, handler, [run])
        return uncounted().scan(self._outbox, KeyRange(f"{prefix}.", f"{prefix}/"))

    def of(self, run: Value) -> list[Item]:
        """Return the jobs of a run, except those that version 0.4 has enqueued."""
        return self._with_prefix(self._stem, run)

    def with_role(self, run: Value, role: str) -> list[Item]:
        """Return the jobs outside that prefix whose only argument is the run."""
        return self._with_prefix(self._stem + role, run)

    def searched(self, run: Value, step: w.StepSpec) -> list[Item]:
        """Return the jobs of an adopted run or one of version 0.4, by reading the whole outbox."""

        def is_own(job: Job) -> bool:
            is_adopted = self._spec.adopts and job.queue == step.callee
            return job.args[:1] == [run] and (is_adopted or job.handler.startswith(self._stem))

        rows = uncounted().stream(self._outbox)
        return [row for row in rows if is_own(outbox.decode_job(row[1].value))]

    def delete(self, rows: Iterable[Item]) -> None:
        for key, _ in rows:
            self.delete_key(key)

    def delete_key(self, key: Key) -> None:
        CURRENT.get().write(self._outbox, key, None)

    def update(self, rows: Iterable[Item], **fields: Value) -> None:
        for key, entry in rows:
            job = replace(outbox.decode_job(entry.value), **fields)
            CURRENT.get().write(self._outbox, key, outbox.job_entry(key, job))

    def withdraw(self, rows: Iterable[Item], by_operator: bool) -> None:
        """Let the calls among some jobs end as soon as none of their attempts is in flight.

        An operator who aborts a parked call vouches that the provider has finished with it.
        """
        for row in filter(_is_call, rows):
            vouched = {"settled": True} if by_operator and row[1].value["stopped"] else {}
            self.update([row], cancelled=outbox.WITHDRAWN, stopped=False, **vouched)

    def revive(self, rows: Iterable[Item]) -> None:
        """Retry at once the code after a call that has failed, so that it sees an abort."""
        jobs = ((row, outbox.decode_job(row[1].value)) for row in rows if not _is_call(row))
        failing = (row for row, job in jobs if job.is_dead or job.tried)
        self.update(failing, **outbox.requeued_fields(self._app.engine.clock()))

    def unpark(self, rows: Iterable[Item]) -> None:
        """Retry at once the jobs that are parked because their user has lost access."""
        jobs = ((row, outbox.decode_job(row[1].value)) for row in rows)
        parked = (row for row, job in jobs if job.is_dead and job.error == LOST_ACCESS)
        self.update(parked, **outbox.requeued_fields(self._app.engine.clock()))


def _is_call(row: Item) -> bool:
    """Return whether a job has yet to call the handler of its step. Only those have callbacks."""
    return row[1].value["stage"] == outbox.CALL and bool(row[1].value.get("callbacks"))
