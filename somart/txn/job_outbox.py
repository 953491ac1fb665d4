"""The transactional outbox for jobs, which run after their commit (decision 023). No I/O.

A job is a row in the outbox of the cell that enqueued it, written atomically with the handler's
other writes. The dispatcher (`jobs/dispatcher.py`) deletes the row in the transaction that handles
the result, or updates it for the next attempt.
"""

from __future__ import annotations

from collections.abc import Container, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from hashlib import blake2b
from typing import TYPE_CHECKING, Any, NamedTuple

from ..base import limits
from ..errors import SomaError
from ..model.query import EQUAL, QueryCondition
from ..model.retry_policy import DEFAULT, DONE, FAILED, RetryPolicy
from ..storage.interface import KeyRange, Query, Reader, TableHandle
from ..storage.rows import Item, Key, TableEntry
from ..storage.value_codec import storable
from ..values import Value, Variant, text
from .job_ranks import DEAD, MANY_KEYS, ONE_KEY, RANK, UNLIMITED, rank_of

if TYPE_CHECKING:
    from .transaction import Transaction

OUTBOX = "#outbox"

CALL, ANSWER, FAILURE = "call", "answer", "failure"
"""The stages of a job: run its handler, then report the result or the permanent failure."""

CANCELLED, CANCELLED_LATE = 1, 2
"""How a job was cancelled: before it was known to have started, or while it was running."""

_ANSWER = frozenset({"status", "headers", "url", "body"})
_LATER = (408, 425, 429)
"""Retryable statuses below 500: timeout, too early, too many (RFC 9110, RFC 8470, RFC 6585)."""

_FORMAT = 1

_MATCH = "match"
"""The field by which `cancel` finds a job whose arguments can be written in several key orders."""

OUTBOX_INDEXES = (("rank",), ("stopped", "due"), ("stopped", "tried"), ("match",))
"""A literal, so that packages without jobs can leave this module out."""


@dataclass(frozen=True, slots=True)
class Job:
    """One row of the outbox.

    * `made` and `due`: Unix milliseconds.
    * `tried` and `error`: the current stage's number of failed attempts and last error.
    * `told`: the result or error to pass to the `_done` or `_failed` handler.
    * `stopped`: whether the job is in the dead-letter queue.
    * `by`: its concurrency key.
    * `cancelled`: nonzero if it must not be retried.
    * `node`: the cluster node that enqueued it, or empty if one node must enforce its limits across
      the cluster.
    * `trace`: the `traceparent` of the request that enqueued it (`trace_context.py`).
    * `unique`: the key under which its status is kept, if any.
    * `fair`: the key by which it takes turns with the other jobs under its limits.
    """

    cell: str
    handler: str
    args: Sequence[Value]
    made: int
    due: int
    policy: RetryPolicy = DEFAULT
    stage: str = CALL
    tried: int = 0
    error: str = ""
    told: Value = None
    stopped: bool = False
    by: str = ""
    cancelled: int = 0
    node: str = ""
    trace: str = ""
    unique: str = ""
    fair: str = ""

    @property
    def runs(self) -> str:
        """The name of the handler that the current stage runs."""
        return self.handler + {CALL: "", ANSWER: DONE, FAILURE: FAILED}[self.stage]

    def answered(self, answer: Value) -> Job:
        """Return the job advanced to the ANSWER stage, with its `[outside]` handler's result."""
        return replace(self, stage=ANSWER, tried=0, error="", told=storable(answer))

    def failed(self, why: Mapping[str, Value], now: int, draw: float, heard: bool) -> Job:
        """Return the job after a failed attempt. `why` is a Map with an `error`.

        The job is retried after a backoff unless it is cancelled, has no attempts left, or `why`
        has `retry: false` (which `tries forever` ignores). It then goes to the `_failed` handler if
        there is one (`heard`), and otherwise to the dead-letter queue.
        """
        tried, error = self.tried + 1, text(why["error"])[: limits.STORED_ERROR]
        tries = self.policy.tries
        last = tries and (tried >= tries or why.get("retry") is False)
        if not last and not (self.cancelled and self.stage == CALL):
            due = now + self.policy.pause(tried, draw)
            return replace(self, tried=tried, error=error, due=due)
        if self.stage == CALL and heard:
            told = storable({**why, "tries": tried})
            return replace(self, stage=FAILURE, tried=0, error=error, told=told, due=now)
        return replace(self, tried=tried, error=error, stopped=True)

    def stuck(self, error: str) -> Job:
        """Return the job moved to the dead-letter queue because its outcome cannot be stored."""
        return replace(self, told=None, error=error[: limits.STORED_ERROR], stopped=True)

    def row(self) -> dict[str, Value]:
        """Return the job as a stored row."""
        found: dict[str, Value] = {"format": _FORMAT}
        for name in self.__slots__:
            value = getattr(self, name)
            found[name] = list(value) if name in ("args", "policy") else value
        return found


def job_entry(key: Key, job: Job, position: int = 0) -> TableEntry:
    """Return the row of a job with its indexed fields. See `rank_of` for `position`."""
    policy = job.policy
    is_limited = job.stage == CALL and not job.cancelled and policy.counted
    is_immediate = job.cancelled or (job.stage != CALL and not job.tried)
    due = 0 if is_immediate else job.due
    if job.stopped and not job.cancelled:
        kind = DEAD
    elif not is_limited:
        kind = UNLIMITED
    else:
        kind = MANY_KEYS if due and job.by != f"{job.cell}.{job.handler}" else ONE_KEY
    key_part = job.by if kind == ONE_KEY else ""
    alike = f"{job.cell} {job.handler} {policy.priority} {job.tried > 0} {job.node} {key_part}"
    row = job.row()
    row[RANK] = rank_of(kind, alike, due, job.made, position, job_id_of(key))
    if (match := _match_of(job.cell, job.handler, job.args)) is not None:
        row[_MATCH] = match
    return TableEntry(row)


