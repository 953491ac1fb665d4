"""Read a date and time from a String. Every part of the String must be understood."""

import re
from datetime import UTC, date, datetime, time, timedelta, timezone, tzinfo
from functools import lru_cache
from itertools import pairwise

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

_CODE = lazy_pattern(r"%[-_0^#]*[0-9]*[EO]?(:z|.?)", re.DOTALL)
"""A code of strftime. Its flags and width only affect how a time is written."""
_BASIC_CODES = frozenset([*"YyGmbBdjUWVaAuwHIpMSfzZ%", ":z"])
_ALIASES = {
    **{"e": "%d", "h": "%b", "k": "%H", "l": "%I", "P": "%p", "n": "%n", "t": "%n"},
    **{"F": "%Y-%m-%d", "D": "%m/%d/%y", "x": "%m/%d/%y", "c": "%a %b %d %H:%M:%S %Y"},
    **{"R": "%H:%M", "T": "%H:%M:%S", "X": "%H:%M:%S", "r": "%I:%M:%S %p"},
}
"""With `_BASIC_CODES`, all that a format may have. strptime gains codes with each Python."""
_COMPANIONS = (
    ("dj", "YyG", "has a day but no year: add the year to the String, and %Y to the format"),
    ("d", "mbB", "has a day but no month: add %m"),
    ("I", "p", "has no AM or PM for its 12-hour clock: add %p, or use %H"),
    ("p", "HI", "has AM or PM but no hour: add %I"),
    ("UWV", "aAuw", "has a week but no weekday: add %u or %a"),
    ("UW", "Yy", "has a week but no year: add %Y"),
    ("V", "G", "has an ISO week without its year: add %G"),
    ("G", "V", "has the year of an ISO week without that week: add %V, or use %Y"),
)
"""A format with one of the first codes needs one of the second, or strptime would guess."""
_DIGITS = dict.fromkeys("ymdUWVHIMS", 2) | {"Y": 4, "G": 4, "j": 3, "u": 1, "w": 1}
_OTHER_PARTS = {"a": "([a-z]{3})", "b": "([a-z]{3})", "A": "([a-z]+)", "B": "([a-z]+)"}
_OTHER_PARTS |= {"f": r"(\d+)", "n": r"(\s*)", "%": "(%)"}
_DATE_CODES = frozenset("YyGmbBdjUWVaAuw")
_UTC_NAME = lazy_pattern("UTC|GMT", re.IGNORECASE)


class InvalidFormat(ValueError):
    """No time can be read by a format. The message continues the words "the format"."""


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


@lru_cache(100)
def checked_format(pattern: str) -> str:
    """Return a format in basic codes, such as `%H:%M` for `%R`. Raises InvalidFormat."""
    basic = _CODE.sub(_in_basic_codes, pattern)
    codes = [code for code in _CODE.findall(basic) if code not in "%n"]
    for code in codes:
        if codes.count(code) > 1:
            raise InvalidFormat(f"has %{code} twice")
    for dependent, needed, problem in _COMPANIONS:
        if {*dependent} & {*codes} and not {*needed} & {*codes}:
            raise InvalidFormat(problem)
    return basic


def _in_basic_codes(code: re.Match[str]) -> str:
    if code[1] in _BASIC_CODES:
        return f"%{code[1]}"
    if code[1] in _ALIASES:
        return _ALIASES[code[1]]
    raise InvalidFormat(f"has the unknown code {code[0]}")


def read_time_with_format(text: str, pattern: str) -> datetime:
    """Read a time by the codes of strptime. Raises ValueError, also for an invalid format."""
    pattern = checked_format(pattern)
    codes = set(_CODE.findall(pattern))
    if "Z" in codes:  # strptime would accept the names of the machine's zone, and ignore them
        if (name := _UTC_NAME.search(text)) is None:
            raise AmbiguousTime("has no UTC or GMT for %Z: use %z and an offset")
        pattern = _with_text(pattern, "Z", name[0])
    moment = datetime.strptime(text, pattern)
    _require_one_reading(text, pattern, moment)
    if {"p", "H"} <= codes:  # strptime ignores `%p` then
        try:
            datetime.strptime(text, _with_text(pattern, "p", "PM" if moment.hour >= 12 else "AM"))
        except ValueError:
            raise AmbiguousTime("has AM or PM: use %I for the hour, not %H") from None
    if moment.tzinfo is None and codes & {"z", ":z"}:  # strptime takes the offset as optional
        raise ValueError(text)
    return moment.replace(tzinfo=moment.tzinfo or UTC) if "Z" in codes else moment


def _require_one_reading(text: str, pattern: str, found: datetime) -> None:
    """Raise AmbiguousTime if strptime has split digits by a guess, or ignored a part of a date."""
    if (strict := _strict_format(pattern)) is None:
        return
    shape, codes = strict
    if (parts := shape.fullmatch(text)) is None:
        raise AmbiguousTime("has too few digits: numbers without a separator need leading zeros")
    if {"Y", "y", "G"}.isdisjoint(codes):
        return
    for code, part in zip(codes, parts.groups(), strict=True):
        if code in _DATE_CODES:
            expected = found.strftime(f"%{code}")
            if part.lower().lstrip("0") != expected.lower().lstrip("0"):
                raise AmbiguousTime(f"has parts that name no day together: check {part} (%{code})")


@lru_cache(100)
def _strict_format(pattern: str) -> tuple[re.Pattern[str], list[str]] | None:
    """Return an expression with a group for each code, and the codes, if strptime could guess."""
    pieces = _CODE.split(pattern)
    texts, codes = pieces[::2], pieces[1::2]
    joined = set()
    for at, (code, following) in enumerate(pairwise(codes)):
        if code in _DIGITS and (following in _DIGITS or following == "f") and not texts[at + 1]:
            joined |= {code, following}
    date_codes = _DATE_CODES.intersection(codes)
    if not joined and len(date_codes) <= 3 and date_codes.isdisjoint("jUWVaAuw"):
        return None
    literals = [r"\s+".join(map(re.escape, re.split(r"\s+", text))) for text in texts]
    shape = literals[0]
    for code, literal in zip(codes, literals[1:], strict=True):
        if most := _DIGITS.get(code):
            shape += rf" ?(\d{{{most if code in joined else 1},{most}}})"
        else:
            shape += _OTHER_PARTS.get(code, "(.*?)")
        shape += literal
    return re.compile(shape, re.IGNORECASE), codes


def _with_text(pattern: str, code: str, text: str) -> str:
    """Return a format that expects a certain text in place of a code."""
    return _CODE.sub(lambda found: text if found[1] == code else found[0], pattern)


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
    weekday = words.pop(0) if words and words[0] in _WEEKDAY_NAMES else ""
    if words and words[0] in _MONTH_NUMBERS:
        words[:2] = reversed(words[:2])
    found = re.fullmatch(r"(\d\d?)(?:st|nd|rd|th)? (\w+) (\d\d|\d{4})", " ".join(words), re.ASCII)
    if found is None or found[2] not in _MONTH_NUMBERS:
        raise ValueError(text)
    year = int(found[3])
    if len(found[3]) == 2:
        year += 2000 if year <= _LAST_SHORT_YEAR else 1900
    day = date(year, _MONTH_NUMBERS[found[2]], int(found[1]))
    if not (actual := _WEEKDAYS.split()[day.weekday()]).startswith(weekday):
        raise AmbiguousTime(f"has the wrong weekday: {day} is a {actual.title()}")
    return day
