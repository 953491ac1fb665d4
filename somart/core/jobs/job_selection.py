"""Decides which jobs a node may run, and when."""

from collections.abc import Callable, Hashable
from dataclasses import replace
from functools import partial
from typing import Protocol

from ..base import limits
from ..errors import SomaError
from ..executor.job_binding import find_handler, missing_for
from ..executor.operator_actions import NODE, QUEUE
from ..executor.workflow_jobs import pause_switch
from ..storage.hints import hinted
from ..storage.rows import TableEntry
from ..txn.outbox.job_outbox import Job, decode_job, job_entry
from ..txn.transaction import CURRENT
from .attempt_ledger import AttemptLedger
from .due_queue import JobSchedule
from .outbox_feed import JobRef
lazy from ..executor.app import App
lazy from ..storage.interface import Reader, TableHandle
lazy from ..txn.cell import Cell
lazy from .ledger_keeper import LedgerMaintenance

SUSPECTS = "#suspects"
"""The pool of the jobs that may have crashed a node. They start one at a time."""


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


class JobOwnership(Protocol):
    """What a node of an embedded cluster must know about the others to run jobs."""

    def view(self) -> Hashable:
        """Return a value that changes whenever the other results may have."""

    def is_sole(self) -> bool:
        """Return whether this node is the only member, and already owns every job."""

    def owns_job(self, owner: Cell, stored_by: str, is_paused: Callable[[str], bool]) -> bool:
        """Return whether this node may run a job of cell `owner` that `stored_by` has enqueued.

        `is_paused` tells the nodes that run no jobs.
        """

    def limits_start_at(self, owner: Cell) -> int:
        """Return the Unix time in ms from which this node may start jobs that have limits."""

    def is_convergent(self, owner: Cell) -> bool:
        """Return whether a cell's memory is merged, so that nodes cannot claim its jobs."""


