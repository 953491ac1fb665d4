"""The builtins for `Date`, `DateTime` and `UUID`, whose values are canonical Strings."""

from calendar import monthrange
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, date, datetime, timedelta, tzinfo

from ...errors import invalid_value
from ...model.time_zones import UnknownZone, instant_of, local_datetime, milliseconds, zone_of
from ...values.dates import datetime_text, parse_date, parse_datetime, parse_local_time, parse_uuid
from ...values.string_format import excerpt
from ...values.value_types import Value
from .clock import now_ms

_DAY_MS = 86_400_000
_PARTS = ("year", "month", "day", "hour", "minute", "second")


def utc_now(*_: Value) -> str:
    """Return the current time as a DateTime."""
    return datetime_(now_ms())


def to_uuid(value: Value, *_: Value) -> Value:
    """Return the UUID that a String spells, or unit."""
    return parse_uuid(value) if type(value) is str else None


def date_(value: Value, *more: Value) -> str:
    """Return a Date: `date(year, month, day)`, or `date(time, zone)` for the day of a time."""
    with _in_range("date"):
        if len(more) > 1:
            return date(*(_whole("date", part) for part in (value, *more[:2]))).isoformat()
        return _local("date", value, more[0] if more else None).date().isoformat()


def datetime_(value: Value, zone: Value = None, *_: Value) -> str:
    """Return a DateTime for Unix milliseconds, RFC 3339 text, or a Date or local time in `zone`."""
    with _in_range("datetime"):
        if zone is not None and type(value) is str and (local := parse_local_time(value)):
            return datetime_text(instant_of(local, time_zone("datetime", zone)))
        return datetime_text(_local("datetime", value, zone))


def date_parts(value: Value, zone: Value = None, *_: Value) -> dict[str, int]:
    """Return the calendar fields of a time in `zone`. Monday is weekday 1."""
    with _in_range("date_parts"):
        local = _local("date_parts", value, zone)
    return {**{name: getattr(local, name) for name in _PARTS}, "weekday": local.isoweekday()}


def add_days(value: Value, days: Value, zone: Value = None, *_: Value) -> str:
    """Add calendar days. A DateTime keeps its time of day in `zone`."""
    return _shifted("add_days", value, zone, lambda at: at + timedelta(_whole("add_days", days)))


def add_months(value: Value, months: Value, zone: Value = None, *_: Value) -> str:
    """Add calendar months. A day that the new month lacks becomes its last day."""

    def shift(at: datetime) -> datetime:
        year, month = divmod(at.year * 12 + at.month - 1 + _whole("add_months", months), 12)
        return at.replace(year, month + 1, min(at.day, monthrange(year, month + 1)[1]))

    return _shifted("add_months", value, zone, shift)


def days_between(start: Value, end: Value, zone: Value = None, *_: Value) -> int:
    """Return the number of calendar days from `start` to `end`."""
    with _in_range("days_between"):
        first, last = (_local("days_between", one, zone).date() for one in (start, end))
    return (last - first).days


def add_time(value: Value, duration: Value) -> str:
    """Implement `time + duration`."""
    if _whole("+", duration) % _DAY_MS and _is_date(value):
        raise invalid_value(f"a Date moves by whole days, such as `3d`, got {excerpt(duration)} ms")
    return _shifted("+", value, None, lambda at: at + timedelta(milliseconds=duration))


def time_between(start: Value, end: Value) -> int:
    """Implement `end - start`, which is a duration in milliseconds."""
    return milliseconds(_local("-", end, None)) - milliseconds(_local("-", start, None))


def _shifted(name: str, value: Value, zone: Value, shift: Callable[[datetime], datetime]) -> str:
    with _in_range(name):
        if _is_date(value):
            return shift(datetime.fromisoformat(value)).date().isoformat()
        before = _local(name, value, zone)
        after = shift(before)
        # In the hour that occurs twice, a shift by zero must not move to the first occurrence.
        return datetime_text(before if after == before else after.replace(fold=0))


def _is_date(value: Value) -> bool:
    return type(value) is str and parse_date(value) is not None


def _local(name: str, value: Value, zone: Value) -> datetime:
    where = time_zone(name, zone)
    if type(value) is int:
        return local_datetime(value, where)
    if _is_date(value):
        return instant_of(datetime.fromisoformat(value), where).astimezone(where)
    if type(value) is str and (found := parse_datetime(value)):
        return datetime.fromisoformat(found).astimezone(where)
    examples = '"2030-05-01" or "2030-05-01T14:30:00Z"'
    raise invalid_value(f"{name}: expected a time such as {examples}, got {excerpt(value)}")


def time_zone(name: str, zone: Value) -> tzinfo:
    """Return the zone that an argument of the builtin `name` gives, by default UTC."""
    try:
        return UTC if zone is None else zone_of(zone if type(zone) is str else excerpt(zone))
    except UnknownZone as unknown:
        raise invalid_value(f"{name}: {unknown}", zone) from None


def _whole(name: str, value: Value) -> int:
    if type(value) is not int:
        raise invalid_value(f"{name}: expected an Int, got {excerpt(value)}")
    return value


@contextmanager
def _in_range(name: str) -> Iterator[None]:
    try:
        yield
    except ValueError, OverflowError:
        raise invalid_value(f"{name}: there is no such date in the years 1 to 9999") from None
