"""The transactional outbox for jobs, which run after their commit (design/jobs.md). No I/O.

A job is a row in the outbox of the cell that enqueued it, written atomically with the handler's
other writes. The dispatcher (`jobs/dispatcher.py`) deletes the row in the transaction that handles
the result, or updates it for the next attempt.
"""

from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from hashlib import blake2b
from typing import Any, NamedTuple

from ...base import limits
from ...base.key_digest import key_digest
from ...base.secret_text import mask_text
from ...base.url_credentials import without_url_paths
from ...context.call_context import TENANT, Identity, JobAudience, job_identity
from ...context.external_effects import OUTCOME_UNKNOWN
from ...errors import CONCEALED, SomaError, UnreadFile, without_database
from ...model.retry_policy import DEFAULT, DONE, FAILED, RetryPolicy
from ...storage.index_ranges import IndexRange, IndexUnusable, select
from ...storage.indexes import Index, index_of
from ...storage.interface import KeyRange, Placing, Reader, TableHandle
from ...storage.internal_queries import indexed_rows
from ...storage.rows import Item, Key, TableEntry
from ...storage.value_codec import storable
from ...values import Value, Variant, text
from ...values.file_references import described
from ...values.string_format import excerpt
from .job_ranks import (
    DEAD,
    MANY_KEYS,
    ONE_KEY,
    PER_MILLISECOND,
    POSITION,
    RANK,
    UNKEYED,
    lane_named,
    order_position,
    rank_of,
)
lazy from ..stored_callers import StoredCallers
lazy from ..transaction import Transaction

OUTBOX = "#outbox"
ATTEMPTS, OWN_ATTEMPTS = "#attempts", "#own_attempts"
"""The tables of running attempts: one that all nodes share, and one that stays on the node."""

ATTEMPT, RETRY = "a", "p"
"""The kinds of row in those tables that belong to one job (`jobs/attempt_ledger.py`)."""

CALL, ANSWER, FAILURE = "call", "answer", "failure"
"""The stages of a job: run its handler, then report the result or the permanent failure."""

CANCELLED, CANCELLED_LATE = 1, 2
"""How a job was cancelled: before it was known to have started, or while it was running."""
WITHDRAWN = 3
"""Its run is aborting. An attempt in progress ends by itself, since `undo` may need its result.
The attempts go on while the job `is_in_flight`, or its effect could arrive after the `undo`."""

UNNUMBERED = -1
"""The `sequence` of an ordered job until its transaction commits."""

_FORMAT, _TENANT_FORMAT = 1, 2
"""A job within a tenant has the second, as in Soma 0.9.0."""
_OPTIONAL = frozenset(
    {"unique", "fair", "params", "callbacks", "crashes", "delay", "attempts", "caller", "audience"}
    | {"rejected", "sequence", "endpoint_failed", "has_secrets", "settled", "watched"}
)
"""The fields that rows omit if they are empty. The jobs of earlier releases lack some."""
_LISTS = frozenset({"args", "policy", "params", "callbacks", "audience"})
_CRASHED = "the node stopped while the job was running"

_MATCH = "match"
"""The field by which `cancel` finds a job whose arguments can be written in several key orders."""

BY_RANK, BY_DUE = index_of(".rank:String"), index_of(".stopped:Bool, .due:Float")
_BY_ATTEMPTS, _BY_MATCH = index_of(".stopped:Bool, .tried:Int"), index_of(".match:Value")
BY_POSITION = index_of(".position:String")


