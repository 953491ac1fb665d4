"""Evaluates the operands and tests in the condition of a filter, as the compiler describes it.

A condition is True, False, None (only the lambda knows), `("&&", a, b, …)`, `("||", a, b, …)`,
`("if", operand, a, b)` or `(column, operator, operand)`. An operand is the same for all rows. One
that may fail or wait is a function.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache, reduce
from types import CoroutineType, FunctionType
from typing import Any

from ..base import limits
from ..errors import FAILURES
from ..model.query import ALWAYS, IN, NEVER, UNKNOWN, Clauses, Template, both, either, placed
from ..ops import truthy
from ..txn.replay_recording import is_recording_active
from ..values.markup import plain
from ..values.value_types import Value, Variant

Condition = Any

UNUSABLE: Value = {}
"""An operand that selects no range, so that the lambda sees each row and raises any error."""


def unrecorded(operand: Callable[[], Value]) -> Value:
    """Return an operand that reads the clock. A recording has one reading per row instead."""
    return UNUSABLE if is_recording_active() else operand


async def resolved(condition: Condition, operands: list[Value]) -> Condition:
    """Return the branches that a condition takes. Its operands become positions in `operands`."""
    if type(condition) is not tuple:
        return condition
    first = condition[0]
    if first in ("&&", "||"):
        return first, *[await resolved(part, operands) for part in condition[1:]]
    value = condition[1 if first == "if" else 2]
    if type(value) is FunctionType:
        try:
            value = value()
            value = await value if type(value) is CoroutineType else value
        except FAILURES:
            value = UNUSABLE
    if first == "if":
        branch = condition[2 if truthy(value) else 3]
        return None if value is UNUSABLE else await resolved(branch, operands)
    if (clauses := comparison_clauses(first, condition[1], value)) is UNKNOWN:
        return None
    return first, condition[1], placed(clauses[0][0][2], operands)


@lru_cache(limits.QUERY_PLANS)
def normal_form(*conditions: Condition) -> Template:
    """Return the clauses for which all of some `resolved` conditions hold."""
    return tuple(_clauses(("&&", *conditions)))


def _clauses(condition: Condition) -> Clauses:
    if type(condition) is not tuple:
        return UNKNOWN if condition is None else ALWAYS if condition else NEVER
    if condition[0] not in ("&&", "||"):
        return [(condition,)]
    combine, neutral = (both, ALWAYS) if condition[0] == "&&" else (either, NEVER)
    return reduce(combine, map(_clauses, condition[1:]), neutral)


def comparison_clauses(column: str, op: str, value: Value) -> Clauses:
    """Return the clauses of one comparison with a known operand."""
    if op == IN and type(value) is not list:
        return UNKNOWN
    if type(value) is Variant and plain(value) is not value:  # markup equals its String
        value = UNUSABLE
    return [((column, op, value),)]
