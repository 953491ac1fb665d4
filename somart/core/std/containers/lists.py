"""List builtins. None of them modifies its arguments."""

from collections.abc import Callable
from decimal import Decimal
from typing import Any

from ...base.pacing import walked
from ...errors import type_error, undefined_function
from ...model.row_fields import fields_of
from ...ops import text
from ...txn.preempt import paced, paced_sorted
from ...values.argument_checks import is_descending, list_argument, require_args
from ...values.number_coercion import as_int
from ...values.string_order import PRECISE_LENGTH, sortable
from ...values.value_types import Value, Variant, operand_type_name

_SORTABLE = (int, float, Decimal, str, bool, bytes)


def push(*args: Value) -> list[Value]:
    """Return the List with the other arguments appended, or else a List of all arguments."""
    if len(args) >= 2 and type(args[0]) is list:
        return [*args[0], *args[1:]]
    return list(args)


def append(xs: Value, *items: Value) -> list[Value]:
    """Evaluate `x = append(x, a)`, the only form in which `append` is a function. Lists only."""
    if type(xs) is not list:
        raise undefined_function("append")
    return [*xs, *items]


def range_(*args: Value) -> list[Value]:
    """Return the Ints from `start` up to but excluding `end`."""
    require_args(args, 2, "range expects (start, end)")
    try:
        return list(range(as_int(args[0], "range"), as_int(args[1], "range")))
    except OverflowError:
        raise type_error("range: more items than a List can hold") from None


def reverse(xs: Value, *_: Value) -> list[Value]:
    if type(xs) is not list:
        raise type_error("reverse expects a list")
    return xs[::-1]


def sort(*args: Value) -> list[Value]:
    """Return the List in stable ascending order, or descending for `"desc"`.

    Raises SomaError for mixed types and for types that have no order.
    """
    xs = args[0]
    if type(xs) is not list:
        raise type_error('sort(list) or sort(list, "desc")')
    descending = is_descending("sort", args[1:])
    kinds = set(map(type, xs))
    if len(kinds) > 1 and kinds not in ({int, float}, {int, Decimal}):
        raise _mixed_types_error(xs)
    if not kinds <= set(_SORTABLE):
        if len(xs) > 1 and xs[0] is not None:
            raise type_error(f"sort: a {operand_type_name(xs[0])} has no order; use sort_by")
        return list(xs)
    key: Callable[[Any], Any] | None = _nan_last if float in kinds else None
    if str in kinds and PRECISE_LENGTH in map(len, xs):
        key = sortable
    return paced_sorted(xs, key, descending)


def _nan_last(x: float) -> tuple[bool, float]:
    return x != x, x


def _mixed_types_error(xs: list[Value]) -> Exception:
    first = xs[0]
    numbers = (int, Decimal if Decimal in map(type, xs) else float)
    other = next(
        x
        for x in walked(xs)
        if type(x) is not type(first) and not (type(x) in numbers and type(first) in numbers)
    )
    return type_error(
        f"sort: cannot order {operand_type_name(first)} and {operand_type_name(other)}"
    )


def flatten(xs: Value, *_: Value) -> list[Value]:
    """Remove one level of nesting."""
    flat: list[Value] = []
    for x in walked(list_argument("flatten", xs)):
        if type(x) is list:
            flat.extend(x)
        else:
            flat.append(x)
    return flat


def zip_(*args: Value) -> list[Value]:
    """Pair the items of two Lists by position, as Maps of `left` and `right`."""
    require_args(args, 2, "zip expects (list, list)")
    xs, ys = list_argument("zip", args[0]), list_argument("zip", args[1])
    return [{"left": x, "right": y} for x, y in zip(paced(xs), ys, strict=False)]


def enumerate_(xs: Value, *_: Value) -> list[Value]:
    """Return a Map of `index` and `value` for each item."""
    return [{"index": i, "value": x} for i, x in enumerate(paced(list_argument("enumerate", xs)))]


def distinct(*args: Value) -> list[Value]:
    """Return the first occurrence of each item or of each field value, compared as strings."""
    xs = list_argument("distinct", args[0])
    if len(args) > 1:
        name = text(args[1])
        xs = [fields_of(x).get(name, None if type(x) is dict else x) for x in paced(xs)]
    return _first_of(xs)


def _first_of(xs: list[Value]) -> list[Value]:
    found: dict[str, Value] = {}
    for x in paced(xs):
        found.setdefault(distinct_key(x), x)
    return list(found.values())


def distinct_key(item: Value) -> str:
    """Return the text by which `distinct` compares. It ignores the order of fields."""
    is_nested = type(item) in (dict, list, Variant)
    return text(_in_order(item) if is_nested else item)


def _in_order(value: Value) -> Value:
    if type(value) is dict:
        return {key: _in_order(value[key]) for key in walked(sorted(value))}
    if type(value) is Variant:
        return value.with_payload(_in_order(value.payload))
    return list(map(_in_order, walked(value))) if type(value) is list else value


def take(*args: Value) -> Value:
    """Return the first n items, or all if n is negative."""
    require_args(args, 2, "take expects (list, n)")
    xs, n = list_argument("take", args[0]), as_int(args[1], "take")
    return None if args[0] is None else xs[: n if n >= 0 else None]


def drop(*args: Value) -> list[Value]:
    """Return the items after the first n."""
    require_args(args, 2, "drop expects (list, n)")
    xs, n = args[:2]
    if type(xs) is not list or type(n) is not int:
        raise type_error("drop expects (list, n)")
    return xs[max(n, 0) :]


def slice_(*args: Value) -> Value:
    """Slice a List, String or Bytes. Indexes count from 0, or from the end if negative."""
    require_args(args, 2, "slice expects (list, start)")
    xs, start = args[:2]
    end = args[2] if len(args) > 2 else None
    locations = type(start) is int and (end is None or type(end) is int)
    if not locations or not isinstance(xs, list | str | bytes):
        raise type_error("slice expects (list, start) or (list, start, end)")
    return xs[start:end]


def first(xs: Value, *_: Value) -> Value:
    """Return the first item, or `()` for an empty List."""
    return next(iter(_list(xs, "first")), None)


def last(xs: Value, *_: Value) -> Value:
    """Return the last item, or `()` for an empty List."""
    return next(reversed(_list(xs, "last")), None)


def _list(xs: Value, name: str) -> list[Value]:
    if type(xs) is not list:
        raise type_error(f"{name} expects a list")
    return xs
