"""On-demand access to the rows of one table on a simulated disk."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from ...storage.rows import Key, is_reserved_key
from ...storage.value_codec import decode
from ..tables.cached_row import Kept
from ..tables.disk_table import Items
from ..tables.row_cache import size_of

if TYPE_CHECKING:
    from ..sqlite.database import Row


class SimulatedRows:
    """A `RowStore` on a simulated disk."""

    def __init__(self, rows: Mapping[Key, Row]) -> None:
        self._stored = rows

    def _rows(self) -> Mapping[Key, Row]:
        return self._stored

    def more_than(self, number: int) -> bool:
        return len(self._rows()) > number

    def count(self, known: object = None) -> tuple[int, int]:
        reserved = sum(map(is_reserved_key, self._rows()))
        return len(self._rows()) - reserved, reserved

    def last(self) -> Key | None:
        return max(self._rows(), default=None)

    def read(self, key: Key) -> Kept | None:
        row = self._rows().get(key)
        return None if row is None else _cached_row(row)

    def some(self, keys: Sequence[Key]) -> Items:
        return [(key, kept) for key in keys if (kept := self.read(key)) is not None]

    def has(self, key: Key) -> bool:
        return key in self._rows()

    def page(self, after: Key | None, most: int, backwards: bool, now: int) -> Items:
        found: Items = []
        for key in sorted(self._rows(), reverse=backwards):
            row = self._rows()[key]
            passed = after is None or (key < after if backwards else key > after)
            if passed and row is not None and not (now and 0 < row[4] <= now):
                found.append((key, _cached_row(row)))
                if len(found) == most:
                    break
        return found

    def keys(self, after: Key | None, most: int, backwards: bool, now: int) -> Items:
        return [(key, None) for key, _ in self.page(after, most, backwards, now)]

    def _expiries(self) -> Iterator[tuple[int, Key]]:
        return ((row[4], key) for key, row in self._rows().items() if row is not None and row[4])

    def over(self, now: int, most: int) -> list[Key]:
        return [key for end, key in sorted(self._expiries()) if end <= now][:most]

    def count_expired(self, now: int) -> int:
        return sum(end <= now and not is_reserved_key(key) for end, key in self._expiries())

    def next_expiry(self, now: int) -> int:
        return min((end for end, _ in self._expiries() if end > now), default=0)


def _cached_row(row: tuple[Any, ...]) -> Kept:
    _, value, tag, written, expires = row
    return Kept(decode(tag, value), written, expires, size_of(tag, value))
