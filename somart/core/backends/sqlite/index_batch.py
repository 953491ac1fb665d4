"""The entries that an index build collects, so that it can write them in their order. No I/O.

The entries of a few rows are spread over the whole index. Writing them at once would rewrite most
of its pages in every step.
"""

from array import array
from collections.abc import Iterator
from heapq import merge
from io import BytesIO
from itertools import islice
from typing import Any

from ...storage.indexes import key_of


class IndexBatch:
    """The entries of the rows from `first_key` up to `next_key`, or to the end if that is None.

    It collects them until it is closed, and then hands them out until it `is_drained`. The last
    rows of its range are `waiting`, each with its state, until their entries are computed.
    """

    def __init__(self, first_key: str) -> None:
        self.first_key = first_key
        self.next_key: str | None = first_key
        self.waiting: list[tuple[Any, Any]] = []
        self.size = 0
        self.is_closed = False
        self.is_drained = False
        self._runs: list[Iterator[bytes]] = []
        self._merged: Iterator[bytes] = iter(())

    def add(self, entries: list[bytes]) -> None:
        """Add the entries of the next rows. Packed, they take a third of the memory."""
        entries = sorted(entries)
        packed = b"".join(entries)
        lengths = array("I", map(len, entries))
        self._runs.append(map(BytesIO(packed).read, lengths))
        self.size += len(packed) + lengths.itemsize * len(lengths)

    def close(self) -> None:
        self._merged = merge(*self._runs)
        self.is_closed = True

    def covers(self, entry: bytes) -> bool:
        """Return whether it has read the row of an entry."""
        key = key_of(entry)
        return self.first_key <= key and (self.next_key is None or key < self.next_key)

    def take(self, most: int) -> list[bytes]:
        """Remove and return the lowest entries."""
        entries = list(islice(self._merged, most))
        self.is_drained = len(entries) < most
        return entries
