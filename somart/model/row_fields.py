"""Columns of rows: how the query functions read, order and add the values of a field.

Numbers compare as numbers; Strings that all read as numbers do too, other Strings compare as text.
Rows that are no Maps, or lack the field, have `()` there, which counts as 0 among numbers and comes
first among texts.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import islice
from typing import Any

from ..ops import add
from ..values.numbers import parse_float, parse_int
from ..values.value_types import Value

Key = Callable[[Value], Any]

_AT_ONCE = 1_000


def cell(row: Value, field: str) -> Value:
    """The value of a field in a row, `()` if there is none."""
    return row.get(field) if type(row) is dict else None


def number(v: Value) -> int | float | None:
    """The number that a value is, or denotes as a text; None if it is none."""
    kind = type(v)
    if kind is int or kind is float:
        return v  # type: ignore[no-any-return]
    if kind is str:
        n = parse_int(v)
        return parse_float(v) if n is None else n
    return int(v) if kind is bool else None


def key_for(values: list[Value]) -> Key:
    """How to order these values among each other, ascending."""
    if any(type(v) is str and number(v) is None for v in values):
        return _string_key
    return _number_key


def _number_key(v: Value) -> tuple[bool, float]:
    x = number(v) or 0
    return x != x, x  # NaN last


def _string_key(v: Value) -> tuple[int, float, str]:
    if type(v) is str:
        return 2, 0, v
    x = number(v)
    if x is None:
        return 0, 0, ""
    return (1, x, "") if x == x else (1, float("inf"), "")


def total(values: list[Value]) -> int | float:
    """The sum in order; Int if all numbers are Ints, what is no number adds nothing."""
    result: int | float = 0
    for v in values:
        result = add(result, number(v) or 0)
    return result


def sort_rows(rows: list[Value], field: str, descending: bool = False) -> list[Value]:
    """Rows in the order of a field; those that tie keep theirs."""
    key = key_for([cell(row, field) for row in rows])
    return _first(list(rows), field, key, descending, len(rows))


def top_rows(rows: Iterable[Value], field: str, descending: bool, most: int) -> list[Value]:
    """The first ones of `sort_rows`, of rows that are not all in memory. Whether they are ordered
    as numbers or as texts turns out with the last of them."""
    rest, texts = iter(rows), False
    as_numbers: list[Value] = []
    as_texts: list[Value] = []
    while page := list(islice(rest, _AT_ONCE)):
        texts = texts or key_for([cell(row, field) for row in page]) is _string_key
        as_numbers = _first(as_numbers + page, field, _number_key, descending, most)
        as_texts = _first(as_texts + page, field, _string_key, descending, most)
    return as_texts if texts else as_numbers


def _first(rows: list[Value], field: str, key: Key, descending: bool, most: int) -> list[Value]:
    rows.sort(key=lambda row: key(cell(row, field)), reverse=descending)
    return rows[:most]
