"""Time zone lookup, and conversion between local times and instants.

All rules come from the `tzdata` package. `ZoneInfo(name)` would prefer the machine's files, which
are often older and differ between nodes.
"""

from datetime import UTC, datetime, timedelta, timezone, tzinfo
from difflib import get_close_matches
from functools import cache
from io import BytesIO
from zlib import crc32
lazy from importlib.resources import files
lazy from zoneinfo import ZoneInfo

lazy import tzdata  # type: ignore[import-untyped]

from ..base.lazy_pattern import lazy_pattern
from ..base.log_escaping import printable

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MILLISECOND = timedelta(milliseconds=1)
_SECOND = timedelta(seconds=1)
_OFFSET = lazy_pattern(r"([+-])([01][0-9]|2[0-3]):([0-5][0-9])")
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
    if name in _zone_names():
        return _named_zone(name)
    raise UnknownZone(f"unknown time zone '{printable(name)}'{_suggestion(name)}")


def rules_version() -> str:
    """Return IANA's name for the release of the rules, such as `2026a`."""
    return str(tzdata.IANA_VERSION)


def rules_checksum(name: str) -> int | None:
    """Return a number that changes with the rules of a zone, or None if that is no IANA name."""
    return crc32(_rules(name)) if name in _zone_names() else None


@cache
def _zone_names() -> frozenset[str]:
    return frozenset(files(tzdata).joinpath("zones").read_text("ascii").split())


def _rules(name: str) -> bytes:
    return files(tzdata).joinpath("zoneinfo", name).read_bytes()


@cache
def _named_zone(name: str) -> tzinfo:
    return ZoneInfo.from_file(BytesIO(_rules(name)), name)


def is_zone(name: str) -> bool:
    """Return whether `zone_of` accepts a name."""
    return name in ("UTC", "Z") or _OFFSET.fullmatch(name) is not None or name in _zone_names()


def places_with_zones() -> list[str]:
    """Return the names that a person chooses from, without abbreviations and old aliases."""
    return ["UTC", *sorted(name for name in _zone_names() if name.partition("/")[0] in _REGIONS)]


def _suggestion(name: str) -> str:
    """Return a "did you mean" hint. Most mistakes omit the continent or a capital letter."""
    known = sorted(_zone_names())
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
