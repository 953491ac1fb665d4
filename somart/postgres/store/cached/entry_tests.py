"""The SQL for the tests of index entries (`core/storage/entry_tests.py`)."""

from collections.abc import Sequence
from typing import NamedTuple

from ....core.storage.indexes import HASH_BYTES, Index


class TestSql(NamedTuple):
    """An `EntryTest` whose `edges` and `part` are SQL. Only an equality has a `part`."""

    column: int
    edges: str
    part: str


def passes(index: Index, tests: Sequence[TestSql], entry: str) -> str:
    """Return the condition that a stored entry, which begins with its index's id, passes tests."""
    # Skipping a column uses `rest` twice. `offset 0` keeps the server from copying its expression.
    source = f"(select substr({entry}, 9) as rest) c"
    for number in range(max(test.column for test in tests) + 1):
        if number:
            column = index.columns[number - 1]
            end = r"'\xff'::bytea" if column.descending else r"'\x00'::bytea"
            length = f"nullif(position({end} in substr(rest, 1, {column.room})), 0)"
            rest = f"substr(rest, 1 + coalesce({length}, {column.room + HASH_BYTES}))"
            source = f"(select {rest} as rest from {source} offset 0) c"
        if own := [f"width_bucket(rest, {x.edges}) & 1 = 1" for x in tests if x.column == number]:
            source += f" where {' and '.join(own)}"
    searches = [f"position({test.part} in {entry}) > 0" for test in tests if test.part]
    return " and ".join([*searches, f"(select true from {source})"])