class FailedRows(NamedTuple):
    """Rows of failed jobs. If `complete` is false, there may be more."""

    rows: list[Item]
    complete: bool


def failed_jobs(reader: Reader, table: TableHandle, stopped: bool) -> FailedRows:
    """Return the dead-lettered jobs of an outbox, or else those that are being retried."""
    limit = limits.FAILED_JOBS_COUNTED
    conditions = [QueryCondition("stopped", EQUAL, stopped)]
    conditions.append(QueryCondition("tried", ">=", 0 if stopped else 1))

    def accept(_key: Key, entry: TableEntry) -> bool:
        row = entry.value
        return bool(row.get("stopped") is stopped and (stopped or row.get("tried")))

    found = reader.query(table, Query(conditions, "tried", limit=limit, accept=accept))
    if found is not None:
        return FailedRows(found.rows, len(found.rows) < limit)
    rows = reader.scan(table, KeyRange(limit=limit))  # it is small, or not indexed yet
    return FailedRows([row for row in rows if accept(*row)], len(rows) < limit)


def error_of(outcome: Value) -> Mapping[str, Value] | None:
    """Return the failure that an `[outside]` handler's result represents, or None.

    A failure is a Map with an `error`, as for `?`, or an `http_request` response with a retryable
    status.
    """
    if type(outcome) is not dict:
        return None
    if outcome.get("error") is not None:
        return outcome
    status = outcome.get("status")
    if type(status) is int and outcome.keys() >= _ANSWER and (status in _LATER or status >= 500):
        return {**outcome, "error": f"{text(outcome['url'])}: status code {status}"}
    return None


def decode_job(row: Mapping[str, Any]) -> Job:
    """Decode a row. Raises SomaError if a later version of Soma wrote it."""
    if row.get("format") != _FORMAT:
        raise SomaError("a later version of Soma has stored this call: only such a one can run it")
    fields = {name: row[name] for name in Job.__slots__ if name in row}
    return Job(**{**fields, "policy": RetryPolicy(*row["policy"])})


def enqueue_job(transaction: Transaction, table: TableHandle, mark: str, call: Job) -> None:
    """Enqueue a job that runs if the transaction commits. `mark` must be unique to the job.

    Raises SomaError if the outbox is full.
    """
    size = transaction.estimate(table)
    if size >= limits.STORED_CALLS:
        raise SomaError(
            f"{limits.STORED_CALLS} stored calls wait already: look at `soma calls` for what keeps"
            " them"
        )
    key = f"{_key_prefix(call.cell, call.handler, call.args)}.{mark}"
    if transaction.trial:  # the model checker compares rows, and ranks would only set them apart
        transaction.write(table, key, TableEntry(call.row()))
    else:
        pending = transaction.writes.get(table)
        position = size + (len(pending.data) if pending else 0)
        transaction.write(table, key, job_entry(key, call, position))


def job_id_of(key: Key) -> str:
    """Return a job's unique id, without the key's prefix, which could reveal its arguments."""
    return str(key).rpartition(".")[2]


def _key_prefix(cell: str, handler: str, args: Sequence[Value]) -> str:
    """Return the key prefix shared by all jobs with this handler and these arguments."""
    return blake2b(text([cell, handler, *args]).encode(), digest_size=8).hexdigest()


def _match_of(cell: str, handler: str, args: Sequence[Value]) -> str | None:
    """Return a digest that ignores the order of Map keys, or None if the key prefix does too."""
    reorderable: list[Value] = []

    def ordered(value: Value) -> Value:
        if type(value) is list:
            return [ordered(item) for item in value]
        if type(value) is Variant and value.items is not None:
            return [value.name, *map(ordered, value.items)]
        if type(value) is Variant and value.fields is not None:
            return [value.name, ordered(value.fields)]
        if type(value) is not dict:
            return value
        if len(value) > 1:
            reorderable.append(value)
        return {name: ordered(value[name]) for name in sorted(value)}

    canonical = [ordered(arg) for arg in args]
    return f"m{_key_prefix(cell, handler, canonical)}" if reorderable else None


def cancel(
    transaction: Transaction,
    table: TableHandle,
    call: tuple[str, str, list[Value]],
    running: Container[tuple[TableHandle, Key]],
) -> None:
    """Cancel the jobs that match `call` (cell, handler, arguments).

    Only the range of matching jobs is read, so other jobs never conflict with this. A running job
    finishes its current attempt, and its outcome is reported as usual.
    """
    for key, entry in dict(_candidates(transaction, table, call)).items():
        found = decode_job(entry.value)
        matches = (found.cell, found.handler, found.args) == call
        if matches and found.stage == CALL and not found.cancelled:
            late = CANCELLED_LATE if (table, key) in running else CANCELLED
            job = replace(found, cancelled=late, stopped=False)
            transaction.write(table, key, job_entry(key, job))


def _candidates(
    transaction: Transaction, table: TableHandle, call: tuple[str, str, list[Value]]
) -> Iterator[Item]:
    prefix = _key_prefix(*call)
    yield from transaction.scan(table, KeyRange(f"{prefix}.", f"{prefix}/"))
    if (match := _match_of(*call)) is not None:
        found = transaction.query(table, Query([QueryCondition(_MATCH, EQUAL, match)]))
        rows = transaction.stream(table) if found is None else found.rows
        yield from (row for row in rows if row[1].value.get(_MATCH) == match)
