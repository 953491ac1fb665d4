"""Query builtins over Lists of Maps. Apart from sorting, they preserve the order of rows."""

from __future__ import annotations

import operator
from collections.abc import Callable
from decimal import Decimal
from typing import Any

from ..errors import invalid_value, type_error
from ..model.row_fields import (
    cell,
    extreme_cell,
    fields_of,
    filled_cells,
    location,
    sort_rows,
    total,
)
from ..ops import div, eq
from ..values.decimals import mixed_with_float
from ..values.markup import escaped, is_markup, markup_of
from ..values.number_coercion import as_float, is_formatted_number, not_a_number, number_or_none
from ..values.string_format import excerpt, text
from ..values.value_types import Value, Variant
from .argument_checks import is_descending, is_function, list_argument, require_args
from .markup import in_text

Row = Value

_EPSILON = 2.2e-16

_ORDERS: dict[str, Callable[[Any, Any], bool]] = {
    ">": operator.gt,
    ">=": operator.ge,
    "<": operator.lt,
    "<=": operator.le,
}
_AGGREGATES = ("sum", "avg", "min", "max", "count")


class _NotANumber(Exception):
    """A comparison needed a number, and the exception's argument is not one."""


def filter_by(*args: Value) -> Value:
    """Evaluate `filter_by(rows, field, op, value)`. Without `op`, the comparison is `==`."""
    if len(args) < 3 or type(args[0]) is not list:
        raise type_error("filter_by expects (list, field, op, value)")
    field = text(args[1])
    op, wanted = (text(args[2]), args[3]) if len(args) > 3 else ("==", args[2])
    holds = _comparison(op, wanted)
    found = []
    for position, row in enumerate(args[0], 1):
        fields = fields_of(row)
        try:
            if field in fields and holds(fields[field]):
                found.append(row)
        except _NotANumber as error:
            raise not_a_number(location("filter_by", position, field), error.args[0]) from None
    return found


def _comparison(op: str, wanted: Value) -> Callable[[Value], bool]:
    if op in ("==", "="):
        return lambda v: _same(v, wanted)
    if op == "!=":
        return lambda v: not _same(v, wanted)
    if op in _ORDERS:
        compare, bound = _ORDERS[op], number_or_none(wanted)
        return lambda v: _ordered(compare, v, wanted, bound)
    known = "use >, >=, <, <=, ==, !="
    raise type_error(f"filter_by: unknown operator '{op}' ({known})")


def _same(v: Value, wanted: Value) -> bool:
    if Decimal in (type(v), type(wanted)):
        return eq(number_or_none(v), number_or_none(wanted))
    if type(v) is not float and type(wanted) is not float:
        return text(v) == text(wanted)
    for side in (v, wanted):
        if type(side) is str and is_formatted_number(side):
            raise _NotANumber(side)
        if number_or_none(side) is None:
            return False
    x, y = as_float(v, "filter_by"), as_float(wanted, "filter_by")
    return x == y or abs(x - y) < _EPSILON


def _ordered(
    compare: Callable[[Any, Any], bool], v: Value, wanted: Value, bound: float | None
) -> bool:
    x = number_or_none(v)
    if x is not None and bound is not None:
        if {type(x), type(bound)} == {Decimal, float}:
            raise mixed_with_float()
        return compare(x, bound)
    if v is None or wanted is None or (v == "" and bound is not None):
        return False  # consistent with `() < 1`
    if all(type(side) is str and not is_formatted_number(side) for side in (v, wanted)):
        return compare(v, wanted)
    raise _NotANumber(v if x is None else wanted)


def sort_by(*args: Value) -> Value:
    """Return the rows in the order of a field, reversed for `"desc"`. The sort is stable."""
    if len(args) < 2 or type(args[0]) is not list:
        raise type_error("sort_by expects (list, field)")
    return sort_rows(args[0], _field("sort_by", args[1]), is_descending("sort_by", args[2:]))


def _field(name: str, v: Value) -> str:
    """Read the name of a field. The text of a lambda would name a field that no row has."""
    if is_function(v):
        raise type_error(f"{name} takes the name of a field, not a lambda")
    return text(v)


def _groups(rows: list[Row], field: str) -> dict[str, list[tuple[int, Row]]]:
    groups: dict[str, list[tuple[int, Row]]] = {}
    for numbered in enumerate(rows, 1):
        groups.setdefault(text(fields_of(numbered[1]).get(field, "unknown")), []).append(numbered)
    return groups


def group_by(*args: Value) -> Value:
    """Return a Map from the text of a field to its rows, in order of first appearance."""
    require_args(args, 2, "group_by expects (list, field)")
    groups = _groups(list_argument("group_by", args[0]), _field("group_by", args[1]))
    return {name: [row for _, row in rows] for name, rows in groups.items()}


def agg(*args: Value) -> list[Value]:
    """Return one row per group, with its count and the aggregates named `"column:function"`."""
    require_args(args, 3, 'agg expects (list, group_field, "col:func", ...)')
    field = _field("agg", args[1])
    specs = [_aggregate_spec(spec) for spec in map(text, args[2:]) if spec != "count"]
    results: list[Value] = []
    for name, rows in _groups(list_argument("agg", args[0]), field).items():
        result: dict[str, Value] = {field: name, "count": len(rows)}
        for column, function in specs:
            result[f"{column}_{function}"] = _aggregate(function, rows, column)
        results.append(result)
    return results


def _aggregate_spec(spec: str) -> tuple[str, str]:
    column, colon, function = spec.rpartition(":")
    if not colon or function not in _AGGREGATES:
        known = ", ".join(_AGGREGATES)
        raise type_error(f'agg: {excerpt(spec)} is not "column:function" with one of {known}')
    return column, function


