"""Calendar schedules of `every` blocks, such as `every monday at 08:30 in "Asia/Tokyo"`."""

from collections.abc import Iterator
from datetime import date, datetime, time, timedelta, tzinfo
from functools import cached_property

from ..base.lazy_dataclass import Frozen
from .time_zones import instant_of, local_datetime, milliseconds, zone_of

WEEKDAYS = ("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday")
LAST_DAY = -1
_DAY = timedelta(days=1)
_LONGEST = 64
"""Upper bound on the days between two due times: a 31st can be two months after the last one."""


class Calendar(Frozen):
    """A schedule of local times of day (`"02:00"`) in a time zone.

    It applies every day, on `weekdays`, or on `day` of each month that has that day (`LAST_DAY` for
    the month's last). Each time is due exactly once on such a day, even when the clocks change; see
    `time_zones.instant_of`.
    """

    times: tuple[str, ...]
    weekdays: tuple[str, ...] = ()
    day: int = 0
    zone: str = "UTC"

    def __str__(self) -> str:
        """Return the schedule in source syntax."""
        days = ", ".join(self.weekdays) or "day"
        if self.day:
            days = f"month on {'last' if self.day == LAST_DAY else self.day}"
        return f'{days} at {", ".join(self.times)} in "{self.zone}"'

    @staticmethod
    def parse(text: str) -> Calendar:
        """Return the schedule whose string is `text`."""
        days, _, rest = text.partition(" at ")
        times, _, zone = rest.partition(" in ")
        day = days.removeprefix("month on ")
        weekdays = tuple(name for name in days.split(", ") if name in WEEKDAYS)
        number = LAST_DAY if day == "last" else int(day) if day.isdigit() else 0
        return Calendar(tuple(times.split(", ")), weekdays, number, zone.strip('"'))

    def after(self, ms: int) -> int:
        """Return the first due time after `ms`. Both are in ms since the Unix epoch."""
        today = local_datetime(ms, self._zone).date()
        for days in range(-1, _LONGEST):
            for due in self._due(today + days * _DAY):
                if due > ms:
                    return due
        raise AssertionError("the day of the month is out of range")

    def latest(self, ms: int) -> int:
        """Return the last due time at or before `ms`."""
        today = local_datetime(ms, self._zone).date()
        for days in range(-1, _LONGEST):
            for due in reversed(list(self._due(today - days * _DAY))):
                if due <= ms:
                    return due
        raise AssertionError("the day of the month is out of range")

    def _due(self, day: date) -> Iterator[int]:
        if self._matches_day(day):
            for at in self._times:
                yield milliseconds(instant_of(datetime.combine(day, at), self._zone))

    def _matches_day(self, day: date) -> bool:
        if self.day:
            return (day + _DAY).day == 1 if self.day == LAST_DAY else day.day == self.day
        return not self.weekdays or WEEKDAYS[day.weekday()] in self.weekdays

    @cached_property
    def _zone(self) -> tzinfo:
        return zone_of(self.zone)

    @cached_property
    def _times(self) -> list[time]:
        return sorted(time.fromisoformat(at.zfill(5)) for at in self.times)
