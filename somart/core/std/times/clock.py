"""Clock builtins. Instants are Unix time, and dates are in UTC."""

import time
from collections.abc import Callable
from typing import Any

lazy import trio

from ...txn.transaction import waiting
from ...txn.value_sources import ValueSource, observe
from ...values.number_coercion import as_int
from ...values.value_types import Value

SECONDS_A_DAY = 86_400


def now_ms(*_: Value) -> int:
    """Return the Unix time in milliseconds."""
    return int(observe("now_ms", _milliseconds))


def today(*_: Value) -> str:
    """Return the UTC date as `YYYY-MM-DD`."""
    return str(observe("today", lambda: utc_date(_seconds())))


def _seconds() -> int:
    return int(time.time())


def _milliseconds() -> int:
    return time.time_ns() // 1_000_000


class ClockOverride(ValueSource):
    """A source that makes handlers read the clock `wall`, in ms since the Unix epoch."""

    def __init__(self, wall: Callable[[], int]) -> None:
        self.wall = wall

    def take(self, name: str, draw: Callable[[], Any]) -> Any:
        wall = self.wall()
        match name:
            case "now_ms":
                return wall
            case "today":
                return utc_date(wall // 1000)
        return draw()  # `random`


def utc_date(seconds: int) -> str:
    """Format a Unix time in seconds as the UTC date `YYYY-MM-DD`."""
    year, month, day = civil_date(seconds // SECONDS_A_DAY)
    return f"{year:04d}-{month:02d}-{day:02d}"


def civil_date(days: int) -> tuple[int, int, int]:
    """Convert days since 1970-01-01 to a proleptic Gregorian year, month and day, for any year."""
    era, day_of_era = divmod(days + 719_468, 146_097)  # eras of 400 years begin on 1 March
    leap_days = day_of_era // 1460 - day_of_era // 36_524 + day_of_era // 146_096
    year_of_era = (day_of_era - leap_days) // 365
    day_of_year = day_of_era - (365 * year_of_era + year_of_era // 4 - year_of_era // 100)
    month_from_march = (5 * day_of_year + 2) // 153
    day = day_of_year - (153 * month_from_march + 2) // 5 + 1
    month = month_from_march + 3 if month_from_march < 10 else month_from_march - 9
    return year_of_era + era * 400 + (month <= 2), month, day


async def sleep(*args: Value) -> None:
    """Wait for the given milliseconds. A missing or negative argument means no wait."""
    if args:
        async with waiting():
            await trio.sleep(max(as_int(args[0], "sleep"), 0) / 1000)
