"""Times and JSON strings as other systems write them."""

import json
from datetime import datetime, timedelta
from zoneinfo import ZoneInfo

import pytest
from hypothesis import given
from hypothesis import strategies as st

from somart import std
from somart.core.http.messages.body_parsing import parse_json_body
from somart.core.values.dates import datetime_text, parse_datetime


@pytest.mark.parametrize(
    ("written", "fraction"),
    [
        ("2028-03-22T21:35+01:00", "000"),
        ("2028-03-22T20:35Z", "000"),
        ("2028-03-22T20:35Z[UTC]", "000"),
        ("2028-03-22T21:35+01:00[Europe/Paris]", "000"),
        ("2028-03-22T21:35:00.5+01:00[GMT+01:00]", "500"),
        ("2028-03-22T20:35:00.000+0000", "000"),
        ("2028-03-22T20:35:00.999999999Z", "99999900"),
        ("2028-03-22 20:35:00+00:00", "000"),
        ("2028-03-22 15:35:00.25-05", "250"),
        ("2028-03-22 21:28:28+00:53:28", "000"),
    ],
)
def test_a_datetime_is_read_as_java_python_and_postgresql_print_it(written, fraction):
    expected = f"2028-03-22T20:35:00.{fraction}Z"
    assert parse_datetime(written) == expected
    assert std.parse_time(written) == std.parse_time(expected)
    assert std.format_time(written) == std.format_time(expected)


@pytest.mark.parametrize(
    "time", ["21:35", "21:35[Europe/Paris]", "21Z", "21:35+1", "21:35+01:60", "21:35Z[", "21:35 01"]
)
def test_a_datetime_needs_a_whole_offset(time):
    assert parse_datetime(f"2028-03-22T{time}") is None


@pytest.mark.parametrize("start", ["2028-03-25T02:30", "2028-10-28T02:30"])
def test_adding_days_across_a_change_of_the_clocks_agrees_with_zoneinfo(start):
    local = datetime.fromisoformat(start).replace(tzinfo=ZoneInfo("Europe/Berlin"))
    expected = datetime_text(local + timedelta(days=1))
    assert std.add_days(datetime_text(local), 1, "Europe/Berlin") == expected


@given(st.lists(st.sampled_from([r"\ud83c", r"\uDF89", "\\\\", "ud83c", r"\u00e9", "a"])))
def test_only_lone_surrogate_escapes_are_replaced(parts):
    written = f'"{"".join(parts)}"'
    units = json.loads(written).encode("utf-16", "surrogatepass")
    assert parse_json_body(written.encode()) == units.decode("utf-16", "replace")