def outbox_indexes() -> list[Index]:
    return [BY_RANK, BY_DUE, _BY_ATTEMPTS, _BY_MATCH, BY_POSITION]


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
    * `trace`: the trace of the request that enqueued it (`trace_context.py`).
    * `unique`: the key under which its status is kept, if any.
    * `fair`: the key by which it takes turns with the other jobs under its limits.
    * `params` and `callbacks`: the names of its arguments, and the suffixes of the handlers that
      wait for its outcome. Jobs of version 0.1 have neither. The latter may also have a stamp
      (`migrations/job_conversions.py`).
    * `crashes`: how many attempts in a row have ended with their node.
    * `delay`: the backoff in ms that the handler or a server has demanded.
    * `attempts`: how many attempts it took to get its result.
    * `caller`: the user, roles and claims that it runs with, unless the system has enqueued it.
      A job within a tenant has no user, but that `tenant`.
    * `audience`: the fields of its `JobAudience`.
    * `rejected`: whether all attempts so far are known to have had no effect.
    * `sequence`: its number in commit order (`job_order.py`), or 0 if it has none or has lost
      its place.
    * `endpoint_failed`: whether its last attempt failed at an untrusted URL.
    * `has_secrets`: whether its enqueuer has used an encrypted slot.
    * `settled`: whether the provider has finished with all attempts so far.
    * `watched`: whether an operator waits for its outcome (`jobs/job_outcomes.py`).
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
    params: Sequence[str] = ()
    callbacks: Sequence[str] = ()
    crashes: int = 0
    delay: int = 0
    attempts: int = 0
    caller: Mapping[str, Value] | None = None
    audience: Sequence[Value] = ()
    rejected: bool = False
    sequence: int = 0
    endpoint_failed: bool = False
    has_secrets: bool = False
    settled: bool = False
    watched: bool = False

    @property
    def owner(self) -> JobAudience | None:
        """To whom it belongs, if that was recorded."""
        if self.audience:
            return JobAudience(*self.audience)
        user = self.caller and self.caller.get("user")
        return None if self.caller is None else JobAudience(user or "", public=user is None)

    def identity(self, callers: StoredCallers) -> Identity:
        """Return the caller of its handler and callbacks, for row policies."""
        return job_identity(callers.read(self.caller), JobAudience(*self.audience))

    @property
    def runs(self) -> str:
        """The name of the handler that the current stage runs."""
        return self.handler + {CALL: "", ANSWER: DONE, FAILURE: FAILED}[self.stage]

    @property
    def queue(self) -> str:
        """The name under which operators pause the jobs of its handler."""
        return f"{self.cell}.{self.handler}"

    @property
    def signature(self) -> str:
        """What a version of the program must offer to run it."""
        return " ".join([self.queue, str(len(self.args)), *self.params, "", *self.callbacks])

    @property
    def version(self) -> tuple[str, int, int, int, int]:
        """A value that changes with each attempt, and with a cancellation."""
        return self.stage, self.tried, self.crashes, self.due, self.cancelled

    @property
    def is_cancelled(self) -> bool:
        """Whether its handler must not run again. Its callbacks are not affected by `cancel`."""
        is_deferred = self.cancelled == WITHDRAWN and self.is_in_flight
        return self.stage == CALL and bool(self.cancelled) and not is_deferred

    @property
    def is_dead(self) -> bool:
        """Whether it waits for an operator."""
        return self.stopped and not self.is_cancelled

    @property
    def is_limited(self) -> bool:
        """Whether its next attempt counts towards a concurrency limit or a rate limit."""
        return self.stage == CALL and not self.is_cancelled and self.policy.counted

    @property
    def is_ordered(self) -> bool:
        """Whether later jobs with its `order_key` must not start before it."""
        return self.sequence > 0 and self.is_limited and not self.stopped

    @property
    def is_serial(self) -> bool:
        """Whether it must end, with all its retries, before the next job of its `order_key`."""
        return self.is_limited and self.policy.at_once == 1

    @property
    def place(self) -> int:
        """Its sequence number. A delayed job has none, and queues at its due time."""
        return self.sequence or (self.due or self.made) * PER_MILLISECOND

    @property
    def order_key(self) -> str:
        """What the jobs that start in commit order have in common."""
        return key_digest(ascii((self.by, self.policy.priority, self.fair)), 12)

    @property
    def is_immediate(self) -> bool:
        """Whether it is to be handled now, whatever its due time."""
        return self.is_cancelled or (self.stage != CALL and not self.tried)

    @property
    def has_begun(self) -> bool:
        """Whether an earlier attempt may have had an effect."""
        return bool(self.tried or self.error) or self.cancelled == CANCELLED_LATE

    @property
    def has_unknown_outcome(self) -> bool:
        """Whether an attempt has ended that is not known to have had no effect."""
        return self.has_begun and not self.rejected

    @property
    def is_in_flight(self) -> bool:
        """Whether an attempt that has ended here may still take effect at the provider."""
        return self.stage == CALL and self.has_unknown_outcome and not self.settled

    @property
    def is_suspect(self) -> bool:
        """Whether it must run apart from other such jobs, so that a crash can be blamed on it."""
        return self.crashes >= 2 or (self.crashes > 0 and self._is_last_attempt)

    @property
    def _is_last_attempt(self) -> bool:
        is_bounded = self.policy.tries > 0 or self.cancelled == WITHDRAWN
        return is_bounded and (self.policy.tries or DEFAULT.tries) <= self.tried + 1

    def with_result(self, result: Value) -> Job:
        """Return the job advanced to the ANSWER stage, with its `[outside]` handler's result."""
        job = replace(self, stage=ANSWER, attempts=self.tried + 1, told=storable(result))
        return replace(job, tried=0, crashes=0, error="")

    def attempted(self, is_rejected: bool, settled: bool, endpoint_failed: bool = False) -> Job:
        """Return the job with what is known about the effect of an attempt that has just failed."""
        is_first = not (self.tried or self.error)
        rejected = is_rejected and (is_first or self.rejected)
        return replace(self, rejected=rejected, settled=settled, endpoint_failed=endpoint_failed)

    def interrupted(self) -> Job:
        """Return the job after an attempt that does not count, and whose outcome is lost."""
        return replace(self, error="the attempt was interrupted", rejected=False, settled=False)

    def failed(
        self,
        why: Mapping[str, Value],
        now: int,
        draw: float,
        has_callback: bool,
        retry_after: int = 0,
        was_redirected: bool = False,
    ) -> Job:
        """Return the job after a failed attempt. `why` is a Map with an `error`.

        The job is retried unless it is cancelled, has no attempts left, or `why` has `retry: false`
        (which `tries forever` ignores). It waits for the `retry_in` of `why`, or else for its
        backoff but at least `retry_after`.
        """
        is_final = self._is_last_attempt or (self.policy.tries and why.get("retry") is False)
        if is_final or self.is_cancelled:
            return self._given_up(why, now, has_callback)
        if was_redirected and why.get("retry") is not True:
            # The server may have acted, so each retry could repeat the effect. With `tries forever`
            # the program expects no failure, and an operator decides.
            return self._given_up(why, now, has_callback and self.policy.tries > 0)
        error, backoff = public_error(why), self.policy.pause(self.tried + 1, draw)
        chosen: Value = why.get("retry_in")
        if type(chosen) in (int, float) and chosen >= 0:
            backoff, retry_after = 0, chosen
        elif chosen is not None:
            error = f"`retry_in` takes a duration, got {excerpt(chosen)}; {error}"
        delay, error = int(min(retry_after, limits.RETRY_DELAY_MS)), error[: limits.STORED_ERROR]
        due = now + max(backoff, delay)
        sequence = self.place if self.is_serial else 0
        job = replace(self, tried=self.tried + 1, crashes=0, sequence=sequence)
        return replace(job, error=error, due=due, delay=delay)

    def withdrawn(self, why: Mapping[str, Value], now: int) -> Job:
        """Return a `WITHDRAWN` job for its `_failed` handler, without a further attempt."""
        job = replace(self, tried=self.tried - 1, rejected=self.rejected or not self.has_begun)
        return job._given_up(why, now, has_callback=True)

    def crashed(
        self, blamed: bool, now: int, draw: float, has_callback: bool, settled: bool = False
    ) -> Job:
        """Return the job after an attempt that ended with its node.

        The attempt counts, but only a job that is `blamed` for the crash is given up. One with
        `tries forever` is then left to an operator, as the program expects no failure of it.
        """
        job, crashes = self.attempted(False, settled), self.crashes + 1
        is_final = self._is_last_attempt or crashes >= limits.JOB_CRASHES
        if blamed and is_final and not self.is_cancelled:
            why = {"error": _CRASHED, "crashed": True}
            return job._given_up(why, now, has_callback and self.policy.tries > 0)
        tried = self.tried + (not self._is_last_attempt)
        due = now + min(self.policy.pause(crashes, draw), DEFAULT.pause(crashes, draw))
        return replace(job, tried=tried, crashes=crashes, error=_CRASHED, due=due)

    def _given_up(self, why: Mapping[str, Value], now: int, has_callback: bool) -> Job:
        """Return the job for its `_failed` handler if it has one, or else as a dead letter."""
        tried = self.tried + 1
        job = replace(self, tried=tried, crashes=0, sequence=0, error=public_error(why))
        if self.stage == CALL and has_callback:
            callback = storable({**why, "tries": tried, OUTCOME_UNKNOWN: not self.rejected})
            return replace(job, stage=FAILURE, tried=0, told=callback, due=now)
        return replace(job, stopped=True)

    def parked(self, reason: str) -> Job:
        """Return the job as a dead letter after an attempt that has run none of its code."""
        job = self.attempted(is_rejected=True, settled=not self.is_in_flight)
        return replace(job, tried=self.tried + 1, crashes=0, sequence=0, error=reason, stopped=True)

    def stuck(self, error: str) -> Job:
        """Return the job moved to the dead-letter queue because its outcome cannot be stored."""
        job = replace(self, told=None, endpoint_failed=False)
        return replace(job, error=error[: limits.STORED_ERROR], stopped=True)

    def row(self) -> dict[str, Value]:
        """Return the job as a stored row."""
        has_tenant = self.caller is not None and TENANT in self.caller
        found: dict[str, Value] = {"format": _TENANT_FORMAT if has_tenant else _FORMAT}
        for name in self.__slots__:
            value = getattr(self, name)
            if value or name not in _OPTIONAL:
                found[name] = list(value) if name in _LISTS else value
        return found


