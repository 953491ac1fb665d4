"""The canonical Strings that represent `UUID`, `Date` and `DateTime` (design/compiler.md).

A DateTime is in UTC. Its fraction has three digits, or eight if it has microseconds: see
`string_order.py` for how both sort in time order.
"""

import re
from datetime import UTC, date, datetime
lazy from email.utils import format_datetime, parsedate_to_datetime

from ..base.lazy_pattern import lazy_pattern

_UUID = lazy_pattern(r"[0-9a-fA-F]{8}(?:-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}")
_DATE = lazy_pattern(r"\d{4}-\d\d-\d\d", re.ASCII)
_HOUR = r"(?:[01]\d|2[0-3])"  # `fromisoformat` also accepts 24:00, which RFC 3339 does not
_LOCAL_TIME = lazy_pattern(
    rf"{_DATE.pattern}[Tt ]{_HOUR}:\d\d(?::\d\d(?:\.\d{{1,12}})?)?", re.ASCII
)
ZONE_SUFFIX = r"(?:\[[A-Za-z][\w/:+-]{0,63}\])?"
"""Java appends a zone such as `[Europe/Paris]`, although the offset alone decides the instant."""
_DATETIME = lazy_pattern(
    rf"({_LOCAL_TIME.pattern}(?:[Zz]|[+-]\d\d(?:[0-5]\d|(?::[0-5]\d){{0,2}}))){ZONE_SUFFIX}",
    re.ASCII,
)


def parse_uuid(text: str) -> str | None:
    """Return a hyphenated UUID in lowercase, or None if `text` is not one."""
    return text.lower() if _UUID.fullmatch(text) else None


def parse_date(text: str) -> str | None:
    """Return `text` if it is a date such as `2028-02-29`, or else None."""
    try:
        return date.fromisoformat(text).isoformat() if _DATE.fullmatch(text) else None
    except ValueError:
        return None


def parse_datetime(text: str) -> str | None:
    """Return the DateTime for a time of RFC 3339, Java, Python or PostgreSQL, or else None.

    A time without an offset is ambiguous. Digits beyond microseconds are cut off, since rounding
    could change the day.
    """
    if not (time := _DATETIME.fullmatch(text)):
        return None
    try:
        return datetime_text(datetime.fromisoformat(time[1].upper()))
    except ValueError, OverflowError:
        return None


def parse_local_time(text: str) -> datetime | None:
    """Return an ISO 8601 date and time of day that has no offset, or else None."""
    try:
        return datetime.fromisoformat(text) if _LOCAL_TIME.fullmatch(text) else None
    except ValueError:
        return None


def http_date(text: str) -> str:
    """Return a DateTime or a Date as an HTTP date (RFC 9110 §5.6.7), and other text unchanged."""
    moment = parse_datetime(f"{text}T00:00:00Z" if parse_date(text) else text)
    return format_datetime(datetime.fromisoformat(moment), usegmt=True) if moment else text


def from_http_date(text: str) -> str:
    """Return an HTTP date as a DateTime, and other text unchanged."""
    try:
        moment = parsedate_to_datetime(text)
        return datetime_text(moment if moment.tzinfo else moment.replace(tzinfo=UTC))
    except ValueError, OverflowError:
        return text


def datetime_text(moment: datetime) -> str:
    """Return the DateTime for a time with a zone. Raises OverflowError outside the years 1-9999."""
    utc = moment.astimezone(UTC)
    if utc.microsecond % 1000:
        return utc.isoformat().replace("+00:00", "00Z")
    return utc.isoformat(timespec="milliseconds").replace("+00:00", "Z")
