"""The transactional outbox for jobs, which run after their commit (decision 023). No I/O.

A job is a row in the outbox of the cell that enqueued it, written atomically with the handler's
other writes. The dispatcher (`jobs/dispatcher.py`) deletes the row in the transaction that handles
the result, or updates it for the next attempt.
"""

from __future__ import annotations

from collections.abc import Container, Mapping, Sequence
from contextvars import ContextVar
from dataclasses import dataclass, replace
from hashlib import blake2b
from math import isfinite
from typing import TYPE_CHECKING, Any

from ..base import limits
from ..errors import SomaError, type_error
from ..model.retry_policy import DEFAULT, DONE, FAILED, RetryPolicy
from ..storage.interface import KeyRange, Store, TableHandle
from ..storage.rows import Key, TableEntry
from ..storage.value_codec import storable
from ..values import Value, text

if TYPE_CHECKING:
    from .transaction import Transaction

OUTBOX = "#outbox"
CALL_KEY: ContextVar[str | None] = ContextVar("somart_call_key", default=None)
"""The idempotency key of the running job."""

CALL, ANSWER, FAILURE = "call", "answer", "failure"
"""The stages of a job: run its handler, then report the result or the permanent failure."""

CANCELLED, CANCELLED_LATE = 1, 2
"""How a job was cancelled: before it was known to have started, or while it was running."""

_ANSWER = frozenset({"status", "headers", "url", "body"})
_LATER = (408, 425, 429)
"""Retryable statuses below 500: timeout, too early, too many (RFC 9110, RFC 8470, RFC 6585)."""

_FORMAT = 1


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


class FailedJobs:
    """The failed jobs of an outbox, kept up to date by the store's change feed."""

    def __init__(self, store: Store, table: TableHandle) -> None:
        self._store = store
        self._table = table
        self._rows: dict[Key, Mapping[str, Any]] | None = None
        store.watch(table, self._changed)

    @property
    def rows(self) -> Mapping[Key, Mapping[str, Any]]:
        """The rows of the jobs that have failed at least once. Raises SomaError."""
        if self._rows is None:
            found = self._store.hints().stream(self._table)
            self._rows = {key: entry.value for key, entry in found if _has_failed(entry)}
        return self._rows

    def _changed(self, table: TableHandle, key: Key | None) -> None:
        if key is None or self._rows is None:
            self._rows = None
        elif (entry := self._store.hints().get(table, key)) is not None and _has_failed(entry):
            self._rows[key] = entry.value
        else:
            self._rows.pop(key, None)


def _has_failed(entry: TableEntry) -> bool:
    return bool(entry.value.get("stopped") or entry.value.get("tried"))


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
    if transaction.estimate(table) >= limits.STORED_CALLS:
        raise SomaError(
            f"{limits.STORED_CALLS} stored calls wait already: look at `soma calls` for what keeps"
            " them"
        )
    key = f"{_key_prefix(call.cell, call.handler, call.args)}.{mark}"
    transaction.write(table, key, TableEntry(call.row()))


def job_id_of(key: Key) -> str:
    """Return a job's unique id, without the key's prefix, which could reveal its arguments."""
    return str(key).rpartition(".")[2]


def _key_prefix(cell: str, handler: str, args: Sequence[Value]) -> str:
    """Return the key prefix shared by all jobs with this handler and these arguments."""
    return blake2b(text([cell, handler, *args]).encode(), digest_size=8).hexdigest()


def cancel(
    transaction: Transaction,
    table: TableHandle,
    call: tuple[str, str, list[Value]],
    running: Container[tuple[TableHandle, Key]],
) -> None:
    """Cancel the jobs that match `call` (cell, handler, arguments).

    A running job finishes its current attempt, and its outcome is reported as usual.
    """
    prefix = _key_prefix(*call)
    for key, entry in transaction.scan(table, KeyRange(f"{prefix}.", f"{prefix}/")):
        found = decode_job(entry.value)
        if found.stage != CALL or found.cancelled:
            continue
        if (found.cell, found.handler, found.args) == call:
            late = CANCELLED_LATE if (table, key) in running else CANCELLED
            row = replace(found, cancelled=late, stopped=False).row()
            transaction.write(table, key, TableEntry(row))


def due_at(now: int, delay: Value, instant: Value) -> int:
    """Return a job's due time in Unix milliseconds. Raises SomaError for a non-numeric option.

    `delay` is in milliseconds, and `instant` in seconds like `now()`. With neither, the result is 0
    rather than `now`, because the clocks of other nodes may differ.
    """
    for value, option in ((delay, "in"), (instant, "at")):
        finite = type(value) is int or (type(value) is float and isfinite(value * 1000))
        if value is not None and not finite:
            raise type_error(f"later: `{option}` takes a number, got {text(value)}")
    if instant is not None:
        return int(instant * 1000)
    return 0 if delay is None else now + max(0, int(delay))
