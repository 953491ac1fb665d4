"""The rows of one table on a simulated disk, read when they are asked for."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from ..memory.cache import size_of
from ..memory.codec import decode
from ..memory.kept import Kept
from ..memory.ondisk import Items
from ..memory.table import Key, hidden

if TYPE_CHECKING:
    from ..engines.database import Row


class SimulatedRows:
    """See `memory.ondisk.Rows`."""

    def __init__(self, rows: Mapping[Key, Row]) -> None:
        self._stored = rows

    def _rows(self) -> Mapping[Key, Row]:
        return self._stored

    def more_than(self, number: int) -> bool:
        """See `Rows`."""
        return len(self._rows()) > number

    def count(self, known: object = None) -> tuple[int, int]:
        """See `Rows`."""
        reserved = sum(map(hidden, self._rows()))
        return len(self._rows()) - reserved, reserved

    def last(self) -> Key | None:
        """See `Rows`."""
        return max(self._rows(), default=None)

    def read(self, key: Key) -> Kept | None:
        """See `Rows`."""
        row = self._rows().get(key)
        return None if row is None else _kept(row)

    def some(self, keys: Sequence[Key]) -> Items:
        """See `Rows`."""
        return [(key, kept) for key in keys if (kept := self.read(key)) is not None]

    def has(self, key: Key) -> bool:
        """See `Rows`."""
        return key in self._rows()

    def page(self, after: Key | None, most: int, backwards: bool, now: int) -> Items:
        """See `Rows`."""
        found: Items = []
        for key in sorted(self._rows(), reverse=backwards):
            row = self._rows()[key]
            passed = after is None or (key < after if backwards else key > after)
            if passed and row is not None and not (now and 0 < row[4] <= now):
                found.append((key, _kept(row)))
                if len(found) == most:
                    break
        return found

    def keys(self, after: Key | None, most: int, backwards: bool, now: int) -> Items:
        """See `Rows`."""
        return [(key, None) for key, _ in self.page(after, most, backwards, now)]

    def _ends(self) -> Iterator[tuple[int, Key]]:
        return ((row[4], key) for key, row in self._rows().items() if row is not None and row[4])

    def over(self, now: int, most: int) -> list[Key]:
        """See `Rows`."""
        return [key for end, key in sorted(self._ends()) if end <= now][:most]

    def count_over(self, now: int) -> int:
        """See `Rows`."""
        return sum(end <= now and not hidden(key) for end, key in self._ends())

    def next_end(self, now: int) -> int:
        """See `Rows`."""
        return min((end for end, _ in self._ends() if end > now), default=0)


def _kept(row: tuple[Any, ...]) -> Kept:
    _, value, tag, written, expires = row
    return Kept(decode(tag, value), written, expires, size_of(tag, value))
