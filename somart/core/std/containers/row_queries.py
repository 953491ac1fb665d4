"""Query builtins over Lists of Maps. Apart from sorting, they preserve the order of rows."""

import operator
from collections.abc import Callable
from decimal import Decimal
from typing import Any

from ...base.log_escaping import printable
from ...errors import type_error
from ...model.row_fields import FieldSort, cell, fields_of, location
from ...ops import eq, text
from ...queries.aggregates import UNTYPED, Aggregate, aggregated
from ...queries.sorting import Order
from ...txn.preempt import paced, paced_sorted, pages
from ...values.argument_checks import field_argument, is_descending, list_argument, require_args
from ...values.decimals import mixed_with_float
from ...values.markup import escaped, is_markup, markup_of
from ...values.number_coercion import as_float, is_formatted_number, not_a_number, number_or_none
from ...values.string_order import sortable
from ...values.value_types import Value, Variant
from ..texts.markup import in_text

Row = Value

_EPSILON = 2.2e-16

_ORDERS: dict[str, Callable[[Any, Any], bool]] = {
    ">": operator.gt,
    ">=": operator.ge,
    "<": operator.lt,
    "<=": operator.le,
}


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
    for position, row in enumerate(paced(args[0]), 1):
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
    raise type_error(f"filter_by: unknown operator '{printable(op)}' ({known})")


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
        return compare(sortable(v), sortable(wanted))
    raise _NotANumber(v if x is None else wanted)


def sort_by(*args: Value) -> Value:
    """Return the rows in the order of a field, reversed for `"desc"`. The sort is stable."""
    if len(args) < 2 or type(args[0]) is not list:
        raise type_error("sort_by expects (list, field)")
    sort = FieldSort(field_argument("sort_by", args[1]), is_descending("sort_by", args[2:]))
    for _, page in pages(args[0]):
        sort.add(page)
    return sort.rows(paced_sorted)


def group_by(*args: Value) -> Value:
    """Return a Map from the text of a field to its rows, in order of first appearance."""
    require_args(args, 2, "group_by expects (list, field)")
    rows, field = list_argument("group_by", args[0]), field_argument("group_by", args[1])
    groups: dict[str, list[Row]] = {}
    for row in paced(rows):
        groups.setdefault(text(fields_of(row).get(field, "unknown")), []).append(row)
    return groups


def agg(*args: Value, order: Order = UNTYPED) -> list[Value]:
    """Return one row per group, with its count and the aggregates named `"column:function"`."""
    require_args(args, 3, 'agg expects (list, group_field, "col:func", ...)')
    return list(aggregated("agg", *args, order=order))


def _aggregate(name: str, args: tuple[Value, ...], title: str = "") -> Value:
    require_args(args, 2, f"{title or name} expects (list, field)")
    rows, aggregate = list_argument(name, args[0]), Aggregate(name, name[:3], args[1])
    for start, page in pages(rows):
        aggregate.add(list(enumerate(page, start + 1)))
    return aggregate.result()


def sum_by(*args: Value) -> Value:
    return _aggregate("sum_by", args)


def avg_by(*args: Value) -> Value:
    """Return the mean of the values that are not blank, as an Int if it is whole."""
    return _aggregate("avg_by", args)


def min_by(*args: Value) -> Value:
    """Return the first row with the smallest value."""
    return _aggregate("min_by", args, "min_by/max_by")


def max_by(*args: Value) -> Value:
    """Return the first row with the largest value."""
    return _aggregate("max_by", args, "min_by/max_by")


def count_by(*args: Value) -> int:
    """Count the rows that have this text in a field."""
    require_args(args, 3, "count_by expects (list, field, value)")
    field, wanted = field_argument("count_by", args[1]), text(args[2])
    rows = map(fields_of, paced(list_argument("count_by", args[0])))
    return sum(1 for row in rows if field in row and text(row[field]) == wanted)


def pluck(*args: Value) -> list[Value]:
    """Return the values of one field, with `()` where it is missing."""
    require_args(args, 2, "map_by expects (list, field)")  # released error text, despite the name
    field = field_argument("pluck", args[1])
    return [cell(row, field) for row in paced(list_argument("pluck", args[0]))]


def select(*args: Value) -> list[Value]:
    """Return the rows with only these fields, in this order."""
    require_args(args, 2, "select expects (list, field1, field2, ...)")
    names = [field_argument("select", name) for name in args[1:]]
    return [_only(row, names) for row in paced(list_argument("select", args[0]))]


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
    key = field_argument(name, args[2])
    partners: dict[str, list[dict[str, Value]]] = {}
    for right in map(fields_of, paced(args[1])):
        if right.get(key) is not None:  # as in SQL, a missing key matches nothing
            partners.setdefault(text(right[key]), []).append(right)
    joined: list[Value] = []
    for left in map(fields_of, paced(args[0])):
        found = [] if left.get(key) is None else partners.get(text(left[key]), [])
        joined += [
            left | {k: v for k, v in right.items() if k not in left} for right in paced(found)
        ]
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
        if Variant in map(type, xs) and any(map(is_markup, paced(xs))):
            return markup_of(escaped(between).join([in_text(x) for x in paced(xs)]))
        return between.join([text(x) for x in paced(xs)])
    require_args(args, 2, "join expects a list")
    return text(xs)