class OutboxSelection:
    """The decisions about the jobs of one outbox: a `JobPolicy` for its feed."""

    def __init__(
        self, app: App, owner: Cell, maintenance: LedgerMaintenance, ownership: JobOwnership | None
    ) -> None:
        self._app = app
        self._ownership = ownership
        self.owner = owner
        self.maintenance = maintenance
        self.table: TableHandle = app.outboxes[owner]
        self.rows = JobRows(
            maintenance.ledger, ownership is not None and ownership.is_convergent(owner)
        )
        self.log: Callable[[str], None] = lambda line: None
        self.log_warning = self.log
        self.on_claimed_job: Callable[[JobRef, Job | None], None] = lambda ref, job: None
        self._paused: dict[str, bool] = {}
        self._missing: dict[Hashable, str] = {}
        self._has_warned_of_order = False
        self._has_limited_jobs = False

    def is_left_to_others(self, ref: JobRef) -> bool:
        """Return whether two other nodes are offered a job earlier, judging by its key alone."""
        if not self.table.remote or self._has_limited_jobs:  # those go by their concurrency key
            return False
        return self.maintenance.monitor.delay_of(ref) > limits.STEAL_MS

    def warn_of_order(self) -> None:
        """Log, once, that there are too many jobs to check their order without an index."""
        # Any other outbox lacks its index only while that is being built.
        if self.table.rules.encrypted and not self._has_warned_of_order:
            self._has_warned_of_order = True
            self.log_warning(
                f"[later] jobs of {self.owner.soma_path} may start out of order: more than"
                f" {limits.ORDER_SCAN_ROWS:,} are pending, and encrypted jobs have no index."
                " Enqueue ordered jobs from a cell without encrypted data"
            )

    def forget_pauses(self) -> None:
        """Read again which queues are paused."""
        self._paused = {}

    def job_of(self, ref: JobRef, entry: TableEntry | None) -> Job | None:
        """Return the job in a row, or None if there is none that this version can read."""
        retry = self.rows.ledger.retries.get(ref)
        if entry is None:
            if retry is not None:
                self.maintenance.finished_elsewhere[ref] = None
            return None
        try:
            job = merged(decode_job(entry.value), retry)
        except SomaError as error:
            self.log(f"[later] {ref.key}: {error}")
            return None
        self._has_limited_jobs |= job.is_limited
        return job

    async def runs_here(self, job: Job) -> bool:
        """Return whether this node may claim a job, as far as it knows."""
        if not self._is_eligible(job):
            return False
        paused, queue = self._paused, job.queue
        if queue not in paused:
            paused[queue] = await hinted(self._app.engine, partial(self.is_paused, job))
        return not paused[queue]

    def may_claim(self, job: Job, reader: Reader) -> bool:
        """Return the same as `runs_here`, in a transaction."""
        return self._is_eligible(job) and not self.is_paused(job, reader)

    def is_paused(self, job: Job, reader: Reader) -> bool:
        """Return whether an operator has paused a job's queue."""
        queue = pause_switch(self._app, job)
        return self._app.operator_actions.is_paused(self.owner, QUEUE, queue, reader)

    def is_owned(self, job: Job) -> bool:
        """Return whether the cluster leaves a job to this node."""
        ownership = self._ownership
        return ownership is None or ownership.owns_job(self.owner, job.node, self.is_node_paused)

    def is_node_paused(self, node: str) -> bool:
        """Return whether a node has announced that it runs no jobs of this convergent cell."""
        return self._app.operator_actions.is_paused(self.owner, NODE, node)

    def _is_eligible(self, job: Job) -> bool:
        if job.is_dead:
            return False
        return self.maintenance.may_claim and self.is_owned(job) and not self._missing_for(job)

    def _missing_for(self, job: Job) -> str:
        # The node may learn later that it can continue the run of a job.
        if (signature := (job.signature, self._app.own_queue(job.queue))) not in self._missing:
            missing = self._missing[signature] = missing_for(self._app, job)
            if missing:
                self.log_warning(
                    f"[later] jobs of {job.queue} wait for a node that can run them, such as one"
                    f" of a newer version: {missing}"
                )
        return self._missing[signature]

    def is_claimed(self, ref: JobRef) -> bool:
        """Return whether some node runs a job."""
        return ref in self.rows.ledger.attempts

    def is_rescheduled(self, ref: JobRef) -> bool:
        """Return whether a job's next attempt is recorded only on this node."""
        return ref in self.rows.ledger.retries

    def schedule_of(self, ref: JobRef, job: Job) -> JobSchedule:
        """Return a job's due time and limits. The limits apply only to its own handler."""
        policy, handler = job.policy, find_handler(self._app, job, job.runs)
        due = job.due
        if job.is_immediate:
            due = 0
        elif job.tried:  # another node's clock may have set the end of the backoff
            due = min(due, self._app.engine.clock() + max(policy.longest, job.delay))
        capacity = (handler[0].capacity or 0) if handler else 0
        pool, capacity = (SUSPECTS, 1) if job.is_suspect else (pool_of(job), capacity)
        schedule = partial(
            JobSchedule,
            priority=policy.priority,
            fair=job.fair,
            pool=pool,
            capacity=capacity,
            version=job.version,
        )
        if not job.is_limited:
            return schedule(due, delay=self.maintenance.monitor.delay_of(ref))
        first = 0 if self._ownership is None else self._ownership.limits_start_at(self.owner)
        limited = job.by, policy.at_once, policy.rate, policy.per
        return schedule(max(due, first), *limited, order=_order_of(job))


def _order_of(job: Job) -> tuple[int, int] | None:
    """Return the place of a job with limits in this node's queue. Only a serial retry has one."""
    if job.is_ordered:
        return job.sequence, 0
    return None if job.tried else (job.place, job.made)


def pool_of(job: Job) -> str:
    """Return the name under which a job's current stage gets a share of the node's capacity."""
    return f"{job.cell}.{job.runs}"
