"""Work that waits without failing: due jobs, long calls, blocked cells and shed requests.

The dashboard and the metrics both read it here, so that they agree.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from time import perf_counter
from typing import NamedTuple

from ...base import limits
from ...context.call_context import LATER, TIMER, CallContext
from ...executor.operator_actions import QUEUE
from ...executor.workflow_jobs import pause_switch
from ...model.step_labels import handler_label
from ...storage.interface import KeyRange, Reader, TableHandle
from ...txn.outbox.job_outbox import (
    ATTEMPT,
    CALL,
    RETRY,
    Job,
    decode_job,
    due_jobs,
    failed_jobs,
    ledger_key,
)
from ...txn.outbox.ledger_records import RATE, limit_row
from ...txn.outcomes.call_metrics import HandlerName, to_wall
lazy from ...executor.app import App

BAD, WARN, OK = "bad", "warn", "ok"
CALL_KINDS = ("request", "job", "timer")


@dataclass
class DueJobs:
    """The jobs of one handler whose time has come. `oldest` is when the first late one's did."""

    waiting: int = 0
    running: int = 0
    oldest: int | None = None
    is_paused: bool = False
    is_behind_retry: bool = False

    def seconds(self, now: int) -> float:
        """Return for how long the oldest job has been due."""
        return 0 if self.oldest is None else max(0, now - self.oldest) / 1000


class RunningCall(NamedTuple):
    """A call of this node, and when its transaction began or took its lock, by `perf_counter`."""

    call: CallContext
    began: float

    @property
    def seconds(self) -> float:
        return perf_counter() - self.began

    @property
    def kind(self) -> str:
        """One of `CALL_KINDS`."""
        return {LATER: "job", TIMER: "timer"}.get(self.call.by, "request")

    @property
    def name(self) -> str:
        return f"{self.call.cell}.{handler_label(self.call.handler)}"


class Delay(NamedTuple):
    """An item for the dashboard's attention. `since` is in Unix milliseconds, or 0 if unknown."""

    level: str
    message: str
    since: int


def due_jobs_by_handler(app: App, hints: Reader) -> dict[HandlerName, DueJobs]:
    """Count the due jobs, up to a limit for each cell. Raises SomaError or NotFetched."""
    handlers: dict[HandlerName, DueJobs] = {}
    # Rounded, because a remote read is repeated after its fetch and must then be the same query.
    before = app.engine.clock() // 2_000 * 2_000
    for owner, outbox in app.outboxes.items():
        rows = due_jobs(hints, outbox, before)
        if not rows:
            continue
        running = _ledger_keys(app, hints, outbox, ATTEMPT)
        retried = _ledger_keys(app, hints, outbox, RETRY)
        failed = [decode_job(row.value) for _, row in failed_jobs(hints, outbox, False).rows]
        # These wait for an untrusted URL, and not for the service.
        failing_keys = {job.by for job in failed if job.endpoint_failed}
        blocked_keys = {job.order_key for job in failed if job.is_ordered}
        for key, entry in rows:
            job = decode_job(entry.value)
            name = HandlerName(job.cell, job.handler)
            if name not in handlers:
                is_paused = app.operator_actions.is_paused(
                    owner, QUEUE, pause_switch(app, job), hints
                )
                handlers[name] = DueJobs(is_paused=is_paused)
            jobs = handlers[name]
            if ledger_key(ATTEMPT, outbox, key) in running:
                jobs.running += 1
            elif ledger_key(RETRY, outbox, key) not in retried:  # its due time is in that row
                jobs.waiting += 1
                has_own_key = job.is_limited and job.by != job.queue
                is_behind_endpoint = has_own_key and job.by in failing_keys
                if is_behind_endpoint or (job.endpoint_failed and job.stage == CALL):
                    continue
                jobs.is_behind_retry |= job.is_limited and job.order_key in blocked_keys
                due = int(max(job.due, job.made, _allowed_by_rate(app, hints, outbox, job)))
                jobs.oldest = due if jobs.oldest is None else min(due, jobs.oldest)
    return handlers


def _allowed_by_rate(app: App, hints: Reader, outbox: TableHandle, job: Job) -> int:
    """Return by when a job's `rate` allows another start, or 0. Until then it is not late."""
    if not (job.is_limited and job.policy.rate):
        return 0
    entry = hints.get(app.attempt_tables[outbox], limit_row(RATE, job.by))
    per, starts = (0, []) if entry is None else entry.value[:2]
    return int(starts[-1][0] + per) if starts else 0


def _ledger_keys(app: App, hints: Reader, outbox: TableHandle, kind: str) -> set[object]:
    return set(hints.keys(app.attempt_tables[outbox], KeyRange(f"{kind} ", f"{kind}!")))


def late_jobs(app: App, hints: Reader) -> Iterator[Delay]:
    """Yield the queues that are behind. A paused one has an alert of its own."""
    now = app.engine.clock()
    for name, jobs in due_jobs_by_handler(app, hints).items():
        seconds = jobs.seconds(now)
        if jobs.oldest is None or jobs.is_paused or seconds < limits.JOB_LATE_SECONDS:
            continue
        is_stalled = not jobs.running
        level = BAD if is_stalled or seconds >= limits.JOB_BACKLOG_SECONDS else WARN
        count = "1 job" if jobs.waiting == 1 else f"{jobs.waiting:,} jobs"
        message = f"{name.cell}.{handler_label(name.handler)} has {count} overdue"
        if jobs.is_behind_retry:
            message += ", behind a failing job of the same key: see `soma calls list`"
        elif is_stalled:
            message += ", and no node runs any: check `--role`, and that jobs are not paused"
        yield Delay(level, message, jobs.oldest)


def running_calls(app: App) -> list[RunningCall]:
    """Return the calls that are in a transaction, or in an `[outside]` handler, oldest first."""
    return [RunningCall(call, began) for call, began in app.loop.running.values()]


def blocking_calls(app: App) -> dict[str, RunningCall]:
    """Return the call that holds the lock of each cell, if another call has waited for it."""
    holders = app.loop.locks.blockers()
    return {cell.soma_path: RunningCall(call, since) for cell, call, since in holders}


def node_delays(app: App) -> Iterator[Delay]:
    """Yield what keeps the callers of this node waiting."""
    if app.engine.is_disk_full():
        yield Delay(BAD, "the disk is full: writes are rejected until you free space", 0)
    blockers = blocking_calls(app)
    for cell, blocker in blockers.items():
        if blocker.seconds >= limits.BLOCKING_SHOWN_SECONDS:
            level = BAD if blocker.seconds >= limits.BLOCKING_SECONDS else WARN
            message = (
                f"{blocker.name} blocks the other calls of {cell} while it waits:"
                " move its slow part to a job with `later`"
            )
            yield Delay(level, message, to_wall(blocker.began))
    oldest = next((call for call in running_calls(app) if call.kind == "request"), None)
    if oldest is not None and oldest.seconds >= limits.LONG_CALL_SECONDS and not blockers:
        yield Delay(BAD, f"a call of {oldest.name} is still running", to_wall(oldest.began))
    if (shed := app.call_metrics.recent_shedding()) is not None:
        count = "1 request" if shed.count == 1 else f"{shed.count:,} requests"
        yield Delay(BAD, f"{count} got status 503 because the node is overloaded", shed.first)
