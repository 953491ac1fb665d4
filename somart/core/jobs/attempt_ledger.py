"""The table of running attempts, and a node's copy of it (design/jobs.md).

A row's key begins with its kind:

* `a`: an attempt, written before its work begins and deleted with its outcome.
* `s`: one of the `at_once` slots of a concurrency key, which an attempt occupies.
* `l`: the recent starts under a rate limit.
* `o`: the last sequence number of a concurrency key (`txn/outbox/job_order.py`).
* `r`: a runner, which is one process's registration and lease.
* `p`: the retry state of a job whose own row must not be written, as its memory is merged.
* `w`: a job that an operator has retried, and then its outcome (`job_outcomes.py`).
"""

from collections.abc import Callable, Iterable
from operator import methodcaller
from typing import Any

from ..base import limits
from ..storage.hints import hinted, read_changed
from ..storage.interface import KeyRange, TableHandle
from ..storage.rows import Key, TableEntry
from ..txn.cell import Cell
from ..txn.outbox.job_outbox import ATTEMPT, RETRY, Job, decode_job, ledger_key
from ..txn.outbox.ledger_records import (
    RATE,
    AttemptRecord,
    RunnerRecord,
    attempt_of,
    limit_row,
    runner_of,
)
from ..txn.transaction import CURRENT
from .outbox_feed import JobRef
from .rate_window import RateWindow
lazy from ..executor.app import App

SLOT, RUNNER = "s", "r"
ACCEPTING, PAUSED, STOPPED = "accepting", "paused", "stopped"


