"""Read a date and time from a String. Every part of the String must be understood."""

import re
from datetime import UTC, date, datetime, time, timedelta, timezone, tzinfo

from ...base.lazy_pattern import lazy_pattern
from ...values.dates import ZONE_SUFFIX

_LONGEST = 200
_MONTHS = "january february march april may june july august september october november december"
_WEEKDAYS = "monday tuesday wednesday thursday friday saturday sunday"
_MONTH_NUMBERS = {
    spelling: number
    for number, name in enumerate(_MONTHS.split(), 1)
    for spelling in (name, name[:3])
}
_WEEKDAY_NAMES = frozenset(spelling for name in _WEEKDAYS.split() for spelling in (name, name[:3]))
_ZONE_HOURS = {"Z": 0, "UT": 0, "UTC": 0, "GMT": 0, "AST": -4, "ADT": -3, "EST": -5, "EDT": -4}
_ZONE_HOURS |= {"CST": -6, "CDT": -5, "MST": -7, "MDT": -6, "PST": -8, "PDT": -7}
"""The zone names of mail headers. Others are ambiguous: BST and IST have several meanings."""
_LAST_SHORT_YEAR = 68
"""Two-digit years up to this one are in the 2000s, as in POSIX."""

_ISO_DATE = r"\d{4}-?(?:\d\d-?\d\d|W\d\d(?:-?\d)?)"
_ISO = lazy_pattern(
    _ISO_DATE
    + r"(?:[Tt _]\d\d(?::?\d\d(?::?\d\d(?:[.,]\d+)?)?)? ?"
    + rf"(?:(?:Z|[+-]\d\d(?::?\d\d){{0,2}}){ZONE_SUFFIX})?)?",
    re.ASCII,
)
_CLOCK = lazy_pattern(
    r"""(?:(?<=\d)T|(?<=[ ,])|^)
    (?P<hour>\d\d?)
    (?: :(?P<minute>\d\d?) (?: :(?P<second>\d\d?) (?:[.,](?P<fraction>\d+))? )? | (?=[ ]?[ap]\.?m) )
    (?: [ ]?(?P<half>[ap])\.?m\b\.? )?
    (?: [ ]?(?P<zone>[a-z]{1,5})(?![a-z]) )?
    (?: [ ]?(?P<sign>[+-])(?P<hours>\d\d?)(?::?(?P<minutes>[0-5]\d))? (?:[ ][a-z]{3,5}\b)? )?
    (?=[ ,]|$)""",
    re.ASCII | re.IGNORECASE | re.VERBOSE,
)
_COMMENT = lazy_pattern(r" ?\([^()]*\)$")


class AmbiguousTime(ValueError):
    """The String has the form of a time, but does not say which instant it means."""


def read_time(text: str) -> datetime:
    """Read ISO 8601, or an English date as in HTTP, mail and JavaScript. Raises ValueError."""
    if len(text) > _LONGEST:
        raise ValueError(text)
    text = " ".join(text.split())
    if _ISO.fullmatch(text):
        return datetime.fromisoformat(re.sub(r" (?=[Z+-])", "", text.partition("[")[0]))
    bare = _COMMENT.sub("", text)
    clock = _CLOCK.search(bare)
    zone = None if clock is None else _zone(clock)
    if zone is None and bare != text:  # the comment may be what names the zone
        raise ValueError(text)
    if clock is None:
        return datetime.combine(_date(bare), time())
    day = _date(f"{bare[: clock.start()]} {bare[clock.end() :]}")
    return datetime.combine(day, _time_of_day(clock), zone)


def read_time_with_format(text: str, pattern: str) -> datetime:
    """Read a time by the codes of strptime, which by itself drops `%Z`, and `%p` after `%H`."""
    codes = set(re.findall(r"%(.)", pattern))
    try:
        found = datetime.strptime(text, pattern)
    except re.error as error:  # a code that occurs twice
        raise ValueError(pattern) from error
    if {"p", "H"} <= codes:
        is_pm = re.search(r"(?<![a-z])pm(?![a-z])", text, re.IGNORECASE) is not None
        if is_pm != (found.hour >= 12):
            raise AmbiguousTime("has AM or PM: use %I for the hour, not %H")
    if "Z" in codes and found.tzinfo is None:
        if re.search("UTC|GMT", text, re.IGNORECASE) is None:
            raise AmbiguousTime("has a zone name that %Z cannot read: use %z and an offset")
        return found.replace(tzinfo=UTC)
    return found


def _time_of_day(clock: re.Match[str]) -> time:
    hour = int(clock["hour"])
    if clock["half"]:
        after_noon = clock["half"] in "pP"
        if hour <= 12:
            hour %= 12
            if after_noon:
                hour += 12
        elif not after_noon:
            raise ValueError(clock[0])
    microseconds = int((clock["fraction"] or "").ljust(6, "0")[:6])
    return time(hour, int(clock["minute"] or 0), int(clock["second"] or 0), microseconds)


def _zone(clock: re.Match[str]) -> tzinfo | None:
    name = (clock["zone"] or "").upper()
    if clock["sign"]:
        if name and _ZONE_HOURS.get(name) != 0:
            raise ValueError(clock[0])
        offset = timedelta(hours=int(clock["hours"]), minutes=int(clock["minutes"] or 0))
        return timezone(-offset if clock["sign"] == "-" else offset)
    if name and name not in _ZONE_HOURS:
        raise AmbiguousTime(f"has the unknown or ambiguous zone {name}: use an offset like +09:00")
    return timezone(timedelta(hours=_ZONE_HOURS[name])) if name else None


def _date(text: str) -> date:
    if re.fullmatch(_ISO_DATE, iso := text.strip(" ,"), re.ASCII):
        return date.fromisoformat(iso)
    words = [word for word in re.split(r"[ ,.-]+", text.lower()) if word not in ("", "at")]
    if words and words[0] in _WEEKDAY_NAMES:
        del words[0]
    if words and words[0] in _MONTH_NUMBERS:
        words[:2] = reversed(words[:2])
    found = re.fullmatch(r"(\d\d?)(?:st|nd|rd|th)? (\w+) (\d\d|\d{4})", " ".join(words), re.ASCII)
    if found is None or found[2] not in _MONTH_NUMBERS:
        raise ValueError(text)
    year = int(found[3])
    if len(found[3]) == 2:
        year += 2000 if year <= _LAST_SHORT_YEAR else 1900
    return date(year, _MONTH_NUMBERS[found[2]], int(found[1]))
