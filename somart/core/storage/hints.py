"""Reads outside transactions. Their results are hints, which a transaction must check."""

import operator
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial

lazy import trio

from ..base import limits
from ..errors import SomaError
from .fetching import gather
from .interface import HintSource, KeyRange, NotFetched, Reader, TableHandle
from .rows import Item, Key, TableEntry


async def hinted[T](store: HintSource, read: Callable[[Reader], T]) -> T:
    """Return the result of `read`, repeating it until it has all data. Raises SomaError."""
    return await _read(store.hints(), read)


async def _read[T](reader: Reader, read: Callable[[Reader], T]) -> T:
    while True:
        try:
            return read(reader)
        except NotFetched as missing:
            await missing.fetch()


async def read_changed(
    store: HintSource,
    table: TableHandle,
    changed: dict[Key, None],
    take: Callable[[Key, TableEntry | None], Awaitable[object]],
) -> None:
    """Remove the keys that are in `changed` now, and pass each to `take` with its entry.

    Remote entries are fetched a page at a time. Raises SomaError, and leaves the unread keys.
    """
    keys = list(changed)
    for start in range(0, len(keys), limits.HINTS_PER_TURN):
        if start:
            await yield_to_requests()
        page = keys[start : start + limits.HINTS_PER_TURN]
        for key in page:  # before the read, so that a change during it is noted again
            changed.pop(key, None)
        done = 0
        try:
            fetched = await _prefetched(store, table, page) if table.remote else None
            for key in page:
                reader = fetched or store.hints()
                await take(key, await _read(reader, operator.methodcaller("get", table, key)))
                done += 1
        except BaseException:  # the failed key goes last, so that it does not block the others
            changed.update(dict.fromkeys([*page[done + 1 :], *page[done : done + 1]]))
            raise


async def _prefetched(store: HintSource, table: TableHandle, keys: Sequence[Key]) -> Reader:
    """Return a reader that has fetched keys together. Reading one reports its error."""
    reader = store.hints()
    reads = [partial(reader.get, table, key) for key in keys]
    with suppress(SomaError):
        await _read(reader, lambda _: gather(reads))
    return reader


async def scan_page(store: HintSource, table: TableHandle, after: Key | None) -> list[Item]:
    """Return the page of rows that follows a key. Raises SomaError."""
    wanted = KeyRange(after, limit=limits.HINTS_PER_TURN)
    return await hinted(store, lambda reader: reader.scan(table, wanted))


def pages(store: HintSource, table: TableHandle) -> AsyncIterator[list[Item]]:
    """Iterate over all rows of a table. Other tasks run between pages. Raises SomaError."""
    return _Pages(store, table)


class _Pages:
    """A scan that needs no closing, unlike a generator. Its loop may fail or be cancelled."""

    def __init__(self, store: HintSource, table: TableHandle) -> None:
        self._store, self._table = store, table
        self._page: list[Item] | None = None

    def __aiter__(self) -> _Pages:
        return self

    async def __anext__(self) -> list[Item]:
        after = None
        if self._page is not None:
            if len(self._page) < limits.HINTS_PER_TURN:
                raise StopAsyncIteration
            after = self._page[-1][0]
            await yield_to_requests()
        self._page = await scan_page(self._store, self._table, after)
        return self._page


async def checkpoint() -> None:
    """Let other tasks run."""
    await trio.lowlevel.checkpoint()


async def yield_to_requests() -> None:
    """Let a request finish between two pages of work, and not just take one step per page."""
    for _ in range(limits.REQUEST_STEPS):
        await checkpoint()


class Pacer:
    """Spreads tasks that wake together over time, so that requests are served in between."""

    def __init__(self) -> None:
        self._permits: trio.Semaphore | None = None

    async def wait(self) -> None:
        """Return to `JOBS_PER_TURN` callers at a time."""
        self._permits = self._permits or trio.Semaphore(limits.JOBS_PER_TURN)
        async with self._permits:
            await yield_to_requests()
