"""Migration fences and index flags. They depend on the snapshot alone, so calls can share them.

The server sets up each subquery for each call, which takes longer than its lookup. So the tables
and indexes are parameters of two subqueries, and one call can fetch those of a whole round trip.
"""

from collections.abc import Callable, Collection, Sequence
from functools import lru_cache, partial
from typing import Any

from ....core.model.migration_spec import FENCE
from ....core.storage.indexes import MARKER, flags_of
from ....core.storage.rows import TableEntry
from ..connections.connection import byteas, ints
from ..layout.table import PostgresTable
from .expressions import constant
from .facts import Facts
from .rows import ROW, entry_of, row_source
from .scopes import BYTEAS, INTS, Subject, unpacked

FenceDecoder = Callable[[PostgresTable, bytes], TableEntry | None]

COMMON_TYPES = (INTS, INTS, BYTEAS)
"""The types of the parameters: the tables of the fences, and the table and id of each index."""
_MOST_DECODED = 1024


def common_columns(fences: str, tables: str, indexes: str) -> tuple[str, str]:
    """Return the columns with the fences and with the flags, given the names of the parameters."""
    source = row_source("fenced", constant(FENCE.encode()))
    fence = f"coalesce((select int8send(written) || {ROW} {source}), '')"
    is_plain = r"""(select next_key is null and not retired from soma.indexes where id = flagged)
        and (select true from soma.entries where entry >= flagged and entry < flagged || '\x02'
        order by entry limit 1) is null"""
    request = "('keys', of_table, 0, '', '', 0, false, flagged, 1)::soma.range"
    others = f"array_send(array(select (soma.index_range({request}, false)).key))"
    flags = f"case when {is_plain} then null else {others} end"
    return (
        f"array_send(array(select {fence} from unnest({fences}) fenced))",
        f"array_send(array(select {flags} from unnest({tables}, {indexes}) i(of_table, flagged)))",
    )


class CommonFacts:
    """The fences of some tables and the flags of some indexes, as one call fetches them."""

    def __init__(self, subjects: Collection[Subject]) -> None:
        self._fenced = [table for table, index in subjects if index is None]
        self._indexes = [(table, index) for table, index in subjects if index is not None]
        self.parameters = [
            ints([table.id for table in self._fenced]).packed,
            ints([table.id for table, _ in self._indexes]).packed,
            byteas([table.index_id(index) for table, index in self._indexes]).packed,
        ]

    def received(self, columns: Sequence[Any], decoded: FenceDecoder) -> Facts:
        """Return the facts in the `common_columns`, and on a shard in one more."""
        facts = Facts()
        rows, results = map(unpacked, columns[:2])
        if columns[2:]:
            facts.placement = columns[2]
        for table, row in zip(self._fenced, rows, strict=True):
            facts.fences[table] = partial(decoded, table, row)
        for subject, result in zip(self._indexes, results, strict=True):
            if (flags := _flags(unpacked(result))) is not None:
                facts.flags[subject] = flags
        return facts


def fence_decoder() -> FenceDecoder:
    """Return a function that decodes each fence only once, since fences rarely change."""
    return lru_cache(_MOST_DECODED)(_fence)


def _fence(table: PostgresTable, row: bytes) -> TableEntry | None:
    """Decode a row that starts with the time at which it was written."""
    written = int.from_bytes(row[:8], signed=True)
    return entry_of(table, FENCE, row[8:], written) if row else None


def _flags(entries: list[bytes]) -> int | None:
    """Return the flags of an index's markers, or None if it is incomplete or has pending rows."""
    flags = 0
    for entry in entries:
        if entry[:1] != MARKER:
            return None
        flags |= flags_of(entry)
    return flags