class AttemptLedger:
    """A table of attempts for the jobs of `outboxes`. `is_shared` if other nodes write to it.

    The attributes are hints, brought up to date by `update`. The methods that read and write rows
    run in a transaction of `owner`, whose lock no handler can hold.
    """

    def __init__(self, app: App, table: TableHandle, outboxes: Iterable[TableHandle]) -> None:
        self._store = app.engine
        self.table = table
        self.owner = Cell(app)
        self.is_shared = table.strong or table.remote
        self._outboxes = {outbox.name: outbox for outbox in outboxes}
        self._changed: dict[Key, None] = {}
        self._outdated = True
        self.attempts: dict[JobRef, AttemptRecord] = {}
        self.runners: dict[str, RunnerRecord] = {}
        self.retries: dict[JobRef, Job] = {}
        self._by_key: dict[str, dict[JobRef, str]] = {}
        """The attempts of each concurrency key, with their slots."""
        self._reserved: dict[str, dict[JobRef, str]] = {}
        self.on_job: Callable[[JobRef, AttemptRecord | None], None] = lambda ref, before: None
        """Called when a job's attempt or retry state has changed, with its attempt until then."""
        self.on_runner: Callable[[str], None] = lambda runner: None

    # --- The copy ---------------------------------------------------------------------------------

    @property
    def has_work(self) -> bool:
        """Whether `update` has something to read."""
        return self._outdated or bool(self._changed)

    def changed(self, key: Key | None) -> None:
        """Note that a row has changed, or with None that any may have."""
        if key is None:
            self._outdated = True
        elif str(key)[0] in (ATTEMPT, RUNNER, RETRY):
            self._changed[key] = None

    def attempted_job(self, key: Key) -> JobRef | None:
        """Return the job whose attempt has this key, if it is that of an attempt."""
        kind, _, rest = str(key).partition(" ")
        name, _, job = rest.partition(" ")
        is_attempt = kind == ATTEMPT and name in self._outboxes
        return JobRef(self._outboxes[name], job) if is_attempt else None

    async def update(self) -> None:
        """Read the rows that have changed. Raises SomaError."""
        if self._outdated:
            self._outdated = False
            try:
                await self._list_all()
            except BaseException:
                self._outdated = True
                raise
        await read_changed(self._store, self.table, self._changed, self._take)

    async def _list_all(self) -> None:
        known: list[Key] = [self.key_of(ATTEMPT, ref) for ref in self.attempts]
        known += [self.key_of(RETRY, ref) for ref in self.retries]
        known += [f"{RUNNER} {runner}" for runner in self.runners]
        for kind in (RUNNER, ATTEMPT, RETRY):
            listing = methodcaller("keys", self.table, KeyRange(f"{kind} ", f"{kind}!"))
            known += await hinted(self._store, listing)
        self._changed.update(dict.fromkeys(known))

    async def _take(self, key: Key, entry: TableEntry | None) -> None:
        kind, name, *rest = str(key).split(" ", 2)
        if kind == RUNNER:
            record = runner_of(entry)
            if self.runners.get(name) != record:
                _assign(self.runners, name, record)
                self.on_runner(name)
        elif name in self._outboxes:  # otherwise another version of the program has written it
            ref = JobRef(self._outboxes[name], rest[0])
            if kind == ATTEMPT:
                self._note_attempt(ref, attempt_of(entry))
            else:
                _assign(self.retries, ref, None if entry is None else decode_job(entry.value))
                self.on_job(ref, self.attempts.get(ref))

    def _note_attempt(self, ref: JobRef, record: AttemptRecord | None) -> None:
        before = self.attempts.get(ref)
        if before is not None:
            _remove(self._by_key, before.key, ref)
        if record is not None and record.key is not None:
            self._by_key.setdefault(record.key, {})[ref] = record.slot
        _assign(self.attempts, ref, record)
        self.on_job(ref, before)

    def reserve(self, ref: JobRef, concurrency_key: Any, at_once: int) -> str | None:
        """Choose a slot that seems to be free for a job until `unreserve`; "" if it needs none.

        Returns None if its key is full.
        """
        if not at_once:
            return ""
        reserved = self._reserved.get(concurrency_key, {})
        used = self._by_key.get(concurrency_key, {}) | reserved
        if len(used) >= at_once:
            return None
        taken, prefix = set(used.values()), limit_row(SLOT, concurrency_key)
        slots = (f"{prefix} {number}" for number in range(at_once))
        slot = next(slot for slot in slots if slot not in taken)
        self._reserved[concurrency_key] = reserved | {ref: slot}
        return slot

    def unreserve(self, ref: JobRef, concurrency_key: Any) -> None:
        """End a job's reservation, if it has one."""
        _remove(self._reserved, concurrency_key, ref)

    # --- Rows, in a transaction -------------------------------------------------------------------

    @staticmethod
    def key_of(kind: str, ref: JobRef) -> str:
        """Return the key of a job's attempt or retry state."""
        return ledger_key(kind, *ref)

    def rows_of_claim(self, ref: JobRef, slot: str = "") -> list[tuple[TableHandle, Key]]:
        """Return the rows of a job, its attempt and a slot."""
        keys = [self.key_of(ATTEMPT, ref), slot]
        return [ref, *((self.table, key) for key in keys if key)]

    def attempt(self, ref: JobRef) -> AttemptRecord | None:
        """Return a job's attempt."""
        return attempt_of(CURRENT.get().get(self.table, self.key_of(ATTEMPT, ref)))

    def put_attempt(self, ref: JobRef, record: AttemptRecord) -> None:
        """Store an attempt, and occupy its slot."""
        if record.runner:  # otherwise an existing attempt is being abandoned
            assert self.attempt(ref) is None, "a job has one attempt at a time"
            assert not record.slot or self.is_free(record.slot), "a slot has one attempt"
        self._write(self.key_of(ATTEMPT, ref), list(record))
        if record.slot:
            self._write(record.slot, True)

    def release(self, ref: JobRef, record: AttemptRecord) -> bool:
        """Delete an attempt and free its slot. Return False if the job has another attempt."""
        if self.attempt(ref) != record:
            return False
        self._write(self.key_of(ATTEMPT, ref), None)
        if record.slot:
            self._write(record.slot, None)
        return True

    def is_free(self, slot: str) -> bool:
        """Return whether no attempt occupies a slot."""
        return CURRENT.get().get(self.table, slot) is None

    def take_rate(self, concurrency_key: str, rate: int, per: int, now: int) -> int:
        """Count a start and return `now`, or return the later time at which the rate allows one."""
        key = limit_row(RATE, concurrency_key)
        entry = CURRENT.get().get(self.table, key)
        window = RateWindow() if entry is None else RateWindow(*entry.value)
        is_ahead = bool(window.starts) and window.starts[-1][0] > now + limits.CLOCK_BACK_MS
        free = window.free_at(rate, per, now)
        if free == now:
            window.add(now)
        if free == now or is_ahead:  # after the clock was set back, the wait must not begin anew
            expires = now + window.per + limits.RATE_RETENTION_MS
            row = TableEntry([window.per, window.starts], now, expires)
            CURRENT.get().write(self.table, key, row)
        return free

    def runner(self, runner: str) -> RunnerRecord | None:
        """Return a runner's registration."""
        entry = CURRENT.get().get(self.table, f"{RUNNER} {runner}")
        return runner_of(entry)

    def put_runner(self, runner: str, record: RunnerRecord | None) -> None:
        """Store or delete a runner's registration."""
        self._write(f"{RUNNER} {runner}", None if record is None else list(record))

    def retry(self, ref: JobRef) -> Job | None:
        """Return a job's retry state."""
        entry = CURRENT.get().get(self.table, self.key_of(RETRY, ref))
        return None if entry is None else decode_job(entry.value)

    def put_retry(self, ref: JobRef, job: Job | None) -> None:
        """Store or delete a job's retry state."""
        if job is not None or self.retry(ref) is not None:
            self._write(self.key_of(RETRY, ref), None if job is None else job.row())

    def _write(self, key: str, value: Any) -> None:
        CURRENT.get().write(self.table, key, None if value is None else TableEntry(value))


def _remove(slots: dict[Any, dict[JobRef, str]], concurrency_key: Any, ref: JobRef) -> None:
    if (own := slots.get(concurrency_key)) is not None:
        own.pop(ref, None)
        if not own:
            del slots[concurrency_key]


def _assign(mapping: dict[Any, Any], key: Any, value: Any) -> None:
    if value is None:
        mapping.pop(key, None)
    else:
        mapping[key] = value
