"""Instants as text, and back: `format_time` and `parse_time`. Instants are those of `now_ms`."""

from __future__ import annotations

from datetime import UTC, datetime, tzinfo
from typing import NoReturn

from ..errors import type_error
from ..model.time_zones import UnknownZone, instant_of, local_datetime, milliseconds, zone_of
from ..values.value_types import Value


def format_time(*args: Value) -> str:
    """`format_time(ms, zone, format)`: what the clocks of a zone show, as ISO 8601 or by the codes
    of strftime."""
    ms, zone, pattern = _arguments(args, "format_time(ms, zone, format)")
    if type(ms) is not int:
        raise type_error("format_time(ms, zone, format) takes milliseconds, as `now_ms` gives them")
    try:
        shown = local_datetime(ms, zone)
    except OverflowError:
        raise type_error(f"format_time: {ms} lies beyond the years 1 to 9999") from None
    if pattern:
        return shown.strftime(pattern)
    precision = "milliseconds" if ms % 1000 else "seconds"
    return shown.isoformat(timespec=precision).replace("+00:00", "Z")


def parse_time(*args: Value) -> int:
    """`parse_time(text, zone, format)`: a text of ISO 8601, the date of an HTTP or mail header, or
    one that fits the codes of strptime. What it says of its zone wins."""
    text, zone, pattern = _arguments(args, "parse_time(text, zone, format)")
    if type(text) is not str:
        raise type_error("parse_time(text, zone, format) takes a String")
    try:
        local = datetime.strptime(text.strip(), pattern) if pattern else _read(text.strip())
    except ValueError:
        _raise_parse_error(text, pattern)
    if local.tzinfo is not None:
        return milliseconds(local)
    try:
        return milliseconds(instant_of(local, zone))
    except OverflowError:
        _raise_parse_error(text, pattern)


def _read(text: str) -> datetime:
    try:
        return datetime.fromisoformat(text)
    except ValueError:
        from email.utils import parsedate_to_datetime  # few programs need it, and all of `email`

        return parsedate_to_datetime(text)


def _raise_parse_error(text: str, pattern: str) -> NoReturn:
    wanted = f'does not fit "{pattern}"' if pattern else 'is no time like "2030-05-01T14:30:00Z"'
    raise type_error(f'parse_time: "{text[:100]}" {wanted}') from None


def _arguments(args: tuple[Value, ...], call: str) -> tuple[Value, tzinfo, str]:
    """The first argument as it is, a zone (UTC), and a format (empty)."""
    first, zone, pattern = (*args, None, None, None)[:3]
    if not all(option is None or type(option) is str for option in (zone, pattern)):
        raise type_error(f"{call} takes the zone and the format as Strings")
    try:
        return first, UTC if zone is None else zone_of(zone), pattern or ""
    except UnknownZone as unknown:
        raise type_error(str(unknown)) from None
