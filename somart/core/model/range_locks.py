"""Which columns of an index narrow the locks of a range on PostgreSQL (design/postgres.md).

The store takes its locks by this rule, and `soma explain` reports by it.
"""

from itertools import takewhile
from typing import NamedTuple

from .query import Columns, has_items, is_searched, undirected

GROUP_COLUMNS = 3
"""The most columns that name a group. All nodes of a database must agree on it."""


class LockedColumns(NamedTuple):
    """The columns from `start` on that name a range's prefix and its group, by where they end."""

    start: int
    prefix_end: int
    group_end: int


def locked_columns(columns: Columns, fixed: int, has_states: bool) -> LockedColumns:
    """Return the columns for a range in which the first `fixed` ones have a single value."""
    # Only the server knows a row's state, and a string has too many words to lock each.
    start = 1 if has_states else 0
    prefix = list(takewhile(lambda column: not is_searched(column), columns[start:fixed]))
    group = list(takewhile(_can_name_group, prefix[:GROUP_COLUMNS]))
    return LockedColumns(start, start + len(prefix), start + len(group))


def _can_name_group(column: str) -> bool:
    """The server finds a row's groups in any one entry, by the ends of its ascending columns."""
    return not has_items(column) and column == undirected(column)
