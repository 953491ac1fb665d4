"""The builtins `format_time` and `parse_time`. Instants are Unix time in milliseconds."""

from datetime import UTC, datetime, tzinfo

from ...errors import invalid_value, type_error
from ...model.time_zones import UnknownZone, instant_of, local_datetime, milliseconds, zone_of
from ...values.dates import parse_date, parse_datetime
from ...values.string_format import excerpt
from ...values.value_types import Value
from .time_parser import AmbiguousTime, InvalidFormat, read_time, read_time_with_format

_LONGEST_FORMAT = 1_000
"""strptime compiles a format to a regular expression, which it caches."""


def format_time(*args: Value) -> str:
    """Format an instant in a zone as ISO 8601 or with strftime codes: `format_time(ms, zone,
    format)`.
    """
    ms, zone, pattern = _arguments(args, "format_time(ms, zone, format)")
    exact = parse_datetime(ms) if type(ms) is str else None
    microseconds = datetime.fromisoformat(exact).microsecond % 1000 if exact else 0
    if exact or (type(ms) is str and parse_date(ms)):
        ms = parse_time(*args[:2])
    if type(ms) is not int:
        raise type_error("format_time(ms, zone, format) takes milliseconds, as `now_ms` gives them")
    try:
        shown = local_datetime(ms, zone)
    except OverflowError:
        raise invalid_value(f"format_time: {excerpt(ms)} lies beyond the years 1 to 9999") from None
    shown = shown.replace(microsecond=shown.microsecond + microseconds)
    if pattern:
        return shown.strftime(pattern)
    precision = "microseconds" if microseconds else "milliseconds" if ms % 1000 else "seconds"
    return shown.isoformat(timespec=precision).replace("+00:00", "Z")


def parse_time(*args: Value) -> int:
    """Parse ISO 8601, an HTTP or mail date, or a strptime format: `parse_time(text, zone, format)`.

    A zone in the text takes precedence over the `zone` argument.
    """
    text, zone, pattern = _arguments(args, "parse_time(text, zone, format)")
    if type(text) is not str:
        raise invalid_value(f"parse_time(text, zone, format) takes a String, got {excerpt(text)}")
    try:
        local = read_time_with_format(text.strip(), pattern) if pattern else read_time(text.strip())
        return milliseconds(local if local.tzinfo is not None else instant_of(local, zone))
    except AmbiguousTime as error:
        problem = str(error)
    except InvalidFormat as error:
        problem = f'cannot be read, since the format "{pattern}" {error}'
    except ValueError, OverflowError:
        example = 'is no time like "2030-05-01T14:30:00Z"'
        problem = f'does not fit "{pattern}"' if pattern else example
    raise invalid_value(f'parse_time: "{text[:100]}" {problem}')


def _arguments(args: tuple[Value, ...], call: str) -> tuple[Value, tzinfo, str]:
    """Return the first argument, the zone (default UTC) and the format (default empty)."""
    first, zone, pattern = (*args, None, None, None)[:3]
    if not all(option is None or type(option) is str for option in (zone, pattern)):
        raise type_error(f"{call} takes the zone and the format as Strings")
    if pattern and len(pattern) > _LONGEST_FORMAT:
        raise invalid_value(f"{call} takes a format of at most {_LONGEST_FORMAT:,} characters")
    try:
        return first, UTC if zone is None else zone_of(zone), pattern or ""
    except UnknownZone as unknown:
        raise invalid_value(str(unknown), zone) from None
