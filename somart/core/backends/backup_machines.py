"""Reads the state machines in a backup, whose histories have the layout of their backend."""

import re
from collections.abc import Iterator

from ..storage.entities import HistoryRecord, parse_history_row
from .history.conversion import rows_of_bucket
from .history.history_rows import HISTORY
from .history.write_buffer import BUCKETS

_TABLE = re.compile(rf"(.+\.#machine\.\w+)(?:{re.escape(BUCKETS)}|{re.escape(HISTORY)})?")


def machine_of(table: str) -> str:
    """Return the stored name of the machine whose states or histories a table has, or ""."""
    found = _TABLE.fullmatch(table)
    return found[1] if found else ""


def transitions_of(table: str, key: str, value: str) -> Iterator[tuple[str, HistoryRecord]]:
    """Yield each transition in a row of a history table, with its entity."""
    rows = rows_of_bucket(value) if table.endswith(BUCKETS) else [(key, value, 0)]
    for entity, row, _ in rows:
        yield from ((entity, step) for step in parse_history_row(row))
