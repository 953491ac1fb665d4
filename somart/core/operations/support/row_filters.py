"""The filters of the support page, which compare a field by its declared type."""

import operator
import re
from collections.abc import Callable
from datetime import date, datetime, time, timedelta, tzinfo
from decimal import Decimal, InvalidOperation
from functools import partial
from typing import Literal

import msgspec

from ...base.secret_text import MASK
from ...errors import invalid_value
from ...executor.audit.slot_view import KEY, VALUE, SlotView, display_text
from ...model.stored_types import ANY, TypeName
from ...model.time_zones import UnknownZone, instant_of, local_datetime, zone_of
from ...values import Value, Variant
from ...values.dates import parse_date, parse_datetime, parse_local_time
from ...values.string_format import excerpt

DELETED_AT, DELETED_BY = "_deleted_at", "_deleted_by"
"""The further fields of a deleted row."""
NUMBERS = (int, float, Decimal)
_NUMBER_TYPES = ("Int", "BigInt", "Float", "Decimal")
_UNIX_TIME = re.compile(r"[12][0-9]{9}(?:[0-9]{3})?")
"""In seconds or milliseconds, as the page recognizes it."""
_COMPARISONS = {
    "is": operator.eq,
    "is not": operator.ne,
    "at least": operator.ge,
    "at most": operator.le,
}

Order = Callable[[Value], int | None]
"""Tells whether a value is before (-1), at (0) or after (1) an operand. None if neither."""


class Filter(msgspec.Struct, array_like=True):
    """A condition on the part of a row at the path `field`."""

    field: str
    test: Literal["is", "is not", "contains", "at least", "at most", "is empty"]
    operand: str = ""


def filter_test(view: SlotView, condition: Filter, zone: str) -> Callable[[Value], bool]:
    """Return the test for a field's value, which no masked one passes. Raises SomaError."""
    test, operand = condition.test, condition.operand.strip()
    if test == "contains" and type_at(view, condition.field).name == "DateTime":
        raise invalid_value(f'{condition.field} is a time: use "is" for a day')
    order = _order(view, condition.field, operand, zone) if test in _COMPARISONS else None

    def accepts(value: Value) -> bool:
        shown = display_text(value)
        if shown == MASK:
            return False
        if test == "is empty":
            return value in (None, "", [], {})
        if order is None:
            return shown is not None and operand.casefold() in shown.casefold()
        position = None if shown is None else order(value)
        return test == "is not" if position is None else bool(_COMPARISONS[test](position, 0))

    return accepts


def type_at(view: SlotView, path: str) -> TypeName:
    """Return the declared type of the part of a row that `value_at` returns."""
    declared, records = view.decl.declared, view.cell.app.spec.types.records
    own = {KEY: declared.key, VALUE: declared.row, DELETED_AT: TypeName("DateTime")}
    own |= {f"{KEY}[{at}]": part for at, part in enumerate(declared.key.args)}
    if path in own:
        return own[path]
    kind = declared.row
    for name in path.split("."):
        fields = records[kind.name].fields if kind.name in records else ()
        kind = next((field.declared for field in fields if field.name == name), ANY)
    return kind


def choices_of(view: SlotView, path: str) -> dict[str, str]:
    """Return the values of a Bool or the variants of a field, each with its wire name."""
    name, types = type_at(view, path).name, view.cell.app.spec.types
    variants = types.parts(name) if name in types.sums else ()
    own = {variant.name: variant.wire_name for variant in variants}
    return {"true": "yes", "false": "no"} if name == "Bool" else own


def _order(view: SlotView, path: str, operand: str, zone: str) -> Order:
    name, wanted = type_at(view, path).name, ""
    if choices := choices_of(view, path):
        for choice, wire in choices.items():
            if operand.casefold() in (choice.casefold(), wire.casefold()):
                return _among([*choices], choice)
        wanted = f"one of {', '.join(choices)}"
    elif name == "DateTime":
        if period := _period(operand, zone):
            return partial(_within, period=period)
        wanted = "a day or a time, such as 2030-01-31 or 2030-01-31 09:30"
    elif name == "Date" and parse_date(operand) is None:
        wanted = "a day, such as 2030-01-31"
    elif name in _NUMBER_TYPES and number_in(operand) is None:
        if name == "Int" and (period := _period(operand, zone)):  # it may be a Unix time
            return partial(_within, period=period)
        wanted = "a number"
    if wanted:
        raise invalid_value(f"{path} needs {wanted}, and not {excerpt(operand)}")
    word = operand.lower() if name == "UUID" else operand
    return lambda value: _compared(value, word)


def _among(choices: list[str], choice: str) -> Order:
    """Order variants as they are declared."""
    positions = {name: _sign(at, choices.index(choice)) for at, name in enumerate(choices)}
    return lambda x: positions.get(x.name if type(x) is Variant else display_text(x) or "")


def _period(operand: str, zone_name: str) -> tuple[datetime, datetime] | None:
    """Return the start and the end of the day, the minute or the second that an operand names."""
    try:
        zone: tzinfo = zone_of(zone_name)
        if parse_date(operand):
            day = datetime.combine(date.fromisoformat(operand), time())
            return instant_of(day, zone), instant_of(day + timedelta(1), zone)
        if exact := parse_datetime(operand):
            start = datetime.fromisoformat(exact)
        elif local := parse_local_time(operand):
            start = instant_of(local, zone)
        else:
            return None
        has_seconds = operand[16:17] == ":"
        seconds = 0.001 if "." in operand else 1 if has_seconds else 60
        return start, start + timedelta(seconds=seconds)
    except UnknownZone as unknown:
        raise invalid_value(str(unknown)) from None
    except OverflowError:
        return None


def _within(value: Value, period: tuple[datetime, datetime]) -> int | None:
    start, end = period
    shown = display_text(value) or ""
    if exact := parse_datetime(shown):
        instant = datetime.fromisoformat(exact)
    elif _UNIX_TIME.fullmatch(shown):
        instant = local_datetime(int(shown.ljust(13, "0")))
    else:
        return None
    return (instant >= end) - (instant < start)


def _compared(value: Value, operand: str) -> int | None:
    shown = display_text(value) or ""
    if type(value) not in NUMBERS:
        return _sign(shown.strip(), operand)
    number, other = number_in(shown), number_in(operand)
    return None if number is None or other is None else _sign(number, other)


def _sign(left: Value, right: Value) -> int:
    return int(left > right) - int(left < right)


def number_in(digits: str) -> Decimal | None:
    """Return the number that a string spells, if any."""
    try:
        number = Decimal(digits)
    except InvalidOperation:
        return None
    return None if number.is_nan() else number
