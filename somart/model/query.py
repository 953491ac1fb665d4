"""What programs ask of a slot's rows, and which index answers it.

A condition is a column, a comparison and a value: `("customer", "==", c)`. A column is a field of
the rows, `state` (that of the entity whose id is the key), or `state of id` (that of the entity
whose id stands in the field `id`). The compiler finds conditions in programs and declares an index
for each kind of question; at run time the same function says which one that is.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, NamedTuple

Columns = tuple[str, ...]
Asked = tuple[str, str, Any]
"""A condition as generated code writes it; the value may be a function that gives it."""

STATE = "state"
STATE_OF = "state of "

EQUAL = "=="
RANGES = ("<", "<=", ">", ">=")


class QueryCondition(NamedTuple):
    """`column op value`, as a lambda of the program asks it of each row."""

    column: str
    op: str
    value: Any = None


def index_columns_for(conditions: Iterable[tuple[str, str]], order: str = "") -> Columns:
    """The columns of the index for a question: those that are to be equal, then the one by which
    the rows are to come, or else the first one with a range. Empty: no index helps."""
    asked = list(conditions)
    equal = sorted({column for column, op in asked if op == EQUAL})
    ranged = [column for column, op in asked if op in RANGES]
    last = [order] if order else ranged[:1]
    return (*equal, *(column for column in last if column not in equal))


def best_declared_index(
    conditions: Iterable[tuple[str, str]], declared: Iterable[Columns]
) -> Columns:
    """The columns of the index for a question, if some are declared: of those the one with most
    columns that are all to be equal to something, else that which `index_columns_for` names."""
    asked = list(conditions)
    equal = {column for column, op in asked if op == EQUAL}
    own = index_columns_for(asked)
    fitting = [columns for columns in declared if columns != own and equal.issuperset(columns)]
    if own in declared or not fitting:
        return own
    return max(fitting, key=len)


def is_state(column: str) -> bool:
    """Whether a column is no field, but the state of a row's entity."""
    return column == STATE or column.startswith(STATE_OF)
