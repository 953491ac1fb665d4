"""The operators of a running query. Each pulls from its source only the items that it needs."""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from inspect import iscoroutinefunction

from ..base import limits
from ..ops import truthy
from ..txn.preempt import paced
from ..txn.prefetch import batching
from ..txn.transaction import CURRENT, drive, fetched
from ..values.value_types import Value

Items = list[Value]
Pause = Callable[[], Awaitable[None]]
"""Runs between the pages of a query that outlasts its transaction."""


def without_waiting(read: Awaitable[Value]) -> Value:
    """Run a read of synchronous code. Missing data restarts the handler, as it does for `get`."""
    if (transaction := CURRENT.get(None)) is None:
        return drive(read, "a query")
    before, transaction.no_wait = transaction.no_wait, True
    try:
        return drive(read, "a query")
    finally:
        transaction.no_wait = before


class Stream:
    """A sequence of items. This class has them all from the start; subclasses `fill` a buffer."""

    def __init__(self, items: Iterable[Value] = ()) -> None:
        self.buffer = list(items)
        self.ended = False

    async def fill(self, missing: int) -> None:
        """Try to add `missing` items to the buffer, and set `ended` if no more can follow."""
        self.ended = True

    async def read(self, most: int = 0) -> Items:
        """Return the next `most` items, by default a page. Only the last result is shorter."""
        most = most or limits.ROWS_PER_PAGE
        while len(self.buffer) < most and not self.ended:
            await self.fill(min(most - len(self.buffer), limits.ROWS_PER_PAGE))
        page = self.buffer[:most]
        del self.buffer[:most]
        return page

    async def rest(self) -> Items:
        """Return all remaining items."""
        while not self.ended:
            await self.fill(limits.ROWS_PER_PAGE)
        found, self.buffer = self.buffer, []
        return found


class Paged(Stream):
    """The items of a function that returns as many as it is asked for, except at the end."""

    def __init__(self, read: Callable[[int], Awaitable[Items]]) -> None:
        super().__init__()
        self._read = read

    async def fill(self, missing: int) -> None:
        page = await self._read(missing)
        self.buffer += page
        self.ended = len(page) < missing


class Mapped(Stream):
    """The results of a function for each page of `source`."""

    def __init__(self, source: Stream, convert: Callable[[Items], Awaitable[Items]]) -> None:
        super().__init__()
        self._source, self._convert = source, convert

    async def fill(self, missing: int) -> None:
        page = await self._source.read(missing)
        self.buffer += await self._convert(page)
        self.ended = len(page) < missing


class Visible(Stream):
    """The rows that `select` retains of each page. Pages grow with the number of hidden rows.

    Before each further page, `on_hidden` gets that number.
    """

    def __init__(
        self,
        source: Stream,
        select: Callable[[Items], Sequence[Value]],
        on_hidden: Callable[[int], Awaitable[None]] | None,
    ) -> None:
        super().__init__()
        self._source, self._select, self._on_hidden = source, select, on_hidden
        self._hidden = 0
        self._has_started = False

    async def fill(self, missing: int) -> None:
        size = missing + min(2 * self._hidden, limits.ROWS_PER_PAGE)
        if self._on_hidden is not None and self._has_started:
            await self._on_hidden(self._hidden)
        elif self._on_hidden is not None:  # a short page shows whether most rows are hidden
            size = min(size, 2 * limits.QUERY_PROBE_KEYS)
        self._has_started = True
        page = await self._source.read(size)
        visible = await fetched(self._select, page)
        self.buffer += visible
        self._hidden += len(page) - len(visible)
        self.ended = len(page) < size


class Window(Stream):
    """The first `most` items, or all, after the first `skip`."""

    def __init__(self, source: Stream, skip: int = 0, most: int | None = None) -> None:
        super().__init__()
        self._source, self._skip, self._left = source, skip, most
        self.ended = most == 0

    async def fill(self, missing: int) -> None:
        size = min(self._skip + min(missing, self._left or missing), limits.ROWS_PER_PAGE)
        page = await self._source.read(size)
        retained, self._skip = page[self._skip :], max(0, self._skip - size)
        self.buffer += retained
        if self._left is not None:
            self._left -= len(retained)
        self.ended = len(page) < size or self._left == 0


class Filtered(Stream):
    """The items that pass a lambda, which sees no item after the last one that is needed.

    Pages grow with the share of rejected items. With `spare`, the first one allows for a few.
    """

    def __init__(self, source: Stream, test: Value, spare: bool = True) -> None:
        super().__init__()
        self._source, self._test, self._spare = source, test, spare
        self._untested: Items = []
        self._is_last_page = False
        self._tested = self._passed = 0

    async def fill(self, missing: int) -> None:
        if not self._untested:
            size = missing + missing // 4 if self._spare else missing
            if self._tested > self._passed:
                size = max(8 * missing * self._tested // (4 * self._passed + 1), self._tested)
            size = min(max(size, missing), limits.ROWS_PER_PAGE)
            self._untested = await self._source.read(size)
            self._is_last_page = len(self._untested) < size
        passed, tested = await self._select(self._untested, missing)
        self.buffer += passed
        self._tested, self._passed = self._tested + tested, self._passed + len(passed)
        del self._untested[:tested]
        self.ended = self._is_last_page and not self._untested

    async def _select(self, items: Items, wanted: int) -> tuple[Items, int]:
        """Return the first `wanted` items that pass, and how many were tested."""
        test = self._test.fn
        if iscoroutinefunction(test):
            results = await batching.apply(self._test, items, wanted)
            return [x for x, found in zip(items, results, strict=False) if truthy(found)], len(
                results
            )
        if wanted >= len(items):
            return [x for x in paced(items) if (r := test(x)) is not False and truthy(r)], len(
                items
            )
        passed = []
        for tested, item in enumerate(paced(items), 1):
            if (found := test(item)) is not False and truthy(found):
                passed.append(item)
                if len(passed) == wanted:
                    return passed, tested
        return passed, len(items)
