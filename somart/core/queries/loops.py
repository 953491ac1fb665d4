"""Gives a `for` loop the items of a query, a page at a time."""

from collections.abc import Awaitable, Callable, Iterable, Iterator

from ..base import limits
from ..values.value_types import Value
from .streams import Items, Stream, without_waiting


class Loop:
    """The items of a query for `for` or `async for`, read in pages that grow from `size` on."""

    def __init__(self, open_stream: Callable[[], Awaitable[Stream]], size: int) -> None:
        self._open, self._size = open_stream, size
        self._stream: Stream | None = None
        self._items: Iterator[Value] = iter(())
        self._visit: Callable[[Items], Iterable[Value]] = iter

    def reading_ahead(self, visit: Callable[[Items], Iterable[Value]]) -> Loop:
        """Pass each page through `visit`, which announces the keys that its iterations read."""
        self._visit = visit
        return self

    async def _next_page(self) -> bool:
        self._stream = self._stream or await self._open()
        page = await self._stream.read(self._size)
        self._size = min(4 * self._size, limits.ROWS_PER_PAGE)
        self._items = iter(self._visit(page))
        return bool(page)

    def __iter__(self) -> Iterator[Value]:
        while without_waiting(self._next_page()):
            yield from self._items

    def __aiter__(self) -> Loop:
        return self

    async def __anext__(self) -> Value:
        while True:
            for item in self._items:
                return item
            if not await self._next_page():
                raise StopAsyncIteration
