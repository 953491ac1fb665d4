"""Where the lines of histories stay on disk (decision 031).

A hash of its name gives each entity one of 1,024 *shelves*. New lines are put there as one more
row, so nothing is read or written again for them. When a shelf has three times what its first row
has, its rows are made one, without the lines that nobody wants any more. If that is large, it is
divided among 16 shelves below it, by the next digit of the hash. So a history is read from a few
small shelves, however many entities there are.

The key of a row is its shelf, the time, a number that makes it unique, and its length.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any
from zlib import crc32

from ...base import limits
from .line_codec import join_lines, lines_of

if TYPE_CHECKING:
    from ..disk_table import RowStore

TOP = 3
"""Hexadecimal digits in the names of the first shelves."""
_SPARED = 2
"""Bits by which a hash is shorter than its eight digits. With fewer shelves each gets more lines at
a time, which costs a transition less; with more of them less is read for a history."""
TOP_SHIFT = 32 - 4 * TOP + _SPARED
SHELVES_AT_THE_TOP = 1 << 32 - TOP_SHIFT
_LOWEST = 6
"""The same for those that are not divided any more."""

Stored = dict[str, str | None]
"""Rows by their keys; None for one that goes."""


def hash_of(name: str) -> str:
    """Its first digits are the shelves of an entity."""
    return f"{crc32(name.encode()) >> _SPARED:08x}"


def root_bucket(number: int) -> str:
    """The name of one of the first shelves."""
    return f"{number:0{TOP}x}"


def key_of(shelf: str, now: int, number: int, text: str) -> str:
    """That of a new row."""
    return f"{shelf}-{now}-{number}-{len(text)}"


class HistoryStore:
    """Reads `rows`, and says what is to be written there. `wanted` picks the lines of a text that
    are still kept. All of it raises SomaError when the rows are damaged."""

    def __init__(self, rows: RowStore, wanted: Callable[[str], list[str]]) -> None:
        self._rows = rows
        self._wanted = wanted
        self._swept: str | None = None

    def lines(self, name: str) -> str:
        """All lines of an entity that are stored. They may be more than it is to have."""
        digits, found = hash_of(name), []
        for length in range(TOP, _LOWEST + 1):  # downwards, as lines move while they are read
            texts, divided = self._read(digits[:length])
            found += [lines_of(name, text) for text in texts]
            if not divided:
                break
        return "".join(found)

    def _read(self, shelf: str) -> tuple[list[str], bool]:
        """What is on a shelf, and whether there are others below it."""
        while True:
            keys, following = self._keys(f"{shelf}-")
            if (texts := self._read_rows(keys)) is not None:
                return texts, following.startswith(shelf)

    def _read_rows(self, keys: list[str]) -> list[str] | None:
        """None if a write in another thread has replaced some of these rows since."""
        found: list[tuple[str, Any]] = []
        for start in range(0, len(keys), limits.KEYS_AT_ONCE):
            found += self._rows.some(keys[start : start + limits.KEYS_AT_ONCE])
        return [entry.value for _, entry in found] if len(found) == len(keys) else None

    def _keys(self, begin: str) -> tuple[list[str], str]:
        """The keys that begin so, and the one that follows them, if any."""
        most = 4
        while True:  # one statement has all of them, so they are those of one moment
            keys = [key for key, _ in self._rows.keys(begin, most, False, 0)]
            own = [key for key in keys if key.startswith(begin)]
            if len(own) < most:
                return own, keys[len(own)] if len(own) < len(keys) else ""
            most *= 5

    def all_under(self, shelf: str) -> str:
        """The lines of a shelf and of all below it."""
        while (texts := self._read_rows(self._keys(shelf)[0])) is None:
            continue
        return "".join(texts)

    def used(self) -> Iterator[int]:
        """The numbers of the first shelves on or under which there is something, or may be."""
        most = SHELVES_AT_THE_TOP
        keys = self._rows.keys(None, most, False, 0)
        return iter(range(most)) if len(keys) == most else (int(k[:TOP], 16) for k, _ in keys)

    def put(self, shelf: str, text: str, now: int, number: int, stored: Stored) -> int:
        """Adds to `stored` what puts new lines on a shelf. Gives how many characters had to be gone
        through. Not to be called while something is being written."""
        keys, _ = self._keys(f"{shelf}-")
        sizes = [*(int(key.rpartition("-")[2]) for key in keys), len(text)]
        most = 3 * min(sizes[0], limits.SHELF_BYTES) if keys else limits.BACKLOG_SHELF_BYTES
        if len(keys) < limits.SHELF_ROWS and sum(sizes) < most:
            stored[key_of(shelf, now, number, text)] = text
            return len(text)
        stored.update(dict.fromkeys(keys))
        lines = self._wanted("".join([*(self._read_rows(keys) or ()), text]))
        whole = join_lines(lines)
        if len(whole) <= limits.SHELF_BYTES or len(shelf) == _LOWEST:
            if whole:
                stored[key_of(shelf, now, number, whole)] = whole
            return sum(sizes)
        parts = _split_by_bucket(lines, len(shelf) + 1).items()
        return sum(sizes) + sum(
            self.put(lower, join_lines(some), now, number, stored) for lower, some in parts
        )

    def older(self, time: int) -> list[str]:
        """Looks at some rows more, and gives the keys of those that were written before a time."""
        keys = [key for key, _ in self._rows.keys(self._swept, limits.SHELF_SWEPT, False, 0)]
        self._swept = keys[-1] if len(keys) == limits.SHELF_SWEPT else None
        return [key for key in keys if int(key.split("-")[1]) < time]


def _split_by_bucket(lines: list[str], digits: int) -> dict[str, list[str]]:
    """Lines by the shelves with so many digits."""
    parts: dict[int, list[str]] = {}
    for line in lines:
        number = crc32(line.partition("\t")[0].encode()) >> 32 - 4 * digits + _SPARED
        parts.setdefault(number, []).append(line)
    return {f"{number:0{digits}x}": some for number, some in parts.items()}
