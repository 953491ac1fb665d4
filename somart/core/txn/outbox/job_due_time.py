"""The due time of a job, from the `in` and `at` options of `later`."""

from datetime import datetime

from ...base import limits
from ...errors import invalid_value, type_error
from ...values import Value, text
from ...values.dates import parse_datetime

_YEAR_MS = 31_556_952_000
_INSTANT = "a number or a DateTime"

_SECONDS_BELOW = 253_402_300_800
"""A smaller `at` is in seconds. This is the year 10000 in seconds and 1978 in milliseconds,
so no plausible date is ambiguous."""


def due_at(now: int, delay: Value, instant: Value) -> int:
    """Return a job's due time in Unix milliseconds. Raises SomaError for an implausible option.

    With neither option, the result is 0 rather than `now`, because other nodes' clocks may differ.
    """
    if type(instant) is str and (moment := parse_datetime(instant)):
        exact = round(datetime.fromisoformat(moment).timestamp() * 1000)
        _check_distance(exact - now, "at", instant, "a DateTime or an instant")
        return max(0, exact)
    for value, option, wanted in ((delay, "in", "a number"), (instant, "at", _INSTANT)):
        if value is not None and (type(value) not in (int, float) or value != value):
            raise type_error(f"later: `{option}` takes {wanted}, got {text(value)}")
    if instant is not None:
        due = instant * 1000 if abs(instant) < _SECONDS_BELOW else instant
        _check_distance(due - now, "at", instant, "an instant, such as `now_ms() + 3d`")
        return max(0, int(due))
    if delay is None:
        return 0
    _check_distance(delay, "in", delay, "a duration, such as `3d`")
    return now + max(0, int(delay))


def _check_distance(distance: float, option: str, given: Value, wanted: str) -> None:
    if abs(distance) > limits.JOB_DUE_YEARS * _YEAR_MS:
        raise invalid_value(
            f"later: `{option} {text(given)[: limits.ARGUMENT_SHOWN]}` is more than"
            f" {limits.JOB_DUE_YEARS} years from now: `{option}` takes {wanted}, in milliseconds"
        )
