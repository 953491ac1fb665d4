"""Where a value stands in an index: what SQL compares in its place, and what that can tell.

Values that are equal in Soma have equal places, and one that is greater has no lower place. So an
index may give a row too much, and never leaves one out; the program's own condition decides. What
an index cannot know is which rows would have been an error: comparing unlike kinds is one. So it
keeps the sorts of values that a column has.
"""

from __future__ import annotations

import re

from ..model.query import STATE, STATE_OF
from ..values import Value, text
from ..values.number_coercion import is_formatted_number
from ..values.numbers import I64_MAX, I64_MIN, int_to_float, parse_float

UNIT, NUMBER, TEXT, BOOL = 1, 2, 4, 8
NUMERAL = 16
"""A text that reads as a number: it may be sorted as one."""
ROUGH = 32
"""The order of places is not that of the values: long texts, large Ints, NaN."""
OTHER = 64
"""What has no place: Lists, Maps, rows without fields."""

SORTS = (UNIT, NUMBER, TEXT, BOOL, NUMERAL, ROUGH, OTHER)

Place = int | float | str

ABSENT = float("-inf")
"""The place of unit, and of what has none: before all numbers and texts."""

_LONGEST = 100
"""Characters of a text that stand in an index: names, states and times are shorter."""
_FIRST_OF_NUMERALS = frozenset("+-.0123456789iInN")
_HALF = re.compile("[\ud800-\udfff]")


def index_key(value: Value) -> tuple[Place, int]:
    """What stands for a value, and its sorts."""
    kind = type(value)
    if kind is str:
        return _string_index_key(value)
    if value is None:
        return ABSENT, UNIT
    if kind is bool:
        return int(value), BOOL
    if kind is int:
        if I64_MIN <= value <= I64_MAX:
            return value, NUMBER
        return int_to_float(value), NUMBER | ROUGH
    if kind is float:
        return (value, NUMBER) if value > ABSENT else (ABSENT, NUMBER | ROUGH)  # it, or NaN
    return ABSENT, OTHER


def _string_index_key(value: str) -> tuple[Place, int]:
    if len(value) > _LONGEST:
        return _encodable(value[:_LONGEST])[0], TEXT | ROUGH
    sort = TEXT
    if value[:1] in _FIRST_OF_NUMERALS and (
        parse_float(value) is not None or is_formatted_number(value)
    ):
        sort = TEXT | NUMERAL
    if value.isascii():
        return value, sort
    known, exact = _encodable(value)
    return known, sort if exact else sort | ROUGH


def _encodable(value: str) -> tuple[str, bool]:
    """A text that SQL can hold, and whether it is all of it. JSON may bring halves of characters:
    they are below U+E000 and above what comes before them, so they end the text with that."""
    half = _HALF.search(value)
    return (value, True) if half is None else (value[: half.start()] + "\ue000", False)


_COMPARABLE = {UNIT: 127 - OTHER, NUMBER: UNIT | NUMBER | ROUGH, BOOL: UNIT | BOOL}


def comparable(sorts: int, op: str, value: Value) -> bool:
    """Whether comparing a value with a column that has these sorts is an error for no row, and the
    place of the value says which rows are left out."""
    sort = index_key(value)[1]
    if sort & OTHER or value != value:
        return False
    if op != "==" and not sort & (NUMBER | TEXT):
        return False
    if sort & TEXT:
        allowed = UNIT | TEXT | NUMERAL | ROUGH
    else:
        allowed = _COMPARABLE[sort & (UNIT | NUMBER | BOOL)]
    return not sorts & ~allowed


def sortable(sorts: int) -> bool:
    """Whether `sort_by` orders any rows of a column with these sorts as their places are."""
    return not sorts & ~NUMBER or not sorts & ~(TEXT | UNIT)


def column_index_key(column: str, key: str | int, row: Value, state: str) -> tuple[Place, int]:
    """The place of a row in a column, and its sorts."""
    if column == STATE:
        return state, TEXT
    if type(row) is not dict:
        return ABSENT, OTHER
    field = column.removeprefix(STATE_OF)
    if field == column:
        return index_key(row.get(column))
    entity = row.get(field)
    return (state, TEXT) if entity == key or text(entity) == key else (ABSENT, OTHER)
