"""Aggregates of rows that arrive in pages, so that a scan does not keep the rows."""

import math
from collections.abc import Callable, Hashable, Sequence
from decimal import Decimal
from functools import reduce
from typing import Any

from ..errors import invalid_value, type_error
from ..model.row_fields import Extreme, fields_of, filled_cells, total
from ..ops import add, div, mul, text
from ..txn.preempt import paced, paced_sorted, pages
from ..txn.transaction import drive
from ..values.argument_checks import field_argument, is_function, list_argument
from ..values.number_coercion import number_or_none
from ..values.string_format import excerpt
from ..values.value_types import Value
from .sorting import Order, applied

Numbered = list[tuple[int, Value]]
"""Rows with their numbers, which error messages cite."""

_FUNCTIONS = ("sum", "avg", "min", "max", "count", "distinct", "median")
UNTYPED = Order()
_SCALE = 2.0**-64
"""A factor that keeps a sum of Floats finite. As a power of two, it changes no rounding."""


class Aggregate:
    """One of `_FUNCTIONS` over a field or a lambda, for the builtin `name`."""

    def __init__(self, name: str, function: str, field: Value, order: Order = UNTYPED) -> None:
        self._name, self._function, self._order = name, function, order
        self._compute = field if is_function(field) else None
        self._field = "value" if self._compute else field_argument(name, field)
        self._choose: Callable[..., Any] = min if function == "min" else max
        self._extreme = Extreme(name, self._field, self._choose)
        self._typed_extreme: Value = None
        self._first: Numbered = []
        self._count = 0
        self._total: int | float = 0
        self._scaled_total: float | None = None
        self._distinct: set[Hashable] = set()
        self._numbers: list[Any] = []
        """All values, for their median."""

    async def feed(self, page: list[Value], seen: int) -> None:
        """Add the rows that follow the first `seen` ones."""
        if self._compute:
            page = [{self._field: value} for value in await applied(self._compute, page)]
        self.add(list(enumerate(page, seen + 1)))

    def add(self, rows: Numbered) -> None:
        field, order = self._field, self._order
        self._first = self._first or rows[:1]
        if self._function == "count":
            self._count += sum(field in fields_of(row) for _, row in rows)
            return
        cells = filled_cells(self._name, rows, field)
        self._count += len(cells)
        if self._function in ("sum", "avg"):
            self._add_to_total(cells)
        elif self._function == "distinct":  # Unlike `()`, an empty String is a value.
            present = (fields_of(row).get(field) for _, row in rows)
            self._distinct.update(_identity(value) for value in present if value is not None)
        elif self._function == "median":
            self._numbers += (total(self._name, [cell], field) for cell in cells)
        elif field in order.fields:
            values = (self._typed_extreme, *(order.cell(row, field) for _, row in rows))
            present = (value for value in values if value is not None)
            self._typed_extreme = self._choose(present, key=order.rank, default=None)
        else:
            self._extreme.add(cells, dict(rows))

    def _add_to_total(self, cells: Numbered) -> None:
        before, self._total = self._total, total(self._name, cells, self._field, self._total)
        if (
            self._function == "avg"
            and type(self._total) is float
            and not math.isfinite(self._total)
        ):
            # The mean of finite Floats is finite even if their sum is not.
            scaled = mul(before, _SCALE) if self._scaled_total is None else self._scaled_total
            for _, value in cells:
                scaled = add(scaled, mul(number_or_none(value), _SCALE))
            self._scaled_total = scaled

    def result(self) -> Value:
        if self._function == "count":
            return self._count
        if self._first and not self._count:
            self._check_spelling(fields_of(self._first[0][1]))
        if self._function == "sum":
            return self._total
        if self._function == "distinct":
            return len(self._distinct)
        if self._function == "median":
            return _median(self._numbers)
        if self._scaled_total is not None:
            return mean(self._name, self._scaled_total, self._count * _SCALE)
        if self._function == "avg":
            return mean(self._name, self._total, self._count)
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


def mean(name: str, total: Value, count: float) -> Value:
    """Return the mean of `count` values as the builtin `name` gives it."""
    quotient = div(total, count) if count else None
    is_whole = name == "avg_by" and type(quotient) is float and quotient.is_integer()
    return int(quotient or 0) if is_whole else quotient


