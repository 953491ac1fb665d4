"""Aggregates of rows that arrive in pages, so that a scan does not keep the rows."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Sequence
from decimal import Decimal
from typing import Any

from ..errors import invalid_value, type_error
from ..model.row_fields import Extreme, fields_of, filled_cells, total
from ..ops import div
from ..values.number_coercion import number_or_none
from ..values.string_format import excerpt, text
from ..values.value_types import Value
from .argument_checks import field_argument
from .sorting import Order

Numbered = list[tuple[int, Value]]
"""Rows with their numbers, which error messages cite."""

_FUNCTIONS = ("sum", "avg", "min", "max", "count")
UNTYPED = Order()


class Aggregate:
    """One of `_FUNCTIONS` over a field, for the builtin `name`."""

    def __init__(self, name: str, function: str, field: Value, order: Order = UNTYPED) -> None:
        self._name, self._function, self._order = name, function, order
        self._field = field_argument(name, field)
        self._choose: Callable[..., Any] = min if function == "min" else max
        self._extreme = Extreme(name, self._field, self._choose)
        self._typed_extreme: Value = None
        self._first: Numbered = []
        self._count = 0
        self._total: int | float = 0

    def add(self, rows: Numbered) -> None:
        field, order = self._field, self._order
        self._first = self._first or rows[:1]
        if self._function == "count":
            self._count += sum(field in fields_of(row) for _, row in rows)
            return
        cells = filled_cells(self._name, rows, field)
        self._count += len(cells)
        if self._function in ("sum", "avg"):
            self._total = total(self._name, cells, field, self._total)
        elif field in order.fields:
            values = (self._typed_extreme, *(order.cell(row, field) for _, row in rows))
            present = (value for value in values if value is not None)
            self._typed_extreme = self._choose(present, key=order.rank, default=None)
        else:
            self._extreme.add(cells, dict(rows))

    def result(self) -> Value:
        if self._function == "count":
            return self._count
        if self._first and not self._count:
            self._check_spelling(fields_of(self._first[0][1]))
        if self._function == "sum":
            return self._total
        if self._function == "avg":
            mean = div(self._total, self._count) if self._count else None
            is_whole = self._name == "avg_by" and type(mean) is float and mean.is_integer()
            return int(mean or 0) if is_whole else mean
        if self._field in self._order.fields:
            return self._typed_extreme
        value, row = self._extreme.result()
        if self._name != "agg":
            return row
        number = number_or_none(value)
        return value if number is None else number

    def _check_spelling(self, fields: dict[str, Value]) -> None:
        """Fail if a field without values exists in another case, as under other CSV headings."""
        similar = [key for key in fields if key.strip().casefold() == self._field.casefold()]
        if similar and self._field not in fields:
            raise invalid_value(
                f"{self._name}: no field {excerpt(self._field)};"
                f" the rows have {excerpt(similar[0])}"
            )


class Grouping:
    """The result of `agg`. A key keeps its declared type, and any other key becomes a String."""

    def __init__(self, order: Order, field: Value, measures: Sequence[Value]) -> None:
        self._order = order
        self.field = field_argument("agg", field)
        self._measures = [_measure(one) for one in map(text, measures) if one != "count"]
        self._groups: dict[Hashable, tuple[dict[str, Value], list[Aggregate]]] = {}
        self._sizes: dict[Hashable, int] = {}

    def add(self, rows: Numbered) -> None:
        is_typed, pages = self.field in self._order.fields, dict[Hashable, Numbered]()
        for row in rows:
            fields = fields_of(row[1])
            key = fields.get(self.field) if is_typed else text(fields.get(self.field, "unknown"))
            identity = key if key is None or type(key) in (str, int, Decimal) else text(key)
            if identity not in self._groups:
                made = [Aggregate("agg", f, column, self._order) for column, f in self._measures]
                self._groups[identity] = {self.field: key}, made
            pages.setdefault(identity, []).append(row)
        for identity, page in pages.items():
            self._sizes[identity] = self._sizes.get(identity, 0) + len(page)
            for aggregate in self._groups[identity][1]:
                aggregate.add(page)

    def result(self) -> list[Value]:
        return [
            self._row(key, self._sizes[identity], [one.result() for one in aggregates])
            for identity, (key, aggregates) in self._groups.items()
        ]

    def counted(self, key: Value, size: int) -> Value:
        """Return the row of a group whose measures all count its rows."""
        return self._row({self.field: key}, size, [size] * len(self._measures))

    def _row(self, key: dict[str, Value], size: int, values: list[Value]) -> Value:
        names = map("_".join, self._measures)
        return {**key, "count": size, **dict(zip(names, values, strict=True))}


def _measure(spec: str) -> tuple[str, str]:
    column, colon, function = spec.rpartition(":")
    if not colon or function not in _FUNCTIONS:
        known = ", ".join(_FUNCTIONS)
        raise type_error(f'agg: {excerpt(spec)} is not "column:function" with one of {known}')
    return column, function
