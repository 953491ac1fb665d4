"""Dates, times, UUIDs, rounding, sums and URL encoding."""

from datetime import UTC, datetime
from decimal import Decimal

import pytest
from hypothesis import given
from hypothesis import strategies as st

from somart import std
from somart.core.errors import SomaError
from somart.core.txn.outbox.job_due_time import due_at
from somart.core.values.dates import parse_date, parse_datetime

BERLIN = "Europe/Berlin"
INSTANTS = st.integers(-62_135_596_800_000, 253_402_300_799_999)


@given(INSTANTS, INSTANTS)
def test_times_sort_and_subtract_like_their_instants(a, b):
    first, second = std.datetime(a), std.datetime(b)
    assert (first < second) == (a < b)
    assert std.time_between(first, second) == b - a
    assert std.add_time(first, b - a) == second == parse_datetime(second)
    assert std.parse_time(first) == a


@given(st.dates(), st.dates())
def test_dates_subtract_like_those_of_python(a, b):
    first, second = (std.date(one.year, one.month, one.day) for one in (a, b))
    assert std.days_between(first, second) == (b - a).days
    assert std.add_days(first, (b - a).days) == second == parse_date(second)


@pytest.mark.parametrize(
    ("function", "args", "expected"),
    [
        (std.add_months, ("2028-01-31", 1), "2028-02-29"),
        (std.add_months, ("2028-02-29", -12), "2027-02-28"),
        (std.add_months, ("2028-03-15T08:00:00.000Z", 1, BERLIN), "2028-04-15T07:00:00.000Z"),
        (std.add_days, ("2028-03-25T01:30:00.000Z", 1, BERLIN), "2028-03-26T01:30:00.000Z"),
        (std.add_days, ("2028-10-29T01:30:00.000Z", 0, BERLIN), "2028-10-29T01:30:00.000Z"),
        (std.datetime, ("2028-07-01", BERLIN), "2028-06-30T22:00:00.000Z"),
        (std.format_time, ("2028-07-01", "America/Lima", "%d %H"), "01 00"),
        (std.format_time, ("2028-07-01T10:00:00.000Z", BERLIN, "%H"), "12"),
        (std.to_uuid, ("0f8fad5b",), None),
        (std.round_places, (2.675, 2), 2.68),
        (std.round_places, (Decimal("19.9"), 2), Decimal("19.90")),
        (std.round_places, (7, 2), 7),
        (std.sum, ([Decimal("0.10"), 2],), Decimal("2.10")),
        (std.url_encode, ({"a b": ["é", 1], "none": None},), "a%20b=%C3%A9&a%20b=1"),
    ],
)
def test_results(function, args, expected):
    assert repr(function(*args)) == repr(expected)


@pytest.mark.parametrize(
    ("function", "args", "message"),
    [
        (std.date, (2027, 2, 29), "no such date"),
        (std.date, ("2027-02-29",), "expected a time"),
        (std.datetime, ("2028-01-01T10:00:00",), "expected a time"),
        (std.datetime, (0, "Berlin"), "Europe/Berlin"),
        (std.add_months, ("9999-12-01", 1), "no such date"),
        (std.add_days, ("2028-01-01", 10**30), "no such date"),
        (std.add_time, ("2028-01-01", 3), "whole days"),
        (std.sum, ([1, None],), "item 2 is not a number"),
        (std.sum, ([Decimal(1), 0.5],), "cannot mix"),
        (std.url_encode, (None,), "in a URL"),
        (std.url_decode, ("%ff",), "not percent-encoded"),
    ],
)
def test_errors(function, args, message):
    with pytest.raises(SomaError, match=message):
        function(*args)


@given(st.text())
def test_url_encoding_round_trips(text):
    encoded = std.url_encode(text)
    assert std.url_decode(encoded) == text
    assert not set(encoded) & set("/?#&=+ ")


def test_a_job_can_be_due_at_a_datetime():
    due = int(datetime(2028, 1, 1, tzinfo=UTC).timestamp()) * 1000 + 7
    assert due_at(due - 1000, None, "2028-01-01T00:00:00.007Z") == due
