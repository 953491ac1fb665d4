"""Dates and DateTimes as Ints: days and microseconds since 1970.

Each `Scale` numbers all Strings one to one, and those of its type get the numbers in its range.
Its axioms therefore also hold for the junk in a missing row.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from fractions import Fraction
from typing import NamedTuple

from somart.core.model.time_zones import EPOCH
from somart.core.values.dates import datetime_text, parse_date, parse_datetime

from ..memory_model import values as v
from ..memory_model.values import INT, STRING, UNIT, Value
from ..smt import terms as t
from ..smt.terms import ZERO, Term
from . import assumptions
from .execution import Execution
from .functions import is_time, rank

_DAY_MS = 86_400_000
MILLISECOND = t.number(1000)
_DAY = timedelta(days=1)
_FIRST_DAY, _END_DAY = -719_162, 2_932_897  # the years 1 to 9999
_CLOCK_END_DAY = 376_200  # the year 3000
_MONTH_DAYS = (28, 31)


class Scale(NamedTuple):
    """The numbering of a type, by the function `to_number` and its inverse `to_text`."""

    type_name: str
    to_number: str
    to_text: str
    per_day: int

    def number(self, atom: Term) -> Term:
        if self.is_literal(atom):
            elapsed = datetime.fromisoformat(atom.data).replace(tzinfo=UTC) - EPOCH
            return t.number(elapsed // (_DAY / self.per_day))
        if t.is_call(atom, self.to_text):
            return atom.args[0]
        return t.pure(self.to_number, "Int", atom)

    def text(self, number: int) -> str:
        """Return the time with a number, or "" if there is none."""
        if self.contains(t.number(number)) is t.FALSE:
            return ""
        moment = EPOCH + _DAY / self.per_day * number
        return moment.date().isoformat() if self is DATE else datetime_text(moment)

    def is_literal(self, atom: Term) -> bool:
        parse = parse_date if self is DATE else parse_datetime
        return atom.op == "constant" and parse(atom.data) == atom.data

    def contains(self, number: Term) -> Term:
        first, end = (t.number(day * self.per_day) for day in (_FIRST_DAY, _END_DAY))
        return t.and_(t.le(first, number), t.lt(number, end))

    def value(self, run: Execution, number: Term) -> Value:
        """Return the time with a number, and fail if there is none."""
        run.fail(t.not_(self.contains(number)))
        return replace(v.of_string(t.pure(self.to_text, "String", number)), declared=self.type_name)

    def axioms(self, term: Term, with_order: bool) -> Iterator[Term]:
        """Yield the axioms for a call of either function, `with_order` among all Strings."""
        atom, number = (term, term.args[0]) if term.sort == "String" else (term.args[0], term)
        yield t.eq(t.pure(self.to_number, "Int", atom), number)
        yield t.eq(t.pure(self.to_text, "String", number), atom)
        if self.is_literal(atom):
            yield t.eq(number, self.number(atom))
        if with_order and self is DATE:  # A Date sorts just before its first DateTime.
            position = t.sub(t.mul(t.number(DATE_TIME.per_day), number), t.number(Fraction(1, 2)))
            yield t.implies(self.contains(number), t.eq(rank(atom), position))
        elif with_order:
            yield t.eq(is_time(atom), self.contains(number))
            yield t.implies(is_time(atom), t.eq(rank(atom), number))


DATE = Scale("Date", "epoch_day", "date_at", 1)
DATE_TIME = Scale("DateTime", "epoch_us", "time_at", 1000 * _DAY_MS)
SCALES = {scale.type_name: scale for scale in (DATE, DATE_TIME)}


def common_scale(*times: Value) -> Scale | None:
    """Return the scale of values that are `()` or times of one type."""
    scale = next((SCALES[time.declared] for time in times if time.declared in SCALES), None)
    if scale is None or any(set(time.cases) - {UNIT} != {STRING} for time in times):
        return None
    fits = all(time.declared == scale.type_name or scale.is_literal(time.atom) for time in times)
    return scale if fits else None


def time_call(run: Execution, name: str, args: Sequence[Value]) -> Value | None:
    """Evaluate a function of `somart.std` on typed times in UTC, or return None for any other."""
    match name, [arg.only(*v.PRESENT) for arg in args]:
        case "today" | "utc_now", []:
            return _clock(run, DATE if name == "today" else DATE_TIME)
        case "min" | "max", [a, b] if scale := common_scale(a, b):
            return _extreme(run, name, scale, *args)
        case "datetime", [amount] if tuple(amount.cases) == (INT,):
            result = DATE_TIME.value(run, t.mul(MILLISECOND, amount.number))
        case "date", [time] if scale := common_scale(time):
            result = DATE.value(run, _day(scale, time))
        case "datetime", [time] if scale := common_scale(time):
            unit = t.number(DATE_TIME.per_day // scale.per_day)
            result = DATE_TIME.value(run, t.mul(unit, scale.number(time.atom)))
        case "parse_time", [time] if scale := common_scale(time):
            result = v.of_int(_milliseconds(scale, time))
        case "days_between" | "time_between", [start, end] if scale := common_scale(start, end):
            measure = _day if name == "days_between" else _milliseconds
            result = v.of_int(t.sub(measure(scale, end), measure(scale, start)))
        case "add_time" | "add_days" | "add_months", [time, amount] if (
            scale := common_scale(time)
        ) and tuple(amount.cases) == (INT,):
            shift = _shift(run, name, scale, time, amount.number)
            result = scale.value(run, t.add(scale.number(time.atom), shift))
        case _:
            return None
    run.fail(t.or_(*(arg.is_(UNIT) for arg in args)))
    return result


def _extreme(run: Execution, name: str, scale: Scale, a: Value, b: Value) -> Value:
    times = (a, b) if name == "max" else (b, a)
    low, high = (scale.number(time.atom) for time in times)
    is_second = t.or_(a.is_(UNIT), t.and_(b.is_(STRING), t.lt(low, high)))
    run.may_fail(t.or_(a.is_(UNIT), b.is_(UNIT)))  # A single argument is read as a number.
    result = v.choice(is_second, b, a)
    return replace(result, declared=scale.type_name)


def _day(scale: Scale, time: Value) -> Term:
    number = scale.number(time.atom)
    return number if scale is DATE else t.floor_quotient(number, t.number(scale.per_day))


def _milliseconds(scale: Scale, time: Value) -> Term:
    number = scale.number(time.atom)
    if scale is DATE:
        return t.mul(t.number(_DAY_MS), number)
    return t.floor_quotient(number, MILLISECOND)


def _shift(run: Execution, name: str, scale: Scale, time: Value, amount: Term) -> Term:
    if name == "add_months":
        amount = t.pure("month_days", "Int", time.atom, amount)
    if name != "add_time":
        return t.mul(t.number(scale.per_day), amount)
    if scale is DATE_TIME:
        return t.mul(MILLISECOND, amount)
    days = t.floor_quotient(amount, t.number(_DAY_MS))
    run.fail(t.not_(t.eq(amount, t.mul(t.number(_DAY_MS), days))))
    return days


def month_days(days: Term, _time: Term, months: Term) -> Iterator[Term]:
    """Bound the days by which `add_months` moves a time."""
    short, long = (t.mul(t.number(length), months) for length in _MONTH_DAYS)
    forward = t.and_(t.le(short, days), t.le(days, long))
    yield t.ite(t.le(ZERO, months), forward, t.and_(t.le(long, days), t.le(days, short)))


def _clock(run: Execution, scale: Scale) -> Value:
    """Return the current time, which is not before the previous reading of this call."""
    earliest, reading = run.clock.get(scale.type_name, ZERO), run.fresh("Int")
    end = t.number(_CLOCK_END_DAY * scale.per_day)
    reading = t.ite(t.and_(t.le(earliest, reading), t.lt(reading, end)), reading, earliest)
    run.assumptions[assumptions.CLOCK] = None
    if not run.bound:
        run.clock[scale.type_name] = reading
    return scale.value(run, reading)
