"""The metrics of work that waits: jobs, runs, calls and timers. Each series starts at zero."""

from collections import Counter
from collections.abc import Iterator, Mapping

from ..base.metrics import GAUGE, MetricFamily, MetricSample
from ..executor.workflow_jobs import run_of
from ..model.step_labels import handler_label
from ..txn.outbox.job_outbox import decode_job, failed_jobs
from ..txn.outcomes.call_metrics import HandlerName, to_wall
from .status.waiting_work import (
    CALL_KINDS,
    DueJobs,
    blocking_calls,
    due_jobs_by_handler,
    running_calls,
)
lazy from ..executor.app import App
lazy from ..storage.interface import Reader


def job_handlers(app: App) -> list[HandlerName]:
    """Return the handlers that some `later` of the program names, as their jobs store them."""
    names = (name.rpartition(".") for _, name, _ in app.spec.storage.enqueued)
    return list(dict.fromkeys(HandlerName(cell, handler) for cell, _, handler in names))


def job_metrics(app: App, hints: Reader) -> Iterator[MetricFamily]:
    """Yield the metrics of stored jobs, which all nodes of a database or cluster share."""
    if not app.outboxes:
        return
    now = app.engine.clock()
    due = dict.fromkeys(job_handlers(app), DueJobs()) | due_jobs_by_handler(app, hints)
    text = "Jobs whose time has come and that have not started."
    yield _by_handler("soma_due_jobs", text, {name: jobs.waiting for name, jobs in due.items()})
    ages = {name: jobs.seconds(now) for name, jobs in due.items()}
    yield _by_handler("soma_oldest_due_job_seconds", "For how long the oldest has been due.", ages)
    paused = {name: jobs.is_paused for name, jobs in due.items()}
    yield _by_handler("soma_due_jobs_paused", "Whether an operator has paused them.", paused)
    retried = Counter(dict.fromkeys(due, 0))
    for outbox in app.outboxes.values():
        rows = (entry.value for _, entry in failed_jobs(hints, outbox, stopped=False).rows)
        own_failures = (row for row in rows if not row.get("endpoint_failed"))
        retried.update(HandlerName(row["cell"], row["handler"]) for row in own_failures)
    yield _by_handler("soma_retried_jobs", "Jobs that have failed and will be retried.", retried)
    yield from _parked_runs(app, hints)


def _by_handler(name: str, text: str, values: Mapping[HandlerName, float]) -> MetricFamily:
    """Return a gauge. The versions of a workflow's step share a label, and the worst counts."""
    labelled: dict[HandlerName, float] = {}
    for (cell, handler), value in values.items():
        label = HandlerName(cell, handler_label(handler))
        labelled[label] = max(value, labelled.get(label, 0))
    samples = [MetricSample(value, label._asdict()) for label, value in labelled.items()]
    return MetricFamily(name, GAUGE, text, samples)


def _parked_runs(app: App, hints: Reader) -> Iterator[MetricFamily]:
    runs: dict[tuple[str, str], set[str]] = {
        (path, workflow.name): set()
        for path, cell in app.cells.items()
        for workflow in cell.soma_workflows
    }
    if not runs:
        return
    for outbox in app.outboxes.values():
        for _, entry in failed_jobs(hints, outbox, stopped=True).rows:
            if owner := run_of(app, decode_job(entry.value)):
                runs[owner.cell.soma_path, owner.workflow.name].add(owner.run)
    samples = [
        MetricSample(len(ids), {"cell": cell, "workflow": workflow})
        for (cell, workflow), ids in runs.items()
    ]
    yield MetricFamily("soma_parked_runs", GAUGE, "Runs that wait for an operator.", samples)


def call_age_metrics(app: App) -> Iterator[MetricFamily]:
    """Yield the ages of this node's running calls."""
    ages = dict.fromkeys(CALL_KINDS, 0.0)
    for call in running_calls(app):
        ages[call.kind] = max(call.seconds, ages[call.kind])
    samples = [MetricSample(seconds, {"kind": kind}) for kind, seconds in ages.items()]
    text = "For how long the oldest running call has been in its transaction."
    yield MetricFamily("soma_oldest_call_seconds", GAUGE, text, samples)
    blockers = blocking_calls(app)
    samples = [
        MetricSample(blockers[path].seconds if path in blockers else 0, {"cell": path})
        for path in app.cells
    ]
    text = "For how long one call has held a cell for which others have waited."
    yield MetricFamily("soma_blocking_call_seconds", GAUGE, text, samples)


def timer_metrics(app: App) -> Iterator[MetricFamily]:
    """Yield when each timer has last succeeded and failed in this process, or 0 for never."""
    successes, failures = [], []
    for path, cell in app.cells.items():
        for title in dict.fromkeys(info.title for info in cell.soma_timers):
            tally = app.call_metrics.handlers.get(HandlerName(path, title))
            times = (0.0, 0.0) if tally is None else (tally.last_success, tally.last_failure)
            success, failure = (to_wall(time) / 1000 if time else 0 for time in times)
            successes.append(MetricSample(success, {"cell": path, "timer": title}))
            failures.append(MetricSample(failure, {"cell": path, "timer": title}))
    if successes:
        for outcome, samples in (("success", successes), ("failure", failures)):
            name = f"soma_timer_last_{outcome}_timestamp_seconds"
            yield MetricFamily(
                name, GAUGE, f"The timer's last {outcome}, in Unix seconds.", samples
            )
