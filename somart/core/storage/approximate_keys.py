"""Approximate index keys, by which Raft proposals describe the ranges that they have read.

Members of Soma 0.9.0 must compute them alike, and stored logs have them, so they cannot change.
Equal values have equal keys, and a greater value never has a lower key. *Sorts* are type flags.
"""

from decimal import Decimal

from ..base.lazy_pattern import lazy_pattern
from ..values import Value, text
from ..values.number_coercion import is_formatted_number
from ..values.numbers import I64_MAX, I64_MIN, int_to_float, parse_float
from ..values.slot_keys import ESCAPE

STATE, STATE_OF = "state", "state of "
"""The column of the state of a row's key, and the prefix for that of an id in a field."""

UNIT, NUMBER, TEXT, BOOL = 1, 2, 4, 8
NUMERAL = 16
"""A string that parses as a number, and may be sorted as one."""
ROUGH = 32
"""A value whose index key does not preserve order exactly: long strings, large Ints, NaN."""
OTHER = 64
"""A value with no index key: Lists, Maps, rows without fields."""

SORTS = (UNIT, NUMBER, TEXT, BOOL, NUMERAL, ROUGH, OTHER)

IndexKey = int | float | str

ABSENT = float("-inf")
"""The index key of unit and of unindexable values. It sorts before all numbers and strings."""

_EXACT_FLOATS = 2.0**53
_LONGEST = 100
"""The length of the indexed prefix of a string. Names, states and times are shorter."""
_FIRST_OF_NUMERALS = frozenset("+-.0123456789iInN")
_HALF = lazy_pattern("[\ud800-\udfff]")


def index_key(value: Value) -> tuple[IndexKey, int]:
    """Return a value's index key and type flags."""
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
        return (value, NUMBER) if value > ABSENT else (ABSENT, NUMBER | ROUGH)  # -inf or NaN
    if kind is Decimal:
        return _decimal_index_key(value)
    return ABSENT, OTHER


def _decimal_index_key(value: Decimal) -> tuple[IndexKey, int]:
    """Return the nearest Float, which is exact if it prints as the same number."""
    nearest = float(value)
    if abs(nearest) >= _EXACT_FLOATS:  # it must have the key of an equal Int
        return index_key(int(value))[0], NUMBER | ROUGH
    return nearest, NUMBER if Decimal(repr(nearest)) == value else NUMBER | ROUGH


def _string_index_key(value: str) -> tuple[IndexKey, int]:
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
    """Return a string that SQLite can store, and whether it equals `value`.

    JSON input may contain lone surrogates. The string is cut at the first one and ended with
    U+E000, which sorts directly above all surrogates.
    """
    half = _HALF.search(value)
    return (value, True) if half is None else (value[: half.start()] + "\ue000", False)


def column_index_key(column: str, key: str | int, row: Value, state: str) -> tuple[IndexKey, int]:
    """Return a row's index key and type flags for a column."""
    if column == STATE:
        return state, TEXT
    if type(row) is not dict:
        return ABSENT, OTHER
    field = column.removeprefix(STATE_OF)
    if field == column:
        return index_key(row.get(column))
    if type(key) is str and key.startswith(ESCAPE):  # its state may be stored in the other form
        return ABSENT, OTHER
    entity = row.get(field)
    return (state, TEXT) if entity == key or text(entity) == key else (ABSENT, OTHER)


def may_satisfy(one: IndexKey, op: str, other: IndexKey) -> bool:
    """Compare index keys. Equal keys may represent unequal values, so they satisfy any `op`."""
    if one == other or op == "==":
        return one == other
    below = (isinstance(one, str), one) < (isinstance(other, str), other)
    return below == op.startswith("<")