def job_entry(key: Key, job: Job, position: int = 0) -> TableEntry:
    """Return the row of a job with its indexed fields. See `rank_of` for `position`."""
    due = 0 if job.is_immediate else job.due
    if job.is_dead:
        kind = DEAD
    elif job.fair or (job.is_limited and job.by != job.queue):
        kind = MANY_KEYS if due else ONE_KEY
    else:
        kind = UNKEYED
    state = job.tried > 0, job.is_suspect, job.is_limited
    alike = job.signature, job.policy.priority, job.node, state
    keys = (job.by if job.is_limited else "", job.fair) if kind == ONE_KEY else ()
    row = job.row()
    made = job.made
    if job.is_ordered:
        row[POSITION] = order_position(job.order_key, job.sequence, job_id_of(key))
        made, position = divmod(job.sequence, PER_MILLISECOND)
    row[RANK] = rank_of(lane_named(kind, alike, keys), due, made, position, job_id_of(key))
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
    wanted = select(_BY_ATTEMPTS, [stopped], [(">=", 0 if stopped else 1)])
    rows = list(_candidate_rows(reader, table, wanted, limit))
    alike = (row for row in rows if row[1].value.get("stopped") is stopped)
    failed = [row for row in alike if stopped or row[1].value.get("tried")]
    return FailedRows(failed, len(rows) < limit)


