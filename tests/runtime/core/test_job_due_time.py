"""The units and bounds of `in` and `at`, and how due times are listed."""

import pytest

from somac.resolve.code.jobs import DEFAULT_TIMEOUT_MS
from somart.core.errors import SomaError
from somart.core.model.retry_policy import DEFAULT
from somart.core.txn.outbox.job_due_time import due_at
from somart.operator_commands.jobs import _due_time

NOW = 1_800_000_000_000


@pytest.mark.parametrize(
    ("instant", "due"),
    [
        (NOW + 2000, NOW + 2000),
        (NOW // 1000 + 60, NOW + 60_000),
        (NOW / 1000 + 0.5, NOW + 500),
        (9_999_999_999, 9_999_999_999_000),
        (631_152_000_000, 631_152_000_000),
        (0, 0),
        (-1, 0),
    ],
)
def test_at_takes_milliseconds_or_seconds(instant, due):
    assert due_at(NOW, None, instant) == due


@pytest.mark.parametrize("value", [NOW * 1000, 10**400, -(10**400), 1e308, float("inf")])
def test_absurd_times_are_rejected(value):
    with pytest.raises(SomaError, match="300 years from now: `at` takes an instant"):
        due_at(NOW, None, value)
    with pytest.raises(SomaError, match="300 years from now: `in` takes a duration"):
        due_at(NOW, value, None)


@pytest.mark.parametrize(
    ("delay", "instant"),
    [(None, "9999-12-31T00:00:00.000Z"), (None, "0001-01-02T00:00:00.000Z"), (10**15, None)],
)
def test_a_distant_time_is_invalid_input(delay, instant):
    with pytest.raises(SomaError) as raised:
        due_at(NOW, delay, instant)
    assert raised.value.status == 422


def test_the_year_9999_in_seconds_is_not_mistaken_for_the_past():
    with pytest.raises(SomaError, match="300 years from now"):
        due_at(NOW, None, 253_402_300_799)


@pytest.mark.parametrize("value", ["2030-01-01", True, float("nan")])
def test_a_due_time_must_be_a_number(value):
    with pytest.raises(SomaError, match="`at` takes a number"):
        due_at(NOW, None, value)


def test_any_stored_due_time_can_be_listed():
    shown = [_due_time(due) for due in (-(10**400), 0, NOW, NOW * 1000, 10**400)]
    assert shown == ["now", "now", "2027-01-15 08:00:00 UTC", *["after the year 9999"] * 2]


def test_the_checker_knows_the_default_timeout():
    assert DEFAULT.timeout == DEFAULT_TIMEOUT_MS
