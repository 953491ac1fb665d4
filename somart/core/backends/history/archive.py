"""Long-term disk storage for history lines (design/storage.md).

Each entity is hashed by name to one of 1,024 buckets. New lines are
appended to a bucket as an additional row, so nothing is read or rewritten. When a bucket grows to
three times the size of its first row, it is compacted into one row, dropping the lines that are no
longer retained. If the result is large, it is split into 16 child buckets by the next digit of the
hash. Reading a history thus touches a few small buckets, regardless of the number of entities.

A row's key consists of its bucket, the time, a number that makes it unique, and its length.
"""

from collections.abc import Callable, Iterator
from typing import Any
from zlib import crc32

from ...base import limits
from .line_codec import join_lines, lines_of
lazy from ..tables.disk_table import RowStore

TOP = 3
"""The number of hexadecimal digits in the name of a root bucket."""
_SPARED = 2
"""The number of bits by which a hash is shorter than its eight digits. Fewer buckets receive more
lines per write, which makes transitions cheaper; more buckets make reading a history cheaper.
"""
TOP_SHIFT = 32 - 4 * TOP + _SPARED
ROOT_BUCKETS = 1 << 32 - TOP_SHIFT
_LOWEST = 6
"""The number of digits in the name of a bucket that is not split any further."""

Stored = dict[str, str | None]
"""Rows to write, by key. None deletes the row."""


def hash_of(name: str) -> str:
    """Return the hash of an entity's name, whose prefixes name its buckets."""
    return f"{crc32(name.encode()) >> _SPARED:08x}"


def root_bucket(number: int) -> str:
    """Return the name of a root bucket."""
    return f"{number:0{TOP}x}"


def key_of(bucket: str, now: int, number: int, text: str) -> str:
    """Return the key for a new row."""
    return f"{bucket}-{now}-{number}-{len(text)}"


class HistoryStore:
    """Reads history buckets from `rows`, and computes the writes that update them.

    `wanted` selects the lines to retain from a string. All methods raise SomaError if the rows are
    corrupt.
    """

    def __init__(self, rows: RowStore, wanted: Callable[[str], list[str]]) -> None:
        self._rows = rows
        self._wanted = wanted
        self._swept: str | None = None

    def lines(self, name: str) -> str:
        """Return all stored lines of an entity, possibly including some past retention."""
        digits, found = hash_of(name), []
        for length in range(TOP, _LOWEST + 1):  # top down, as lines may move down meanwhile
            texts, divided = self._read(digits[:length])
            found += [lines_of(name, text) for text in texts]
            if not divided:
                break
        return "".join(found)

    def _read(self, bucket: str) -> tuple[list[str], bool]:
        """Return the contents of a bucket's rows, and whether it has child buckets."""
        while True:
            keys, following = self._keys(f"{bucket}-")
            if (texts := self._read_rows(keys)) is not None:
                return texts, following.startswith(bucket)

    def _read_rows(self, keys: list[str]) -> list[str] | None:
        """Return the values of `keys`, or None if another thread has replaced any of them."""
        found: list[tuple[str, Any]] = []
        for start in range(0, len(keys), limits.KEYS_AT_ONCE):
            found += self._rows.some(keys[start : start + limits.KEYS_AT_ONCE])
        return [entry.value for _, entry in found] if len(found) == len(keys) else None

    def _keys(self, begin: str) -> tuple[list[str], str]:
        """Return the keys with the prefix `begin`, and the key after them ("" if none)."""
        most = 4
        while True:  # a single statement, so that the keys are a consistent snapshot
            keys = [key for key, _ in self._rows.keys(begin, most, False, 0)]
            own = [key for key in keys if key.startswith(begin)]
            if len(own) < most:
                return own, keys[len(own)] if len(own) < len(keys) else ""
            most *= 5

    def all_under(self, bucket: str) -> str:
        """Return the lines of a bucket and all its descendants."""
        while (texts := self._read_rows(self._keys(bucket)[0])) is None:
            continue
        return "".join(texts)

    def used(self) -> Iterator[int]:
        """Return the numbers of the root buckets that may hold data, directly or in children."""
        most = ROOT_BUCKETS
        keys = self._rows.keys(None, most, False, 0)
        return iter(range(most)) if len(keys) == most else (int(k[:TOP], 16) for k, _ in keys)

    def put(self, bucket: str, text: str, now: int, number: int, stored: Stored) -> int:
        """Add the writes that append `text` to a bucket to `stored`.

        Returns the number of characters processed. Must not be called during a write.
        """
        keys, _ = self._keys(f"{bucket}-")
        sizes = [*(int(key.rpartition("-")[2]) for key in keys), len(text)]
        most = (
            3 * min(sizes[0], limits.HISTORY_BUCKET_BYTES) if keys else limits.BACKLOG_BUCKET_BYTES
        )
        if len(keys) < limits.HISTORY_BUCKET_ROWS and sum(sizes) < most:
            stored[key_of(bucket, now, number, text)] = text
            return len(text)
        stored.update(dict.fromkeys(keys))
        lines = self._wanted("".join([*(self._read_rows(keys) or ()), text]))
        whole = join_lines(lines)
        if len(whole) <= limits.HISTORY_BUCKET_BYTES or len(bucket) == _LOWEST:
            if whole:
                stored[key_of(bucket, now, number, whole)] = whole
            return sum(sizes)
        parts = _split_by_bucket(lines, len(bucket) + 1).items()
        return sum(sizes) + sum(
            self.put(lower, join_lines(some), now, number, stored) for lower, some in parts
        )

    def older(self, time: int) -> list[str]:
        """Scan the next batch of rows and return the keys of those written before `time`."""
        keys = [
            key
            for key, _ in self._rows.keys(self._swept, limits.HISTORY_BUCKET_SWEEP_ROWS, False, 0)
        ]
        self._swept = keys[-1] if len(keys) == limits.HISTORY_BUCKET_SWEEP_ROWS else None
        return [key for key in keys if int(key.split("-")[1]) < time]


def _split_by_bucket(lines: list[str], digits: int) -> dict[str, list[str]]:
    """Group lines by the bucket whose name has `digits` digits."""
    parts: dict[int, list[str]] = {}
    for line in lines:
        number = crc32(line.partition("\t")[0].encode()) >> 32 - 4 * digits + _SPARED
        parts.setdefault(number, []).append(line)
    return {f"{number:0{digits}x}": some for number, some in parts.items()}