def _median(numbers: list[Any]) -> Value:
    """Return the mean of the middle number or the two middle ones, as `avg` would."""
    middle = paced_sorted(numbers)[(len(numbers) - 1) // 2 : len(numbers) // 2 + 1]
    return mean("agg", reduce(add, middle, 0), len(middle))


def _identity(key: Value) -> Hashable:
    return key if key is None or type(key) in (str, int, Decimal) else text(key)


def group_identity(key: dict[str, Value]) -> Hashable:
    """Return what is equal for the keys of the same group."""
    return frozenset(zip(key, map(_identity, key.values()), strict=True))


class Grouping:
    """The result of `agg`. A key keeps its type, except that an undeclared field becomes a String.

    The first `key_count` of the `args` are fields or lambdas, and the others are measures.
    """

    def __init__(self, order: Order, args: Sequence[Value], key_count: int = 1) -> None:
        self._order = order
        self._keys = [x if is_function(x) else field_argument("agg", x) for x in args[:key_count]]
        self.field: Value = self._keys[0]
        self._measures = [_measure(one) for one in map(text, args[key_count:]) if one != "count"]
        self._groups: dict[Hashable, tuple[dict[str, Value], list[Aggregate]]] = {}
        self._sizes: dict[Hashable, int] = {}

    async def _key_fields(self, key: Value, rows: list[Value]) -> list[dict[str, Value]]:
        """Return the fields that one key gives to the group of each row."""
        if is_function(key):
            return [dict(x) if type(x) is dict else {"key": x} for x in await applied(key, rows)]
        if key in self._order.fields:
            return [{key: fields_of(row).get(key)} for row in rows]
        return [{key: text(fields_of(row).get(key, "unknown"))} for row in rows]

    async def keys_of(self, rows: list[Value]) -> list[dict[str, Value]]:
        """Return the fields that identify the group of each row."""
        keys = await self._key_fields(self._keys[0], rows)
        for further in self._keys[1:]:
            keys = [a | b for a, b in zip(keys, await self._key_fields(further, rows), strict=True)]
        return keys

    async def feed(self, rows: list[Value], seen: int) -> None:
        """Add the rows that follow the first `seen` ones."""
        by_group: dict[Hashable, Numbered] = {}
        numbered = enumerate(paced(rows), seen + 1)
        for key, row in zip(await self.keys_of(rows), numbered, strict=True):
            identity = group_identity(key)
            if identity not in self._groups:
                made = [Aggregate("agg", f, column, self._order) for column, f in self._measures]
                self._groups[identity] = key, made
            by_group.setdefault(identity, []).append(row)
        for identity, page in paced(by_group.items()):
            self._sizes[identity] = self._sizes.get(identity, 0) + len(page)
            for aggregate in self._groups[identity][1]:
                aggregate.add(page)

    def result(self) -> list[Value]:
        return [
            self._row(key, self._sizes[identity], [one.result() for one in aggregates])
            for identity, (key, aggregates) in paced(self._groups.items())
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


async def aggregated_async(
    name: str, rows: Value, *args: Value, order: Order = UNTYPED, key_count: int = 1
) -> Value:
    """Evaluate `agg`, or `sum_by`, `avg_by` or `group_by` with a lambda."""
    if name == "group_by":
        groups: dict[str, list[Value]] = {}
        keys = await applied(args[0], list_argument(name, rows))
        for key, row in zip(keys, paced(rows), strict=True):
            groups.setdefault(text(key), []).append(row)
        return groups
    fold = Grouping(order, args, key_count) if name == "agg" else Aggregate(name, name[:3], args[0])
    for start, page in pages(list_argument(name, rows)):
        await fold.feed(page, start)
    return fold.result()


def aggregated(
    name: str, rows: Value, *args: Value, order: Order = UNTYPED, key_count: int = 1
) -> Value:
    """Evaluate `aggregated_async` with lambdas that do not wait."""
    return drive(aggregated_async(name, rows, *args, order=order, key_count=key_count), name)
