"""All workflows of an app, and their part in its transactions."""

from collections import Counter
from functools import partial

from ..base.key_digest import key_digest
from ..context.call_context import LATER
from ..context.job_context import ATTEMPT
from ..storage.fetching import gather
from ..storage.interface import TableHandle
from ..txn.cell import Cell
from ..txn.loop_extension import LoopExtension, Stage
from ..txn.outbox.job_outbox import Job
from ..txn.transaction import CURRENT, Transaction, fetched, notes_of, repeatable
from ..values import Value
from ..values.file_references import described_text
from .workflow import Workflow, WorkflowHost


class Workflows(LoopExtension):
    """The workflows of an app, `by_name` of their cells and themselves."""

    stage = Stage.WAKE

    def __init__(self, app: WorkflowHost) -> None:
        self._app = app
        self.by_name = {
            (cell, spec.name): Workflow(cell, spec, self)
            for cell in app.top_level
            for spec in cell.soma_workflows
        }
        self._awaited = {*flow.spec.awaited for flow in self.by_name.values()}
        self._run_jobs = {
            (flow.cell, handler): (flow, role)
            for flow in self.by_name.values()
            for handlers in (flow.spec.handlers, *(step.handlers for step in flow.spec.steps))
            for role, handler in handlers.items()
        }

    def new_generation(self, name: str) -> str:
        """Return the generation of a new run. If a job starts it, a restore does not change it."""
        if CURRENT.get().trial:  # equal states must have equal rows
            return "trial"
        origin = self._origin()
        return key_digest(f"{origin} {name}") if origin else self._app.new_key()

    def _origin(self) -> str:
        """Return the key of the round that the transaction continues, or else that of its job."""
        attempt = ATTEMPT.get()
        return str(notes_of(CURRENT.get(), self).get("round", attempt.key)) if attempt else ""

    def job_id(self, job: Job) -> str:
        """See `RunHost`. A job that enqueues another passes on its independence of restores."""
        transaction = CURRENT.get()
        if transaction.trial or not (self._origin() and self._commits_once(transaction)):
            return self._app.new_key()
        call = key_digest(f"{job.queue} {described_text(job.args)}")
        counts = notes_of(transaction, self).setdefault("jobs", Counter())
        counts[call] += 1
        return key_digest(f"{self._origin()} {call} {counts[call]}")

    def _commits_once(self, transaction: Transaction) -> bool:
        """Return whether a transaction is the only one of its job, so that no id can recur."""
        cause = transaction.cause
        if cause is None or cause.by != LATER or transaction.caller is not None:
            return False
        handler = self._app.cells[cause.cell].soma_handlers.get(cause.handler)
        return handler is not None and not (handler.steps or handler.outside)

    def admit_late_starts(self) -> None:
        """Raise SomaError if a run has started on a row that its user still may not update."""
        for flow in self.by_name.values():
            for run in flow.notes:
                flow.admit_late(run)

    def perform(self, cell: Cell, workflow: str, operation: str, *args: Value) -> Value:
        """See `RunHost`."""
        flow = self.by_name[cell, workflow]
        result = repeatable(getattr(flow, operation), *args)
        notes = notes_of(CURRENT.get(), self)
        if operation == "resume" and (record := flow.table.record(args[0])):
            notes["round"] = record.derived_key()  # a wake-up has a random id
        return result

    def enqueue(self, cell: Cell, handler: str, job: Job) -> bool:
        """See `RunHost`."""
        if run_job := self._run_jobs.get((cell, handler)):
            run_job[0].enqueue(job, run_job[1])
        return run_job is not None

    def is_awaited(self, table: TableHandle) -> bool:
        """Return whether a write to a table may have to wake a run."""
        return table.name in self._awaited

    async def before_commit(self, transaction: Transaction) -> None:
        flows = self.by_name.values()
        deletions = [
            partial(flow.check_deletion, run)
            for flow in flows
            for run in flow.deleted_rows()
            if not self._may_delete_rows(flow, transaction)
        ]
        if deletions:
            await fetched(repeatable, gather, deletions)
        if any(map(self.is_awaited, transaction.writes)):
            await fetched(repeatable, gather, [flow.watches.signal for flow in flows])
        if self in (transaction.policy_notes or ()):
            tasks = [partial(flow.settle, run) for flow in flows for run in flow.notes]
            await fetched(repeatable, gather, tasks)

    def _may_delete_rows(self, flow: Workflow, transaction: Transaction) -> bool:
        """Return whether a transaction is the workflow's own, or moves rows with their runs."""
        cause = transaction.cause
        if cause is None or cause.moves_rows:
            return True
        run_job = self._run_jobs.get((flow.cell, cause.handler))
        return cause.cell == flow.cell.soma_path and run_job is not None and run_job[0] is flow

    def warnings(self) -> list[str]:
        """Return the log lines about the runs that fail in the current transaction."""
        notes = (*flow.notes.values() for flow in self.by_name.values())
        return [*run.warnings for run in notes]
