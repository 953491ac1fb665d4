"""Histories of client calls, as JSON lines that any checker can read.

The format is documented in `docs/internals/history-format.md`. Soma's own checkers are in
`tests/system/simulation`.
"""

import json
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from ..core.values import Value
from ..core.values.json_codec import to_json
from .client_operations import ERROR, ClientOperation
from .client_operations import OK as DONE

VERSION = 1
CALLS = "calls"
"""The model name for calls of an arbitrary program. No checker in this package accepts it."""
OK = "ok"
FAIL = "fail"
"""The call definitely had no effect (`definite: true`)."""
UNKNOWN = "unknown"
"""The call may have taken effect, or may do so later (`definite: false`, or no response)."""

OUTCOMES = (OK, FAIL, UNKNOWN)


class HistoryError(ValueError):
    """A malformed history. The message names the line, where there is one."""


@dataclass(frozen=True, slots=True)
class HistoryCall:
    """One client call.

    `operation` is a name followed by hashable arguments. Times are integers from a clock shared by
    all clients, and `ended` is None if there was no response.
    """

    process: int
    operation: tuple[Any, ...]
    began: int
    ended: int | None
    outcome: str
    result: Any = None

    @property
    def happened(self) -> bool:
        """Whether the call definitely took effect."""
        return self.outcome == OK

    def __str__(self) -> str:
        name, *args = self.operation
        shown = f"{name}({', '.join(map(repr, args))})"
        outcome_text = f"→ {self.result!r}" if self.outcome == OK else self.outcome
        until = "" if self.ended is None else self.ended
        return f"p{self.process} {shown} {outcome_text} [{self.began}…{until}]"


@dataclass(frozen=True, slots=True)
class CallHistory:
    """The calls on an object of a known model, ordered by start time."""

    model: str
    calls: tuple[HistoryCall, ...]
    initial: Any = None


def freeze(value: Any) -> Any:
    """Return `value` with its lists converted to tuples, so that it is hashable.

    Raises HistoryError for a JSON object, which no model uses.
    """
    if isinstance(value, list | tuple):
        return tuple(map(freeze, value))
    if isinstance(value, dict):
        raise HistoryError("a history cannot contain objects as values")
    return value


def write_history(history: CallHistory) -> Iterator[str]:
    """Yield the lines of a history, without line endings."""
    head = {"history": VERSION, "model": history.model, "initial": history.initial}
    yield json.dumps(head)
    for call in history.calls:
        line = {
            "process": call.process,
            "operation": call.operation,
            "began": call.began,
            "ended": call.ended,
            "outcome": call.outcome,
            "result": call.result,
        }
        yield json.dumps(line)


def write_operations(operations: Iterable[ClientOperation]) -> Iterator[str]:
    """Yield the calls of a simulation as a history with the model `calls`.

    Their meaning depends on the program. Each call has its own process, numbered like the call.
    """
    yield json.dumps({"history": VERSION, "model": CALLS, "initial": None})
    for operation in operations:
        outcome = {DONE: OK, ERROR: FAIL}.get(operation.status, UNKNOWN)
        ended = None if operation.ended < 0 else operation.ended
        name = f"{operation.cell}.{operation.handler}"
        line = {
            "process": operation.number,
            "operation": [name, *map(_to_json_value, operation.args)],
            "began": operation.began,
            "ended": ended,
            "outcome": outcome,
            "result": _to_json_value(operation.result) if outcome == OK else None,
            "node": operation.node,
        }
        if outcome != OK and ended is not None:
            line["error"] = str(operation.result)
        yield json.dumps(line)


def _to_json_value(value: Value) -> Any:
    return json.loads(to_json(value))


def read_history(lines: Iterable[str]) -> CallHistory:
    """Parse a history, skipping blank lines. Raises HistoryError."""
    numbered = [(n, line) for n, line in enumerate(lines, 1) if line.strip()]
    if not numbered:
        raise HistoryError("line 1: expected a header that names the model")
    head = _parse_object(*numbered[0])
    if head.get("history") != VERSION or not isinstance(head.get("model"), str):
        raise HistoryError(f"line {numbered[0][0]}: expected a history header of version {VERSION}")
    calls = sorted((_parse_call(*item) for item in numbered[1:]), key=lambda call: call.began)
    return CallHistory(head["model"], tuple(calls), freeze(head.get("initial")))


def _parse_object(number: int, line: str) -> dict[str, Any]:
    try:
        found = json.loads(line)
    except ValueError as error:
        raise HistoryError(f"line {number}: {error}") from error
    if not isinstance(found, dict):
        raise HistoryError(f"line {number}: not an object")
    return found


def _parse_call(number: int, line: str) -> HistoryCall:
    found = _parse_object(number, line)
    operation, outcome = found.get("operation"), found.get("outcome")
    began, ended = found.get("began"), found.get("ended")
    if not isinstance(operation, list) or not operation or not isinstance(operation[0], str):
        raise HistoryError(f"line {number}: `operation` must be a name followed by its arguments")
    if outcome not in OUTCOMES:
        raise HistoryError(f"line {number}: `outcome` must be one of {', '.join(OUTCOMES)}")
    if not isinstance(began, int) or not isinstance(ended, int | None):
        raise HistoryError(f"line {number}: times must be integers")
    if (ended is None and outcome == OK) or (ended is not None and ended < began):
        raise HistoryError(f"line {number}: the end time is missing or precedes the start time")
    process = found.get("process", 0)
    return HistoryCall(
        process, freeze(operation), began, ended, outcome, freeze(found.get("result"))
    )


def deadlines(calls: Sequence[HistoryCall]) -> list[float]:
    """Return the latest time at which each call can take effect: infinity if it is unknown."""
    return [
        float("inf") if call.ended is None or call.outcome == UNKNOWN else float(call.ended)
        for call in calls
    ]
