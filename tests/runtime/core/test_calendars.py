"""Calendar schedules are due once per day, even when the clocks change."""

from datetime import UTC, datetime, timedelta

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from somart.core.model.calendar_schedule import LAST_DAY, Calendar
from somart.core.model.time_zones import UnknownZone, local_datetime, zone_of


def ms(text: str) -> int:
    return int(datetime.fromisoformat(text).timestamp() * 1000)


def due(calendar: Calendar, since: str, count: int) -> list[str]:
    """The next due times, in UTC."""
    found, at = [], ms(since)
    for _ in range(count):
        at = calendar.after(at)
        found.append(local_datetime(at).strftime("%m-%d %H:%M"))
    return found


def test_a_time_in_a_dst_gap_maps_to_the_transition() -> None:
    """In Berlin 02:00 is followed by 03:00 on 31 March 2030."""
    nightly = Calendar(("02:30",), zone="Europe/Berlin")
    assert due(nightly, "2030-03-29T12:00Z", 3) == ["03-30 01:30", "03-31 01:00", "04-01 00:30"]


def test_an_ambiguous_time_maps_to_its_first_occurrence() -> None:
    """In Berlin 03:00 is followed by 02:00 on 27 October 2030."""
    nightly = Calendar(("02:30",), zone="Europe/Berlin")
    assert due(nightly, "2030-10-25T12:00Z", 3) == ["10-26 00:30", "10-27 00:30", "10-28 01:30"]


def test_zones_may_change_at_midnight_by_half_an_hour_or_omit_a_day() -> None:
    midnight = Calendar(("00:00",), zone="America/Havana")  # 00:00 → 01:00 on 10 March 2024
    assert due(midnight, "2024-03-09T12:00Z", 2) == ["03-10 05:00", "03-11 04:00"]
    lord_howe = Calendar(("02:10",), zone="Australia/Lord_Howe")  # 02:00 → 02:30 on 6 October 2024
    assert due(lord_howe, "2024-10-05T12:00Z", 2) == ["10-05 15:30", "10-06 15:10"]
    samoa = Calendar(("12:00",), zone="Pacific/Apia")  # had no 30 December 2011
    assert due(samoa, "2011-12-29T12:00Z", 3) == ["12-29 22:00", "12-30 10:00", "12-30 22:00"]


def test_weekdays_and_days_of_the_month() -> None:
    weekly = Calendar(("18:00", "6:30"), weekdays=("friday", "monday"))
    assert due(weekly, "2030-05-01T00:00Z", 4) == [
        "05-03 06:30",
        "05-03 18:00",
        "05-06 06:30",
        "05-06 18:00",
    ]
    months = ["01-31 00:00", "03-31 00:00", "05-31 00:00"]
    assert due(Calendar(("00:00",), day=31), "2030-01-01T00:00Z", 3) == months
    ends = ["01-31 00:00", "02-28 00:00", "03-31 00:00"]
    assert due(Calendar(("00:00",), day=LAST_DAY), "2030-01-01T00:00Z", 3) == ends


ZONES = st.sampled_from(
    ["UTC", "Europe/Berlin", "America/New_York", "Asia/Kathmandu", "Australia/Lord_Howe", "+05:30"]
)
CLOCK = st.times().map(lambda at: at.strftime("%H:%M"))


@pytest.mark.slow
@given(ZONES, CLOCK, st.datetimes(datetime(2000, 1, 1), datetime(2037, 1, 1)))
@settings(max_examples=60, deadline=None)
def test_each_day_has_one_due_time(zone: str, at: str, start: datetime) -> None:
    calendar = Calendar((at,), zone=zone)
    last = calendar.after(ms(f"{start.isoformat()}Z"))
    assert calendar.latest(last) == last
    assert calendar.latest(last - 1) < last
    for _ in range(400):
        following = calendar.after(last)
        clocks = [local_datetime(found, zone_of(zone)) for found in (last, following)]
        assert clocks[1].date() - clocks[0].date() == timedelta(days=1)
        assert calendar.latest(following - 1) == last
        last = following


def test_zones_have_names_or_offsets() -> None:
    assert zone_of("-03:30").utcoffset(None) == timedelta(hours=-3, minutes=-30)
    assert zone_of("UTC") is UTC
    for wrong in ("", "Berlin", "europe/berlin", "Europe", "../etc/passwd", "Mars/Base", "+5"):
        with pytest.raises(UnknownZone, match="unknown time zone"):
            zone_of(wrong)
    with pytest.raises(UnknownZone, match="did you mean 'America/New_York'"):
        zone_of("new york")
