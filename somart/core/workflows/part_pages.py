"""Rows that hold many values of a fan-out.

A full page is one string with a line of JSON for each value, which takes a tenth of the memory of
the values. A page that is not full stays a List, so that the search can rename the ids in it.
"""

import re
from collections.abc import Callable, Iterator

from ..base import limits
from ..storage.value_codec import decode, encode
from ..values import Value

Page = str | list[Value]
_LINE = re.compile(r"[^\n]+")


def packed(value: Value) -> str:
    """Return the line of a value, which is also a page with only that value."""
    return encode([value])[1]


def values_in(page: Page) -> Iterator[Value]:
    """Yield the values of a page, decoding each only when it is needed."""
    if isinstance(page, str):
        return (decode("json", line[0])[0] for line in _LINE.finditer(page))
    return iter(page)


class PageWriter:
    """Passes each page of `length` values to `put` with its number, as soon as it is full.

    `count` pages are written. Each page is sorted by `order`, if that is given.
    """

    def __init__(
        self,
        put: Callable[[int, Page], None],
        length: int,
        order: Callable[[Value], int] | None = None,
    ) -> None:
        self._put, self._length, self._order = put, length, order
        self._rest: list[tuple[Value, str]] = []
        self.count = self._bytes = 0

    def add(self, value: Value) -> None:
        self._rest.append((value, line := packed(value)))
        self._bytes += len(line)
        if len(self._rest) >= self._length or self._bytes >= limits.PART_PAGE_BYTES:
            self._put(self.count, "\n".join(line for _, line in self._sorted()))
            self.count, self._rest, self._bytes = self.count + 1, [], 0

    def _sorted(self) -> list[tuple[Value, str]]:
        order = self._order
        return sorted(self._rest, key=lambda entry: order(entry[0])) if order else self._rest

    @property
    def last_page(self) -> list[Value]:
        """The values that fill no page yet."""
        return [value for value, _ in self._sorted()]

    def finish(self) -> int:
        """Write the rest, and return the number of pages. This can be repeated after a rollback."""
        if self._rest:
            self._put(self.count, self.last_page)
        return self.count + bool(self._rest)
