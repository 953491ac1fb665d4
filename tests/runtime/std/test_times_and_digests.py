"""Builtins for time formatting, hashes, base64, names and the environment."""

import re
import zoneinfo
from datetime import UTC, datetime
from importlib.resources import files

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from somart import SomaError, std
from somart.core.model.time_zones import milliseconds
from somart.core.values.dates import parse_datetime, parse_local_time

NOON = 1_903_953_600_000  # 2030-05-02T12:00:00Z


@pytest.mark.parametrize(
    ("args", "text"),
    [
        ((NOON,), "2030-05-02T12:00:00Z"),
        ((NOON + 7,), "2030-05-02T12:00:00.007Z"),
        ((-1,), "1969-12-31T23:59:59.999Z"),
        ((NOON, "Europe/Berlin"), "2030-05-02T14:00:00+02:00"),
        ((NOON, "+05:30", "%d.%m.%Y %H:%M"), "02.05.2030 17:30"),
        ((NOON, None, "%a, week %V"), "Thu, week 18"),
    ],
)
def test_instants_as_text(args: tuple[object, ...], text: str) -> None:
    assert std.format_time(*args) == text


@pytest.mark.parametrize(
    "args",
    [
        ("2030-05-02T12:00:00Z",),
        (" 2030-05-02 12:00 ",),
        ("20300502T120000",),
        ("2030-05-02T14:00:00.000+02:00", "Asia/Tokyo"),
        ("2030-05-02 14:00", "Europe/Berlin"),
        ("Thu, 02 May 2030 12:00:00 GMT",),
        ("Thu, 2 May 2030 07:00:00 -0500",),
        ("02.05.2030 17:30", "+05:30", "%d.%m.%Y %H:%M"),
        ("2 May 2030 12h +0000", "Asia/Tokyo", "%d %b %Y %Hh %z"),
    ],
)
def test_strings_as_instants(args: tuple[str, ...]) -> None:
    assert std.parse_time(*args) == NOON


def test_a_day_begins_at_midnight_of_its_zone() -> None:
    assert std.format_time(std.parse_time("2030-05-02", "Asia/Tokyo")) == "2030-05-01T15:00:00Z"


@given(st.datetimes(datetime(1, 1, 2), datetime(9999, 12, 30)), st.sampled_from(["UTC", "-03:30"]))
@settings(deadline=None)
def test_formatted_times_round_trip(at: datetime, zone: str) -> None:
    instant = milliseconds(at.replace(tzinfo=UTC))
    assert std.parse_time(std.format_time(instant, zone)) == instant


@pytest.mark.parametrize(
    ("call", "args", "message"),
    [
        ("parse_time", ("tomorrow",), '"tomorrow" is no time like'),
        ("parse_time", ("2030-02-30",), "is no time"),
        ("parse_time", ("1.5.", "UTC", "%d.%m.%Y"), 'does not fit "%d.%m.%Y"'),
        ("parse_time", ("2030-05-01", "Berlin"), "did you mean 'Europe/Berlin'"),
        ("parse_time", (5,), "takes a String"),
        ("parse_time", ("1", "UTC", "%d" * 501), "a format of at most 1,000 characters"),
        ("format_time", (1, "UTC", "%d" * 501), "a format of at most 1,000 characters"),
        ("format_time", ("now",), "takes milliseconds"),
        ("format_time", (10**18,), "beyond the years"),
        ("format_time", (0, 5), "as Strings"),
        ("base64_decode", ("a",), "not base64"),
        ("base64_decode", ("ab!d",), "not base64"),
        ("base64_decode", ("//79",), "no text in UTF-8"),
        ("sha256", (5,), "takes a String"),
        ("sha256", ("a", "rot13"), "one of hex, base64, base64url"),
        ("hmac", ("k", "t", "crc"), "one of sha256"),
        ("env", ("",), "name of an environment variable"),
    ],
)
def test_invalid_input_is_rejected(call: str, args: tuple[object, ...], message: str) -> None:
    with pytest.raises(SomaError, match=re.escape(message)):
        getattr(std, call)(*args)


