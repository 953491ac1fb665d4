"""Reads outside transactions. Their results are hints, which a transaction must check."""

from __future__ import annotations

import operator
from collections.abc import AsyncIterator, Callable
from heapq import nsmallest
from typing import Any, TypeVar

from ..base import limits
from ..model.query import QueryCondition
from ..storage.interface import KeyRange, NotFetched, Query, Reader, Store, TableHandle
from ..storage.rows import Item, Key, TableEntry

T = TypeVar("T")

_COMPARISONS = {"==": operator.eq, "<": operator.lt, ">": operator.gt, ">=": operator.ge}


async def hinted(store: Store, read: Callable[[Reader], T]) -> T:
    """Return the result of `read`, repeating it until it has all data. Raises SomaError."""
    reader = store.hints()
    while True:
        try:
            return read(reader)
        except NotFetched as missing:
            await missing.fetch()


async def get_hint(store: Store, table: TableHandle, key: Key) -> TableEntry | None:
    """Return the entry of a key. Raises SomaError."""
    return await hinted(store, lambda reader: reader.get(table, key))


async def scan_page(store: Store, table: TableHandle, after: Key | None) -> list[Item]:
    """Return the page of rows that follows a key. Raises SomaError."""
    wanted = KeyRange(after, limit=limits.HINTS_PER_TURN)
    return await hinted(store, lambda reader: reader.scan(table, wanted))


async def pages(store: Store, table: TableHandle) -> AsyncIterator[list[Item]]:
    """Yield all rows of a table, letting other tasks run between pages. Raises SomaError."""
    page = await scan_page(store, table, None)
    yield page
    while len(page) == limits.HINTS_PER_TURN:
        await checkpoint()
        page = await scan_page(store, table, page[-1][0])
        yield page


async def first_rows(
    store: Store,
    table: TableHandle,
    conditions: list[QueryCondition],
    order: str,
    limit: int,
) -> list[Item]:
    """Return the first rows by the field `order` whose fields meet `conditions`.

    A table is scanned if it is too small to have indexes, or while they are being built.
    """

    def accept(_key: Key, entry: TableEntry) -> bool:
        return all(_meets(entry.value.get(column), op, value) for column, op, value in conditions)

    query = Query(conditions, order, limit=limit, accept=accept)
    indexed = await hinted(store, lambda reader: reader.query(table, query))
    if indexed is not None:
        return indexed.rows
    found: list[Item] = []
    async for page in pages(store, table):
        found += [row for row in page if accept(*row)]
        found = nsmallest(limit, found, key=lambda row: (row[1].value[order], row[0]))
    return found


async def checkpoint() -> None:
    """Let other tasks run."""
    import trio

    await trio.lowlevel.checkpoint()


def _meets(field: Any, op: str, value: Any) -> bool:
    return field is not None and bool(_COMPARISONS[op](field, value))
