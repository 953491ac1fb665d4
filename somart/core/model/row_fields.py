"""Reading, ordering and summing of untyped field values for the query functions.

Numbers and numeric Strings compare as numbers; other Strings compare as text. A missing field, `()`
and `""` are blank: aggregates skip them, as SQL skips NULL. A non-numeric value where a number is
required is an error that names its row, counted from 1.
"""

from collections.abc import Callable, Iterable, Mapping
from operator import itemgetter
from typing import Any

from ..errors import SomaError, invalid_value
from ..ops import add
from ..values.json_codec import looks_like_json
from ..values.number_coercion import is_formatted_number, not_a_number, number_or_none
from ..values.string_format import excerpt
from ..values.string_order import sortable
from ..values.value_types import Value

Key = Callable[[Value], Any]
Sort = Callable[..., list[Value]]
Numbered = Iterable[tuple[int, Value]]
"""Rows, or the values of a field, with their row numbers."""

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


def total(name: str, cells: Numbered, field: str, start: int | float = 0) -> int | float:
    """Return the sum in order, an Int if all numbers are. Raises SomaError for a non-number."""
    result = start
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


class Extreme:
    """Finds the first of the cells that `min` or `max` chooses.

    There is a candidate for each order, because the last cell may decide between them.
    """

    def __init__(self, name: str, field: str, choose: Callable[..., Any]) -> None:
        self._order, self._choose = ColumnOrder(name, field), choose
        self._best: dict[Key, list[tuple[Any, Value, Value]]] = {_number_key: [], _string_key: []}

    def add(self, cells: list[tuple[int, Value]], rows: Mapping[int, Value]) -> None:
        self._order.see(cells)
        if cells:
            for key, best in self._best.items():
                best += [(key(value), value, rows[position]) for position, value in cells]
                best[:] = [self._choose(best, key=itemgetter(0))]

    def result(self) -> tuple[Value, Value]:
        """Return the value and its row, or `()` twice if there are no cells."""
        best = self._best[self._order.extreme_key()]
        return best[0][1:] if best else (None, None)


def _number_key(v: Value) -> tuple[bool, float]:
    x = number_or_none(v) or 0  # a blank sorts between negative and positive numbers
    return x != x, x  # NaN last


def _string_key(v: Value) -> tuple[int, float, str]:
    if type(v) is str:
        return 2, 0, sortable(v)
    x = number_or_none(v)
    if x is None:
        return 0, 0, ""
    return (1, x, "") if x == x else (1, float("inf"), "")


class FieldSort:
    """A stable sort by a field, of rows that arrive in pages.

    With `most`, it retains the first rows of both orders, as the last row may decide between them.
    """

    def __init__(self, field: str, descending: bool, most: int | None = None) -> None:
        self._field, self._descending, self._most = field, descending, most
        self._order = ColumnOrder("sort_by", field)
        self._rows: dict[Key, list[Value]] = {_number_key: [], _string_key: []}
        self._seen = 0

    def add(self, page: list[Value]) -> None:
        self._order.see(filled_cells("sort_by", enumerate(page, self._seen + 1), self._field))
        self._seen += len(page)
        for key, rows in self._rows.items():
            if self._most is not None and len(rows) > 2 * self._most:
                rows[:] = self._first(key)
            rows += page

    def rows(self, sort: Sort = sorted) -> list[Value]:
        """Return the sorted rows."""
        return self._first(self._order.sort_key(), sort)

    def _first(self, key: Key, sort: Sort = sorted) -> list[Value]:
        rows, field = self._rows[key], self._field
        rows = sort(rows, key=lambda row: key(cell(row, field)), reverse=self._descending)
        return rows[: self._most]
