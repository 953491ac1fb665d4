"""Dates and DateTimes at the distances from each other that a program tests."""

from collections.abc import Sequence
from random import Random

from somart.core.errors import SomaError
from somart.core.std.times.dates import date_, datetime_, time_between
from somart.core.values.dates import parse_date, parse_datetime

from ..model.input_values import ValueHints

TIME_TYPES = ("Date", "DateTime")
EARLIER = 0.15
"""The probability of a time before the one that it is derived from."""
_MINUTE = 60_000
_HOUR = 3_600_000
_DAY = 86_400_000


def is_time(value: object) -> bool:
    """Return whether a value is a Date or DateTime, which are strings."""
    return (
        type(value) is str
        and value[4:5] == "-"
        and bool(parse_date(value) or parse_datetime(value))
    )


def shifted(time: str, milliseconds: int, units: int) -> str | None:
    """Return a later time, by some `units` of a day or a minute too, or None if out of range."""
    is_date = bool(parse_date(time))
    moment = time_between(0, time) + milliseconds + units * (_DAY if is_date else _MINUTE)
    try:
        return date_(moment) if is_date else datetime_(moment)
    except SomaError:
        return None


def periods_of(hints: ValueHints) -> frozenset[int]:
    """Return the milliseconds that the program may compare the distance of two times with."""
    return frozenset((*hints.durations, *(_DAY * number for number in hints.compared)))


class RelatedTimes:
    """A source of times near the clock, stored times and the other arguments of a call."""

    def __init__(self, hints: ValueHints, rng: Random) -> None:
        self._rng = rng
        self._numbers = sorted({1, 2, *hints.compared})
        self._durations = sorted(set(hints.durations))
        self._literals = sorted(filter(is_time, hints.literals))

    def draw(
        self, type_name: str, now: int, arguments: Sequence[object], stored: Sequence[object]
    ) -> str | None:
        """Return a time for the next argument, or None if it would be out of range."""
        rng = self._rng
        time_arguments = list(filter(is_time, arguments))
        # The previous argument is the likeliest base, as for the end of a period.
        groups: list[Sequence[object]] = [
            time_arguments[-1:],
            time_arguments[-1:],
            time_arguments,
            stored,
            self._literals,
            [now],
        ]
        base = rng.choice(rng.choice([group for group in groups if group]))
        unit = _DAY if type_name == "Date" else rng.choice((_MINUTE, _HOUR, _DAY))
        given = [number for number in arguments if type(number) is int]
        distances = [
            [unit * count for count in counts] for counts in ((0, 1), self._numbers, given)
        ]
        distance = rng.choice(
            rng.choice([group for group in (*distances, self._durations) if group])
        )
        distance += unit * rng.choice((0, 0, 0, 1, -1))
        moment = time_between(0, base) + (-distance if rng.random() < EARLIER else distance)
        try:
            return date_(moment) if type_name == "Date" else datetime_(moment)
        except SomaError:
            return None
