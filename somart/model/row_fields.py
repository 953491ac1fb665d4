"""Reading, ordering and summing of field values for the query functions.

Numbers and numeric Strings compare as numbers; other Strings compare as text. A missing field, `()`
and `""` are blank: aggregates skip them, as SQL skips NULL. A non-numeric value where a number is
required is an error that names its row, counted from 1.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import islice
from typing import Any

from ..errors import SomaError, invalid_value
from ..ops import add
from ..values.json_codec import looks_like_json
from ..values.number_coercion import is_formatted_number, not_a_number, number_or_none
from ..values.string_format import excerpt
from ..values.value_types import Value

Key = Callable[[Value], Any]
Numbered = Iterable[tuple[int, Value]]
"""Rows, or the values of a field, with their row numbers."""

_PAGE_ROWS = 1_000
_NO_FIELDS: dict[str, Value] = {}


def fields_of(row: Value) -> dict[str, Value]:
    """Return the fields of a row. As for `row.name`, a String of JSON has those of its Map."""
    if type(row) is str:
        row = looks_like_json(row)
    return row if type(row) is dict else _NO_FIELDS


def cell(row: Value, field: str) -> Value:
    """Return the value of a field in a row, or `()` if there is none."""
    return row.get(field) if type(row) is dict else fields_of(row).get(field)


def location(name: str, row_number: int, field: str) -> str:
    return f"{name}: row {row_number}, field {excerpt(field)}"


def filled_cells(name: str, rows: Numbered, field: str) -> list[tuple[int, Value]]:
    """Return the values of a field that are not blank. Raises SomaError for a row that is not a
    Map, where every field would look blank."""
    found = []
    for position, row in rows:
        fields = row if type(row) is dict else fields_of(row)
        if fields is _NO_FIELDS and row is not None:
            raise invalid_value(f"{name}: row {position} is not a Map: {excerpt(row)}")
        v = fields.get(field)
        if v is not None and v != "":
            found.append((position, v))
    return found


def total(name: str, cells: Numbered, field: str) -> int | float:
    """Return the sum in order, an Int if all numbers are. Raises SomaError for a non-number."""
    result: int | float = 0
    for position, v in cells:
        x = number_or_none(v)
        if x is None:
            raise not_a_number(location(name, position, field), v)
        result = add(result, x)
    return result


class ColumnOrder:
    """Decides from the values of a field whether they are ordered as numbers or as text."""

    def __init__(self, name: str, field: str) -> None:
        self._name = name
        self._field = field
        self._has_numbers = False
        self._first_word: tuple[int, Value] | None = None
        self._first_formatted: tuple[int, Value] | None = None

    def see(self, cells: Numbered) -> None:
        """Record non-blank values. Raises SomaError for one that cannot be ordered."""
        for position, v in cells:
            if number_or_none(v) is not None:
                self._has_numbers = True
            elif type(v) is not str:
                where = location(self._name, position, self._field)
                raise invalid_value(f"{where}: {excerpt(v)} is neither a number nor a String")
            elif self._first_word is None:
                if not is_formatted_number(v):
                    self._first_word = position, v
                elif self._first_formatted is None:
                    self._first_formatted = position, v

    def sort_key(self) -> Key:
        """Return the ascending order. Numbers come before words, as in a spreadsheet. Raises
        SomaError for amounts such as "7,25" and "12,50", whose order as text would be wrong."""
        if self._first_word is not None:
            return _string_key
        if self._first_formatted is not None:
            raise self._unreadable(*self._first_formatted)
        return _number_key if self._has_numbers else _string_key

    def extreme_key(self) -> Key:
        """Return the order for a minimum or maximum. Raises SomaError for a word among numbers,
        where it would be the maximum."""
        if self._has_numbers and self._first_word is not None:
            raise self._unreadable(*self._first_word)
        return self.sort_key()

    def _unreadable(self, position: int, v: Value) -> SomaError:
        return not_a_number(location(self._name, position, self._field), v)


def extreme_cell(
    name: str, cells: list[tuple[int, Value]], field: str, choose: Callable[..., Any]
) -> tuple[int, Value] | None:
    """Return the first of the cells that `min` or `max` chooses; None if there are none."""
    order = ColumnOrder(name, field)
    order.see(cells)
    key = order.extreme_key()
    chosen: tuple[int, Value] | None = choose(cells, key=lambda c: key(c[1]), default=None)
    return chosen


def _number_key(v: Value) -> tuple[bool, float]:
    x = number_or_none(v) or 0  # a blank sorts between negative and positive numbers
    return x != x, x  # NaN last


def _string_key(v: Value) -> tuple[int, float, str]:
    if type(v) is str:
        return 2, 0, v
    x = number_or_none(v)
    if x is None:
        return 0, 0, ""
    return (1, x, "") if x == x else (1, float("inf"), "")


def sort_rows(rows: list[Value], field: str, descending: bool = False) -> list[Value]:
    """Return the rows in the order of a field. The sort is stable."""
    order = ColumnOrder("sort_by", field)
    order.see(filled_cells("sort_by", enumerate(rows, 1), field))
    return _first(list(rows), field, order.sort_key(), descending, len(rows))


def top_rows(rows: Iterable[Value], field: str, descending: bool, most: int) -> list[Value]:
    """Return the first `most` of `sort_rows` for rows that do not fit in memory. Both orders are
    kept, because the last row may decide between them."""
    order = ColumnOrder("sort_by", field)
    rest = enumerate(rows, 1)
    as_numbers: list[Value] = []
    as_strings: list[Value] = []
    while numbered := list(islice(rest, _PAGE_ROWS)):
        order.see(filled_cells("sort_by", numbered, field))
        page = [row for _, row in numbered]
        as_numbers = _first(as_numbers + page, field, _number_key, descending, most)
        as_strings = _first(as_strings + page, field, _string_key, descending, most)
    return as_strings if order.sort_key() is _string_key else as_numbers


def _first(rows: list[Value], field: str, key: Key, descending: bool, most: int) -> list[Value]:
    rows.sort(key=lambda row: key(cell(row, field)), reverse=descending)
    return rows[:most]
