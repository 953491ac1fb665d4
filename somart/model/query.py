"""Query conditions on a slot's rows, and index selection.

A condition is a column, a comparison and a value: `("customer", "==", c)`. A column is a row field,
`state` (the state of the entity whose id is the row's key), or `state of id` (the state of the
entity whose id is in the field `id`). The compiler extracts conditions and declares an index for
each query shape; the runtime selects the index with the same function.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, NamedTuple

Columns = tuple[str, ...]
FieldFilter = tuple[str, str, Any]
"""A condition as generated code writes it. The value may be a function that computes it."""

STATE = "state"
STATE_OF = "state of "

EQUAL = "=="
RANGES = ("<", "<=", ">", ">=")
CONTAINS = "contains"
"""The condition that a List field has an item. It is the only one of its query."""


class QueryCondition(NamedTuple):
    """A condition `column op value` that a lambda in the program tests on each row."""

    column: str
    op: str
    value: Any = None


def index_columns_for(conditions: Iterable[tuple[str, str]], order: str = "") -> Columns:
    """Return the index columns for a query, or an empty tuple if no index helps.

    The equality columns come first, then the sort column or else the first range column.
    """
    requested = list(conditions)
    equal = sorted({column for column, op in requested if op == EQUAL})
    ranged = [column for column, op in requested if op in RANGES]
    last = [order] if order else ranged[:1]
    return (*equal, *(column for column in last if column not in equal))


def best_declared_index(
    conditions: Iterable[tuple[str, str]], declared: Iterable[Columns]
) -> Columns:
    """Return the index columns for a query, preferring a declared index.

    The result of `index_columns_for` is used if it is declared. Otherwise the longest declared
    index whose columns all have equality conditions is used, if there is one.
    """
    requested = list(conditions)
    equal = {column for column, op in requested if op == EQUAL}
    own = index_columns_for(requested)
    fitting = [columns for columns in declared if columns != own and equal.issuperset(columns)]
    if own in declared or not fitting:
        return own
    return max(fitting, key=len)


def is_state(column: str) -> bool:
    """Return whether a column is the state of a row's entity rather than a field."""
    return column == STATE or column.startswith(STATE_OF)


def field_columns(columns: Columns) -> Columns:
    """Return the columns that the index of a sharded slot has.

    States are left out, because the owners of the rows may not yet know a transition that the
    querying node has seen.
    """
    return tuple(column for column in columns if not is_state(column))
