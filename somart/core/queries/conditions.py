"""Evaluates the operands and tests in the condition of a filter, as the compiler describes it.

The nodes are those of `model/query.py`. An operand that may fail or wait is a function.
"""

from collections.abc import Callable
from functools import lru_cache
from types import CoroutineType, FunctionType

from ..base import limits
from ..errors import FAILURES
from ..model.query import (
    ALWAYS,
    IN,
    NEVER,
    UNKNOWN,
    Clauses,
    Comparison,
    Condition,
    Junction,
    Operator,
    Split,
    Template,
    combined,
    placed,
)
from ..ops import truthy
from ..txn.value_sources import has_sequential_source
from ..values.markup import plain
from ..values.value_types import Value, Variant

UNUSABLE: Value = {}
"""An operand that selects no range, so that the lambda sees each row and raises any error."""


def unrecorded(operand: Callable[[], Value]) -> Value:
    """Return an operand that reads the clock. A recording has one reading per row instead."""
    return UNUSABLE if has_sequential_source() else operand


async def resolved(condition: Condition[Value], operands: list[Value]) -> Condition[int]:
    """Return the branches that a condition takes. Its operands become positions in `operands`."""
    if isinstance(condition, Comparison):
        value = condition.operand
        if type(value) is FunctionType:
            value = await _result_of(value)
        if not can_compare(condition.op, value):
            return None
        return Comparison(condition.column, condition.op, placed(usable(value), operands))
    if isinstance(condition, Junction):
        parts = [await resolved(part, operands) for part in condition.parts]
        return Junction(condition.op, tuple(parts))
    if isinstance(condition, Split):
        test = condition.test
        outcome = await _result_of(test) if type(test) is FunctionType else test
        if outcome is UNUSABLE:
            return None
        return await resolved(condition.then if truthy(outcome) else condition.otherwise, operands)
    return condition


async def _result_of(operand: Callable[[], Value]) -> Value:
    try:
        value = operand()
        return await value if type(value) is CoroutineType else value
    except FAILURES:
        return UNUSABLE


@lru_cache(limits.QUERY_PLANS)
def normal_form(*conditions: Condition[int]) -> Template:
    """Return the clauses for which all of some `resolved` conditions hold."""
    return tuple(_clauses(Junction("&&", conditions)))


def _clauses(condition: Condition[int]) -> Clauses:
    match condition:
        case Comparison():
            return [(condition,)]
        case Junction(op, parts):
            return combined(op, map(_clauses, parts))
        case bool():
            return ALWAYS if condition else NEVER
    return UNKNOWN


def can_compare(op: Operator, value: Value) -> bool:
    """Return whether an operator takes an operand. `contains` in a String is no IN."""
    return op != IN or type(value) is list


def usable(value: Value) -> Value:
    """Return an operand, or `UNUSABLE` for markup, which equals its String."""
    return UNUSABLE if type(value) is Variant and plain(value) is not value else value