def test_digests_match_the_standard_vectors() -> None:
    """Vectors of FIPS 180, RFC 1321 and RFC 4231."""
    assert std.sha256("abc").startswith("ba7816bf8f01cfea414140de5dae2223")
    assert std.sha512("abc").startswith("ddaf35a193617abacc417349ae204131")
    assert std.sha1("abc") == "a9993e364706816aba3e25717850c26c9cd0d89d"
    assert std.md5("abc") == "900150983cd24fb0d6963f7d28e17f72"
    signature = std.hmac("Jefe", "what do ya want for nothing?")
    assert signature.startswith("5bdcc146bf60754e6a042426089575c7")
    assert std.hmac("k", "t", None, "base64url") == std.hmac("k", "t", "sha256", "base64url")
    assert std.sha256("", "base64") == "47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU="


@given(st.text())
@settings(deadline=None)
def test_base64_both_ways(text: str) -> None:
    assert std.base64_decode(std.base64_encode(text)) == text
    assert std.base64_decode(std.base64_encode(text, "base64url")) == text


def test_uuid_and_env(monkeypatch: pytest.MonkeyPatch) -> None:
    assert re.fullmatch(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", std.uuid())
    assert std.uuid() != std.uuid()
    monkeypatch.setenv("PAY_URL", "https://pay.example")
    assert std.env("PAY_URL") == "https://pay.example"
    monkeypatch.delenv("PAY_URL")
    assert std.env("PAY_URL") is None


@pytest.mark.parametrize(
    ("text", "utc"),
    [
        ("May 1, 2030 2:30 PM", "05-01T12:30"),
        ("May 1st, 2030 at 12:05 a.m.", "04-30T22:05"),
        ("1 May 2030 12pm UTC", "05-01T12:00"),
        ("2030-05-01 2:30pm", "05-01T12:30"),
        ("Wed May 01 2030 14:30:00 GMT+0900 (Japan Standard Time)", "05-01T05:30"),
        ("Wed, 01 May 2030 14:30:00 -0000", "05-01T14:30"),
        ("Wed, 01 May 2030 14:30:00 EST", "05-01T19:30"),
        ("Wednesday, 01-May-30 14:30:00 GMT", "05-01T14:30"),
        ("Wed May  1 14:30:00 2030", "05-01T12:30"),
        ("Wed May 01 14:30:00 +0100 2030", "05-01T13:30"),
        ("2030-05-01 12:30:00 UTC", "05-01T12:30"),
        ("2030-05-01 12:30:00 +0900 JST", "05-01T03:30"),
        ("2030-05-01T12:30:00z", "05-01T12:30"),
        ("20300501T1230+01", "05-01T11:30"),
        ("1 May 2030", "04-30T22:00"),
    ],
)
def test_every_part_of_a_time_is_read(text, utc):
    assert std.format_time(std.parse_time(text, "Europe/Berlin")) == f"2030-{utc}:00Z"


@pytest.mark.parametrize(
    "args",
    [
        ("1701011200000",),
        ("1701011200",),
        ("20300501123000",),
        ("Wed, 01 May 2030 14:30:00 JST",),
        ("Wed, 01 May 2030 14:30:00 (JST)",),
        ("Wed, 01 May 2030 14:30:00 Europe/Paris",),
        ("Wed, 01 May 2030 14:30:00 GMT or later",),
        ("May 1, 2030 14:30 AM",),
        ("2030-05-01+02:00",),
        ("2030-05-01T14.5",),
        ("01/05/2030",),
        ("2030-05-01 2:30 PM", "UTC", "%Y-%m-%d %H:%M %p"),
        ("1 2", "UTC", "%d %d"),
    ],
)
def test_a_time_that_is_not_fully_understood_is_rejected(args):
    with pytest.raises(SomaError, match=r"^parse_time: ") as raised:
        std.parse_time(*args)
    assert args[0] in str(raised.value)
    assert raised.value.status == 422


def test_a_zone_name_in_a_format_wins():
    assert std.parse_time("1970-01-01 UTC", "Asia/Tokyo", "%Y-%m-%d %Z") == 0


@pytest.mark.parametrize("clock", ["%T", "%X", "%R:%S", "%k:%M:%S", "%-H:%M:%S", "%OH:%M:%S"])
@pytest.mark.parametrize("half", [" %p", "%P", "%^pUTC"])
def test_no_code_reads_the_afternoon_as_the_morning(clock, half):
    pattern = f"%F {clock}{half}"
    suffix = re.sub(r"%.?[pP]", "PM", half)
    assert std.parse_time(f"1970-01-01 15:00:00{suffix}", "UTC", pattern) == 15 * 3_600_000
    with pytest.raises(SomaError, match="use %I for the hour"):
        std.parse_time(f"1970-01-01 03:00:00{suffix}", "UTC", pattern)


@pytest.mark.parametrize(
    "pattern",
    [
        *("%c", "%D %r", "%x%n%X", "%e %h %Y %l:%M %P", "%Y %j %R", "%G-W%V-%u %R %:z"),
        *("%Y%m%d%H%M%S%f", "%y%j %H%M%z", "%a%d%b%Y %I%M%p", "%F %j %A %R"),
        *("%Y %U %w %T %Z", "%-d.%-m.%y%t%k.%M %%p %%Z %z", "%A, %B %d, %Y %T.%f"),
    ],
)
def test_a_format_reads_what_it_has_written(pattern):
    instant = std.parse_time("2027-02-03T15:04Z")
    assert std.parse_time(std.format_time(instant, "UTC", pattern), "UTC", pattern) == instant


@pytest.mark.parametrize(
    ("text", "pattern", "reason"),
    [
        ("05.01.", "%d.%m.", "has a day but no year"),
        ("5 Jan", "%e %b", "has a day but no year"),
        ("2027 8", "%Y %d", "has a day but no month"),
        ("2027 366", "%Y %j", "name no day together"),
        ("2027-01-08 200", "%F %j", "name no day together"),
        ("Mon 2027-01-08", "%a %F", "name no day together"),
        ("26 2027-01-08", "%y %F", "name no day together"),
        ("Mon, 8 Jan 2027 10:00 GMT", "", "is a Friday"),
        ("2027111", "%Y%m%d", "too few digits"),
        ("20270108 130", "%Y%m%d %H%M", "too few digits"),
        ("12:30", "%I:%M", "has no AM or PM"),
        ("3:30 PM", "%l:%M PM", "has no AM or PM"),
        ("2027-01-05 PM", "%F %p", "but no hour"),
        ("2027 10", "%Y %W", "no weekday"),
        ("2027 10 1", "%Y %V %u", "add %G"),
        ("2027-01-05", "%G-%m-%d", "or use %Y"),
        ("1", "%s", "unknown code %s"),
        ("1", "%", "unknown code %"),
        ("2027-01-05 03:00", "%F %R%z", "does not fit"),
        ("2027-01-05 CET", "%F %Z", "use %z"),
    ],
)
def test_a_format_that_would_guess_is_rejected_with_its_reason(text, pattern, reason):
    with pytest.raises(SomaError, match=reason):
        std.parse_time(text, "UTC", pattern)


def test_only_parse_time_reads_the_hour_24():
    assert parse_datetime("1970-01-01T24:00:00Z") is parse_local_time("1970-01-01T24:00") is None
    assert std.parse_time("1970-01-01T24:00:00Z") == 86_400_000


def test_the_zones_of_the_machine_are_not_used(tmp_path):
    (tmp_path / "Asia").mkdir()
    for name in ("Asia/Thimphu", "Asia/Atlantis"):
        (tmp_path / name).write_bytes(files("tzdata").joinpath("zoneinfo/UTC").read_bytes())
    path = zoneinfo.TZPATH
    zoneinfo.reset_tzpath([tmp_path])
    try:
        assert std.format_time(10**12, "Asia/Thimphu", "%z") == "+0600"
        with pytest.raises(SomaError, match="unknown time zone"):
            std.format_time(0, "Asia/Atlantis")
    finally:
        zoneinfo.reset_tzpath(path)
