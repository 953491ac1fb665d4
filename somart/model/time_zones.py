"""Time zones by name, and the instants that the clocks on their walls show."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from difflib import get_close_matches

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MILLISECOND = timedelta(milliseconds=1)
_SECOND = timedelta(seconds=1)
_OFFSET = re.compile(r"([+-])([01][0-9]|2[0-3]):([0-5][0-9])")
_NAME = re.compile(r"[A-Z][A-Za-z0-9_+-]*(/[A-Za-z0-9_+-]+)*")


class UnknownZone(ValueError):
    """No zone has that name; the text says so, and which one was meant."""


def zone_of(name: str) -> tzinfo:
    """The zone of a name of the IANA database (`Europe/Berlin`), or of an offset (`+05:30`).
    Raises UnknownZone."""
    if name in ("UTC", "Z"):
        return UTC
    offset = _OFFSET.fullmatch(name)
    if offset is not None:
        sign, hours, minutes = offset.groups()
        span = timedelta(hours=int(hours), minutes=int(minutes))
        return timezone(-span if sign == "-" else span)
    if _NAME.fullmatch(name):
        from zoneinfo import ZoneInfo  # few programs need it, and it takes a while

        try:
            return ZoneInfo(name)
        except (KeyError, OSError, ValueError):  # OSError: it is only the first half of names
            pass
    raise UnknownZone(f"unknown time zone '{name}'{_suggestion(name)}")


def _suggestion(name: str) -> str:
    """Most who err leave out the continent, or a capital letter."""
    from zoneinfo import available_timezones

    known = sorted(available_timezones())
    wanted = name.casefold().replace(" ", "_")
    for zone in known:
        if wanted in (zone.casefold(), zone.casefold().rsplit("/", 1)[-1]):
            return f" (did you mean '{zone}'?)"
    close = get_close_matches(name, known, 1)
    return f" (did you mean '{close[0]}'?)" if close else ""


def instant_of(local: datetime, zone: tzinfo) -> datetime:
    """When the clocks of a zone show a time, in UTC. Of two such moments it is the first; a time
    that is left out when clocks go forward stands for the moment at which they do."""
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
    """An instant as Unix time in milliseconds."""
    return (instant - EPOCH) // _MILLISECOND


def local_datetime(ms: int, zone: tzinfo = UTC) -> datetime:
    """What the clocks of a zone show at a Unix time in milliseconds. Raises OverflowError beyond
    the years 1 to 9999."""
    return (EPOCH + timedelta(milliseconds=ms)).astimezone(zone)