def _aggregate(function: str, rows: list[tuple[int, Row]], column: str) -> Value:
    if function == "count":
        return sum(column in fields_of(row) for _, row in rows)
    cells = filled_cells("agg", rows, column)
    if not cells:
        _check_spelling("agg", rows[0][1], column)
    if function == "sum":
        return total("agg", cells, column)
    if function == "avg":
        return div(total("agg", cells, column), len(cells)) if cells else None
    chosen = extreme_cell("agg", cells, column, min if function == "min" else max)
    if chosen is None:
        return None
    number = number_or_none(chosen[1])
    return chosen[1] if number is None else number


def _column(name: str, args: tuple[Value, ...]) -> tuple[list[Row], list[tuple[int, Value]], str]:
    """Return the rows, the cells that are not blank, and the field of `name(rows, field)`."""
    rows, field = list_argument(name, args[0]), _field(name, args[1])
    cells = filled_cells(name, enumerate(rows, 1), field)
    if rows and not cells:
        _check_spelling(name, rows[0], field)
    return rows, cells, field


def _check_spelling(name: str, row: Row, field: str) -> None:
    """Fail if a field without values exists in another case, as in a file with other headings."""
    fields = fields_of(row)
    similar = [key for key in fields if key.strip().casefold() == field.casefold()]
    if similar and field not in fields:
        raise invalid_value(
            f"{name}: no field {excerpt(field)}; the rows have {excerpt(similar[0])}"
        )


def sum_by(*args: Value) -> Value:
    require_args(args, 2, "sum_by expects (list, field)")
    _, cells, field = _column("sum_by", args)
    return total("sum_by", cells, field)


def avg_by(*args: Value) -> Value:
    """Return the mean of the values that are not blank, as an Int if it is whole."""
    require_args(args, 2, "avg_by expects (list, field)")
    _, cells, field = _column("avg_by", args)
    if not cells:
        return None
    mean = div(total("avg_by", cells, field), len(cells))
    return int(mean) if type(mean) is float and mean.is_integer() else mean


def min_by(*args: Value) -> Value:
    """Return the first row with the smallest value."""
    return _extreme_row("min_by", args, min)


def max_by(*args: Value) -> Value:
    """Return the first row with the largest value."""
    return _extreme_row("max_by", args, max)


def _extreme_row(name: str, args: tuple[Value, ...], choose: Callable[..., Any]) -> Row:
    require_args(args, 2, "min_by/max_by expects (list, field)")
    rows, cells, field = _column(name, args)
    chosen = extreme_cell(name, cells, field, choose)
    return None if chosen is None else rows[chosen[0] - 1]


def count_by(*args: Value) -> int:
    """Count the rows that have this text in a field."""
    require_args(args, 3, "count_by expects (list, field, value)")
    field, wanted = _field("count_by", args[1]), text(args[2])
    rows = map(fields_of, list_argument("count_by", args[0]))
    return sum(1 for row in rows if field in row and text(row[field]) == wanted)


def pluck(*args: Value) -> list[Value]:
    """Return the values of one field, with `()` where it is missing."""
    require_args(args, 2, "map_by expects (list, field)")  # released error text, despite the name
    field = _field("pluck", args[1])
    return [cell(row, field) for row in list_argument("pluck", args[0])]


def select(*args: Value) -> list[Value]:
    """Return the rows with only these fields, in this order."""
    require_args(args, 2, "select expects (list, field1, field2, ...)")
    names = [_field("select", name) for name in args[1:]]
    return [_only(row, names) for row in list_argument("select", args[0])]


def _only(row: Row, names: list[str]) -> Row:
    fields = fields_of(row)
    return {name: fields[name] for name in names if name in fields} if fields else row


def inner_join(*args: Value) -> list[Value]:
    """Return one row for each pair of a left and a right row with equal keys."""
    return _join(args, "join", keep_unmatched=False)


def left_join(*args: Value) -> list[Value]:
    """Return the rows of `inner_join`, and the left rows that have no match."""
    return _join(args, "left_join", keep_unmatched=True)


def _join(args: tuple[Value, ...], name: str, keep_unmatched: bool) -> list[Value]:
    if len(args) < 3 or type(args[0]) is not list or type(args[1]) is not list:
        raise type_error(f"{name} expects (list, list, key)")
    key = _field(name, args[2])
    partners: dict[str, list[dict[str, Value]]] = {}
    for right in map(fields_of, args[1]):
        if right.get(key) is not None:  # as in SQL, a missing key matches nothing
            partners.setdefault(text(right[key]), []).append(right)
    joined: list[Value] = []
    for left in map(fields_of, args[0]):
        found = () if left.get(key) is None else partners.get(text(left[key]), ())
        joined += [left | {k: v for k, v in right.items() if k not in left} for right in found]
        if keep_unmatched and not found:
            joined.append(dict(left))
    return joined


def join(*args: Value) -> Value:
    """Join the items of a List with a separator. Given two Lists and a key, do an `inner_join`.

    If any item is markup, the result is markup and the other items are escaped.
    """
    require_args(args, 1, "join expects a list")
    if len(args) >= 3 and type(args[0]) is list and type(args[1]) is list:
        return inner_join(*args)
    xs = args[0]
    if type(xs) is list:
        between = text(args[1]) if len(args) > 1 else ""
        if Variant in map(type, xs) and any(map(is_markup, xs)):
            return markup_of(escaped(between).join([in_text(x) for x in xs]))
        return between.join([text(x) for x in xs])
    require_args(args, 2, "join expects a list")
    return text(xs)