def _candidate_rows(
    reader: Reader, table: TableHandle, wanted: IndexRange, limit: int | None
) -> Iterable[Item]:
    """Return the first rows of a range or, while its index is being built, of the table."""
    try:
        return indexed_rows(reader, table, wanted, limit)
    except IndexUnusable:
        return reader.stream(table) if limit is None else reader.scan(table, KeyRange(limit=limit))


def overdue_jobs(reader: Reader, table: TableHandle, before: int) -> list[Item]:
    """Return the first few jobs that have waited since `before` without an attempt."""
    wanted = select(BY_DUE, [False], [("<", before)])
    rows = _candidate_rows(reader, table, wanted, limits.HINTS_PER_TURN)
    waiting = (row for row in rows if not (row[1].value["stopped"] or row[1].value["tried"]))
    return [row for row in waiting if max(row[1].value["due"], row[1].value["made"]) < before]


def due_jobs(reader: Reader, table: TableHandle, before: int) -> list[Item]:
    """Return the first jobs whose due time is `before` a time, whether or not they are running."""
    wanted = select(BY_DUE, [False], [("<", before)])
    rows = _candidate_rows(reader, table, wanted, limits.DUE_JOBS_COUNTED)
    return [row for row in rows if not row[1].value["stopped"] and row[1].value["due"] < before]


def public_error(why: Mapping[str, Value]) -> str:
    """Return the message of a failure for job listings and `job_status`, which clients may see."""
    message = CONCEALED if why.get("concealed") is True else without_database(text(why["error"]))
    return without_url_paths(mask_text(message))[: limits.STORED_ERROR]


