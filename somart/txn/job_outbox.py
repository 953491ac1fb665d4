"""Stored calls: what a transaction wants to happen after its commit (decision 023). No I/O.

A call is a row in the outbox of the cell that stored it, written with all else that its handler
writes. Who carries it out (`jobs/dispatcher.py`) takes the row away in the transaction that takes
the result, or puts it back with what the next try has to know.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Container, Iterator, Mapping, Sequence
from contextvars import ContextVar
from dataclasses import dataclass, replace
from hashlib import blake2b
from itertools import islice
from math import isfinite
from typing import TYPE_CHECKING, Any

from ..base import limits
from ..errors import SomaError, type_error
from ..model.retry_policy import DEFAULT, DONE, FAILED, RetryPolicy
from ..storage.table import Key, Table, TableEntry
from ..storage.value_codec import storable
from ..values import Value, text

if TYPE_CHECKING:
    from .transaction import Transaction

OUTBOX = "#outbox"
CALL_KEY: ContextVar[str | None] = ContextVar("somart_call_key", default=None)
"""The key of the stored call that runs."""

CALL, ANSWER, FAILURE = "call", "answer", "failure"
"""The stages of a stored call: its handler is to run; what that yielded, or why it failed for good,
is to be told."""

CANCELLED, CANCELLED_LATE = 1, 2
"""What `cancel` leaves of a call: it had not begun as far as anybody knew, or it was running."""

_ANSWER = frozenset({"status", "headers", "url", "body"})
_LATER = (408, 425, 429)
"""Besides those from 500 on: too slow, too early, too many (RFC 9110, RFC 6585, RFC 8470)."""

_FORMAT = 1


@dataclass(frozen=True, slots=True)
class Job:
    """One row. `made` and `due` are milliseconds since the epoch. `tried` counts the failed tries
    of the present stage, and `error` says why the last one has; `told` is what the handlers of
    later stages hear. A call that is `stopped` waits for a person. `by` is what it is counted with
    for its limits. A call that is `cancelled` is not tried again. `node` has stored it, in a
    cluster; it is empty for a call that one node has to count with those of all others. `trace` is
    the header that says which request wanted it (`trace_context.py`)."""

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
        """The name of the handler that the present stage runs."""
        return self.handler + {CALL: "", ANSWER: DONE, FAILURE: FAILED}[self.stage]

    def answered(self, answer: Value) -> Job:
        """The call when its handler has yielded something outside."""
        return replace(self, stage=ANSWER, tried=0, error="", told=storable(answer))

    def failed(self, why: Mapping[str, Value], now: int, draw: float, heard: bool) -> Job:
        """The call after a try that failed, `why` being a Map with an `error`. It waits for the
        next one, unless it is cancelled, or `why` has `retry: false` and it is not tried for ever.
        After the last one the `_failed` handler is told, if the call is `heard`; else it waits for
        a person."""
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
        """The call when what has become of it cannot be stored."""
        return replace(self, told=None, error=error[: limits.STORED_ERROR], stopped=True)

    def row(self) -> dict[str, Value]:
        """As it is stored."""
        found: dict[str, Value] = {"format": _FORMAT}
        for name in self.__slots__:
            value = getattr(self, name)
            found[name] = list(value) if name in ("args", "policy") else value
        return found


class FailedJobs:
    """The rows of an outbox whose calls have failed, kept up to date by its table (`census`)."""

    def __init__(self) -> None:
        self.rows: dict[Key, Mapping[str, Any]] = {}

    def clear(self) -> None:
        """All rows are about to be read anew."""
        self.rows.clear()

    def loaded(self, rows: Mapping[Key, TableEntry]) -> None:
        """These rows have been read."""
        for key, entry in rows.items():
            self.changed(key, None, entry)

    def changed(self, key: Key, _old: TableEntry | None, new: TableEntry | None) -> None:
        """A row has come, gone, or changed."""
        if new is not None and (new.value.get("stopped") or new.value.get("tried")):
            self.rows[key] = new.value
        else:
            self.rows.pop(key, None)


def error_of(outcome: Value) -> Mapping[str, Value] | None:
    """Why a handler outside has to try again, by what it has yielded: a Map with an `error`, as for
    `?`, or an answer of `http_request` by which the server wants to be asked later."""
    if type(outcome) is not dict:
        return None
    if outcome.get("error") is not None:
        return outcome
    status = outcome.get("status")
    if type(status) is int and outcome.keys() >= _ANSWER and (status in _LATER or status >= 500):
        return {**outcome, "error": f"{text(outcome['url'])}: status code {status}"}
    return None


def decode_job(row: Mapping[str, Any]) -> Job:
    """The call of a row. Raises SomaError for one that a later version has written."""
    if row.get("format") != _FORMAT:
        raise SomaError("a later version of Soma has stored this call: only such a one can run it")
    fields = {name: row[name] for name in Job.__slots__ if name in row}
    return Job(**{**fields, "policy": RetryPolicy(*row["policy"])})


def enqueue_job(transaction: Transaction, table: Table, mark: str, call: Job) -> None:
    """Has the call carried out if the transaction commits; `mark` is a text that no other call has.
    Raises SomaError when too many wait."""
    if table.visible() >= limits.STORED_CALLS:
        raise SomaError(
            f"{limits.STORED_CALLS} stored calls wait already: look at `soma calls` for what keeps"
            " them"
        )
    key = f"{_key_prefix(call.cell, call.handler, call.args)}.{mark}"
    transaction.write(table, key, TableEntry(call.row()))


def job_id_of(key: Key) -> str:
    """What tells a stored call from all others, and no more: its key would tell its arguments."""
    return str(key).rpartition(".")[2]


def _key_prefix(cell: str, handler: str, args: Sequence[Value]) -> str:
    """What keys of calls begin with, so that those of the same handler and arguments are found."""
    return blake2b(text([cell, handler, *args]).encode(), digest_size=8).hexdigest()


def cancel(
    transaction: Transaction,
    table: Table,
    call: tuple[str, str, list[Value]],
    running: Container[tuple[Table, Key]],
) -> None:
    """Takes back the stored calls of a handler (cell, name) with these arguments. Those that run
    end with this try, and are told of as ever."""
    for key in _keys_with_prefix(transaction, table, f"{_key_prefix(*call)}."):
        entry = transaction.read(table, key)
        found = None if entry is None else decode_job(entry.value)
        if found is None or found.stage != CALL or found.cancelled:
            continue
        if (found.cell, found.handler, found.args) == call:
            late = CANCELLED_LATE if (table, key) in running else CANCELLED
            row = replace(found, cancelled=late, stopped=False).row()
            transaction.write(table, key, TableEntry(row))


def _keys_with_prefix(transaction: Transaction, table: Table, start: str) -> Iterator[Key]:
    """The keys that begin so, with those that this transaction has written."""
    table.ready()
    keys = table.keys()
    found = {}
    for key in islice(keys, bisect_left(keys, start), None):
        if not str(key).startswith(start):
            break
        found[key] = True
    pending = transaction.writes.get(table)
    for key in () if pending is None else pending.data:
        if str(key).startswith(start):
            found[key] = True
    yield from found


def due_at(now: int, delay: Value, instant: Value) -> int:
    """When a call is due (ms): after a delay in milliseconds, or at an instant in seconds, as
    `now()` has it. Without either it is 0, as other nodes have other clocks. Raises SomaError for
    what is neither."""
    for value, option in ((delay, "in"), (instant, "at")):
        finite = type(value) is int or (type(value) is float and isfinite(value * 1000))
        if value is not None and not finite:
            raise type_error(f"later: `{option}` takes a number, got {text(value)}")
    if instant is not None:
        return int(instant * 1000)
    return 0 if delay is None else now + max(0, int(delay))
