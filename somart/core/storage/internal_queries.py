"""Reads of the runtime's own indexes, such as those of jobs and state timeouts."""

from contextlib import suppress
from heapq import nsmallest

from .hints import hinted, pages
from .index_questions import RowsOf
from .index_ranges import IndexRange, IndexUnusable
from .indexes import key_of
from .interface import HintSource, Reader, TableHandle
from .rows import Item


async def first_rows(
    store: HintSource, table: TableHandle, wanted: IndexRange, limit: int
) -> list[Item]:
    """Return the first rows of an index range. The table is scanned while the index is built."""
    with suppress(IndexUnusable):
        return await hinted(store, lambda reader: indexed_rows(reader, table, wanted, limit))
    found: list[tuple[bytes, Item]] = []
    async for page in pages(store, table):
        entries = ((entry, row) for row in page for entry in wanted.index.entries(*row))
        found += [one for one in entries if wanted.low <= one[0] < wanted.high]
        found = nsmallest(limit, found)
    return [row for _, row in found]


def indexed_rows(
    reader: Reader, table: TableHandle, wanted: IndexRange, limit: int | None = None
) -> list[Item]:
    """Return the first rows of a range of one of the runtime's indexes. Raises IndexUnusable."""
    rows = reader.read_index(table, RowsOf(wanted, limit)).value
    return [(key_of(entry), row) for entry, row in rows]
