"""Query builtins over Lists of Maps. Apart from sorting, they preserve the order of rows."""

from ...errors import type_error
from ...model.row_fields import FieldSort, fields_of
from ...ops import text
from ...queries.aggregates import UNTYPED, Aggregate, aggregated
from ...queries.sorting import Order
from ...txn.preempt import paced, paced_sorted, pages
from ...values.argument_checks import field_argument, is_descending, list_argument, require_args
from ...values.markup import escaped, is_markup, markup_of
from ...values.value_types import Value, Variant
from ..texts.markup import in_text

Row = Value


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
