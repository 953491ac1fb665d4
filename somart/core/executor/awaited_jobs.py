"""Warns an operator who puts entities into a state that a job is meant to leave."""

from ..errors import SomaError
from ..txn.host import Host
from ..txn.outbox.job_outbox import decode_job
from ..txn.transaction import Transaction


def missing_job_warnings(app: Host, transaction: Transaction) -> list[str]:
    """Return a warning for each such state that a transaction enters without its job.

    Raises SomaError if the state is a step of a workflow.
    """
    _reject_placed_runs(app, transaction)
    written = {table: writes.data.values() for table, writes in transaction.writes.items()}
    jobs = (row for outbox in app.outboxes.values() for row in written.get(outbox, ()) if row)
    queues = {decode_job(row.value).queue for row in jobs}  # from the effects of transitions
    enqueued = {
        info.name
        for cell in app.cells.values()
        for info in cell.soma_handlers.values()
        if (info.was or f"{cell.soma_path}.{info.name}") in queues
    }
    return [
        f"'{state}' of {machine.decl.name} waits for the job `{'` or `'.join(awaited)}`, which"
        " was not enqueued. An entity without that job may stay there, even if `eventually` is"
        " proved: call a handler that enqueues it, or choose another state"
        for cell in app.cells.values()
        for machine in cell.soma_bound
        if machine.decl.name not in (workflow.name for workflow in cell.soma_workflows)
        for state, awaited in machine.decl.awaited.items()
        if enqueued.isdisjoint(awaited)
        and state in map(machine.decl.state_of, filter(None, written.get(machine.table, ())))
    ]


def _reject_placed_runs(app: Host, transaction: Transaction) -> None:
    """A workflow stores the row of a run whenever it enters a step, and an import does not."""
    for cell in app.cells.values():
        machines = {machine.decl.name: machine for machine in cell.soma_bound}
        for workflow in cell.soma_workflows:
            machine = machines[workflow.name]
            runs = getattr(cell, cell.soma_slots[workflow.runs].attribute).table
            if runs in transaction.writes or machine.table not in transaction.writes:
                continue
            rows = filter(None, transaction.writes[machine.table].data.values())
            states = set(map(machine.decl.state_of, rows))
            for step in (step for step in workflow.steps if step.name in states):
                raise SomaError(f"only workflow '{workflow.name}' can move a run to '{step.name}'")
