"""Time zone lookup, and conversion between local times and instants."""

from datetime import UTC, datetime, timedelta, timezone, tzinfo
from difflib import get_close_matches
from functools import cache
lazy from zoneinfo import ZoneInfo, available_timezones

from ..base.lazy_pattern import lazy_pattern
from ..base.log_escaping import printable

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MILLISECOND = timedelta(milliseconds=1)
_SECOND = timedelta(seconds=1)
_OFFSET = lazy_pattern(r"([+-])([01][0-9]|2[0-3]):([0-5][0-9])")
_NAME = lazy_pattern(r"[A-Z][A-Za-z0-9_+-]*(/[A-Za-z0-9_+-]+)*")
_REGIONS = (
    *("Africa", "America", "Antarctica", "Arctic", "Asia"),
    *("Atlantic", "Australia", "Europe", "Indian", "Pacific"),
)


class UnknownZone(ValueError):
    """No time zone has this name. The message suggests a similar one if there is any."""


def zone_of(name: str) -> tzinfo:
    """Return the zone for an IANA name (`Europe/Berlin`) or an offset (`+05:30`). Raises
    UnknownZone.
    """
    if name in ("UTC", "Z"):
        return UTC
    offset = _OFFSET.fullmatch(name)
    if offset is not None:
        sign, hours, minutes = offset.groups()
        span = timedelta(hours=int(hours), minutes=int(minutes))
        return timezone(-span if sign == "-" else span)
    if _NAME.fullmatch(name):
        try:
            return ZoneInfo(name)
        except KeyError, OSError, ValueError:  # OSError: the name is only a region
            pass
    raise UnknownZone(f"unknown time zone '{printable(name)}'{_suggestion(name)}")


@cache
def _zone_names() -> list[str]:
    """Return the IANA names. Listing them reads the whole database from disk."""
    return sorted(available_timezones())


def is_zone(name: str) -> bool:
    """Return whether `zone_of` accepts a name."""
    return name in ("UTC", "Z") or _OFFSET.fullmatch(name) is not None or _is_listed(name)


def _is_listed(name: str) -> bool:
    return name in _zone_names() and _NAME.fullmatch(name) is not None


def places_with_zones() -> list[str]:
    """Return the names that a person chooses from, without abbreviations and old aliases."""
    return ["UTC", *(name for name in _zone_names() if name.partition("/")[0] in _REGIONS)]


def _suggestion(name: str) -> str:
    """Return a "did you mean" hint. Most mistakes omit the continent or a capital letter."""
    known = _zone_names()
    if len(name) > 3 * max(map(len, known), default=0):  # none is close, and comparing is slow
        return ""
    wanted = name.casefold().replace(" ", "_")
    for zone in known:
        if wanted in (zone.casefold(), zone.casefold().rsplit("/", 1)[-1]):
            return f" (did you mean '{zone}'?)"
    close = get_close_matches(name, known, 1)
    return f" (did you mean '{close[0]}'?)" if close else ""


def instant_of(local: datetime, zone: tzinfo) -> datetime:
    """Return the UTC instant at which `zone` shows the time `local`.

    An ambiguous time means its first occurrence. A time that is skipped when the clocks go forward
    means the instant of the change.
    """
    early = local.replace(tzinfo=zone, fold=0).astimezone(UTC)
    if early.astimezone(zone).replace(tzinfo=None) == local.replace(tzinfo=None):
        return early
    before, after = local.replace(tzinfo=zone, fold=1).astimezone(UTC), early
    offset = after.astimezone(zone).utcoffset()
    while after - before > _SECOND:
        middle = before + (after - before) // _SECOND // 2 * _SECOND
        if middle.astimezone(zone).utcoffset() == offset:
            after = middle
        else:
            before = middle
    return after


def milliseconds(instant: datetime) -> int:
    """Convert an instant to Unix time in milliseconds."""
    return (instant - EPOCH) // _MILLISECOND


def local_datetime(ms: int, zone: tzinfo = UTC) -> datetime:
    """Convert Unix time in milliseconds to local time in `zone`.

    Raises OverflowError outside the years 1 to 9999.
    """
    return (EPOCH + timedelta(milliseconds=ms)).astimezone(zone)