def requeued_fields(now: int) -> dict[str, Value]:
    """Return the fields with which a failing job starts its attempts anew."""
    return {"stopped": False, "tried": 0, "crashes": 0, "due": now}


def decode_job(row: Mapping[str, Any]) -> Job:
    """Decode a row. Raises SomaError if a later version of Soma wrote it."""
    if row.get("format") not in (_FORMAT, _TENANT_FORMAT):
        raise SomaError(
            "this job was enqueued by a newer version of Soma, and requires that version"
        )
    fields = {name: row[name] for name in Job.__slots__ if name in row}
    return Job(**{**fields, "policy": RetryPolicy(*row["policy"])})


def enqueue_job(
    transaction: Transaction, table: TableHandle, mark: str, call: Job, prefix: str = ""
) -> Key:
    """Enqueue a job that runs if the transaction commits, and return the key of its row.

    `mark` must be unique to the job. A `prefix` replaces the one by which `cancel` finds it.
    Raises SomaError if the outbox is full.
    """
    size = transaction.estimate(table)
    if size >= limits.STORED_CALLS:
        raise SomaError(
            f"{limits.STORED_CALLS} stored calls wait already: look at `soma calls` for what keeps"
            " them"
        )
    if table.remote and isinstance(table, Placing):
        mark = table.placed(mark, call.args[0] if call.args else None)
    key = f"{prefix}.{mark}" if prefix else job_key(call, mark)
    if transaction.trial:  # the model checker compares rows, and ranks would only set them apart
        transaction.write(table, key, TableEntry(call.row()))
    else:
        pending = transaction.writes.get(table)
        position = size + (len(pending.data) if pending else 0)
        has_order = call.by != call.queue or call.policy.at_once == 1
        if has_order and call.is_limited and not call.due:
            call = replace(call, sequence=UNNUMBERED)
        transaction.write(table, key, job_entry(key, call, position))
    return key


def job_key(job: Job, mark: str) -> str:
    """Return the key of a job's row, by which `cancel` finds it."""
    return f"{key_prefix(job.cell, job.handler, job.args)}.{mark}"


def ledger_key(kind: str, outbox: TableHandle, key: Key) -> str:
    """Return the key of a job's row of the given kind in its table of attempts."""
    return f"{kind} {outbox.name} {key}"


def job_id_of(key: Key) -> str:
    """Return a job's unique id, without the key's prefix, which could reveal its arguments."""
    return str(key).rpartition(".")[2]


def key_prefix(cell: str, handler: str, args: Sequence[Value]) -> str:
    """Return the key prefix shared by all jobs with this handler and these arguments."""
    try:
        call = text([cell, handler, *args])
    except UnreadFile:
        call = text([cell, handler, *map(described, args)])
    return blake2b(call.encode(), digest_size=8).hexdigest()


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
    return f"m{key_prefix(cell, handler, canonical)}" if reorderable else None


def cancel(
    transaction: Transaction,
    table: TableHandle,
    call: tuple[str, str, list[Value]],
    running: Container[tuple[TableHandle, Key]],
    is_allowed: Callable[[Job], bool] = lambda _job: True,
) -> None:
    """Cancel the jobs that match `call` (cell, handler, arguments).

    Only the range of matching jobs is read, so other jobs never conflict with this. The node that
    runs one of them stops its attempt, and reports the outcome.
    """
    for key, entry in dict(_candidates(transaction, table, call)).items():
        found = decode_job(entry.value)
        matches = (found.cell, found.handler, found.args) == call
        if matches and found.stage == CALL and not found.cancelled and is_allowed(found):
            late = CANCELLED_LATE if (table, key) in running else CANCELLED
            job = replace(found, cancelled=late, stopped=False)
            transaction.write(table, key, job_entry(key, job))


def _candidates(
    transaction: Transaction, table: TableHandle, call: tuple[str, str, list[Value]]
) -> Iterator[Item]:
    prefix = key_prefix(*call)
    yield from transaction.scan(table, KeyRange(f"{prefix}.", f"{prefix}/"))
    if (match := _match_of(*call)) is not None:
        rows = _candidate_rows(transaction, table, select(_BY_MATCH, [match]), None)
        yield from (row for row in rows if row[1].value.get(_MATCH) == match)
