"""Decodes the queries of packages that Soma 0.3 to 0.6 built with `--runtime shared`.

    ("&&", (".org:Int", "==", org), None)   →   Junction("&&", (Comparison(".org:Int", …), None))

Their code passes conditions, policies, joins and sort keys as plain tuples.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from types import FunctionType
from typing import Any, NamedTuple, NoReturn

from ..model.query import Comparison, Condition, Junction, Split
from ..model.released_plans import released_shape
from ..queries.joins import Join
from ..queries.planned_reads import DirectQuery
from ..queries.policies import Exact, PolicyCondition, PolicyFilter, Reading
from ..queries.sorting import Order
from ..queries.stored_folds import StoredFold
from ..txn.slots.slot import Slot
from ..values.value_types import Value
from .queries import LazyQuery, SortBy, as_query, slot_query


class _Joined(NamedTuple):
    condition: Any
    joins: list[Join]


class _NeedsLambdas(Exception):
    """The index alone cannot give the result, so the package runs the whole query."""


def query(source: Value, part: str = "", *policies: tuple[Any, ...]) -> Value:
    """Return the query of a part of a slot, or continue a query or a List."""
    if part:
        return _ReleasedQuery(slot_query(source, part, [_policy(*fields) for fields in policies]))
    return source if type(source) is _ReleasedQuery else _ReleasedQuery(as_query(source))


def joined(condition: Any, *joins: tuple[Any, ...]) -> Value:
    """Return the condition of a filter with the fields of its joins."""
    encoded = (Join(*fields) for fields in joins)
    return _Joined(condition, [x._replace(condition=_condition(x.condition)) for x in encoded])


def planned(*args: Value) -> Value:
    """Return the result of a direct query in a List, or an empty List if it needs its lambdas."""
    try:
        return [_direct(*args).run()]
    except _NeedsLambdas:
        return []


async def planned_async(*args: Value) -> Value:
    """Evaluate `planned` where reads may wait."""
    try:
        return [await _direct(*args).run_async()]
    except _NeedsLambdas:
        return []


def _direct(source: Value, part: str, shape: str, operands: Value, *limit: Value) -> DirectQuery:
    def values() -> list[Value]:
        return [operand() if type(operand) is FunctionType else operand for operand in operands]

    slot = source if isinstance(source, Slot) else source.local
    return DirectQuery(slot, part, released_shape(shape), values, _leave_to_package, *limit)


def _leave_to_package() -> NoReturn:
    raise _NeedsLambdas


class _ReleasedQuery:
    """Has the methods of a `LazyQuery`, and decodes their arguments."""

    def __init__(self, typed: LazyQuery) -> None:
        self._typed = typed

    def __getattr__(self, method: str) -> Callable[..., Value]:
        return partial(self._call, method)

    def _call(self, method: str, /, *args: Value, **options: Value) -> Value:
        joins: list[Join] = []
        if type(options.get("condition")) is _Joined:
            options["condition"], joins = options["condition"]
        if "condition" in options:
            options["condition"] = _condition(options["condition"])
        if "order" in options:
            direction, *columns = options["order"]
            options.update(direction=direction, order=tuple(columns))
        result = getattr(self._typed, method)(*args, **options)
        if type(result) is not LazyQuery:
            return result
        return _ReleasedQuery(result.joining(*joins) if joins else result)

    def requiring(self, substrings: Any) -> Value:
        return self._call("requiring", _condition(substrings))

    def sort_by(self, order: Order, *keys: tuple[Any, ...]) -> Value:
        return self._call("sort_by", order, *(_sort_key(*key) for key in keys))

    def extreme_by(self, order: Order, key: tuple[Any, ...], optional: bool = False) -> Value:
        return self._call("extreme_by", order, _sort_key(*key), optional)

    def in_store(self, *fields: Any) -> Value:
        return self._call("in_store", StoredFold(*fields))


def _sort_key(by: Value, direction: Value, *columns: Any) -> SortBy:
    if columns and type(columns[0]) is dict:
        return SortBy(by, direction, choices=columns[0])
    return SortBy(by, direction, columns)


def _policy(is_public: bool, general: Callable[..., Any], *readings: Any) -> PolicyFilter:
    decoded = [Reading(columns, partial(_policy_condition, make)) for columns, make in readings]
    return PolicyFilter(partial(_policy_condition, general), decoded, is_public)


def _policy_condition(make: Callable[..., Any], *args: Value) -> PolicyCondition:
    match make(*args):
        case ("exact", encoded):
            return Exact(_condition(encoded))
        case encoded:
            return _condition(encoded)


def _condition(encoded: Any) -> Condition[Value]:
    match encoded:
        case ("&&" | "||" as op, *parts):
            return Junction(op, tuple(map(_condition, parts)))
        case ("if", test, then, otherwise):
            return Split(test, _condition(then), _condition(otherwise))
        case (column, op, operand):
            return Comparison(column, op, operand)
    return None if encoded is None else bool(encoded)
