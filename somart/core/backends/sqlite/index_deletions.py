"""Deletes the entries of many rows from a stored index, without reading those rows."""

from collections.abc import Callable, Iterator, Set
from itertools import chain, compress

import apsw

from ...base import limits
from ...storage.deleted_runs import deleted_runs
from ...storage.indexes import FIRST, keys_of
from ...storage.rows import Key
from .long_write import LongWrite


class IndexDeletion:
    """A bulk deletion from the SQL table `table`, within a write. Methods raise apsw.Error."""

    def __init__(self, connection: apsw.Connection, table: str, long_write: LongWrite) -> None:
        self._connection, self._table, self._long_write = connection, table, long_write

    def by_runs(self, deleted: set[Key], entries_of: Callable[[Key], list[bytes]]) -> None:
        """Delete the `deleted_runs` of some rows, which leaves the other keys in `deleted`."""
        any_marker = f"SELECT 1 FROM {self._table} WHERE entry < ? LIMIT 1"
        if not self._connection.execute(any_marker, (FIRST,)).fetchall():
            for first, last in deleted_runs(deleted, entries_of, self._entries_from):
                self._delete_range(first, last)

    def by_filter(self, deleted: Set[Key]) -> None:
        """Read the whole index, and delete all entries of some rows."""
        for page in self._pages(b"", backwards=False):
            doomed = list(compress(page, map(deleted.__contains__, keys_of(page))))
            if len(doomed) == len(page):
                self._delete_range(page[0], page[-1])
            elif doomed:
                sql = f"DELETE FROM {self._table} WHERE entry = ?"
                self._connection.executemany(sql, zip(doomed))

    def _delete_range(self, first: bytes, last: bytes) -> None:
        sql = f"DELETE FROM {self._table} WHERE entry BETWEEN ? AND ?"
        self._connection.execute(sql, (first, last))

    def _entries_from(self, entry: bytes, backwards: bool) -> Iterator[bytes]:
        return chain.from_iterable(self._pages(entry, backwards))

    def _pages(self, start: bytes, backwards: bool) -> Iterator[list[bytes]]:
        """Yield the entries from `start` on, or backwards from before it."""
        rest = "< ? ORDER BY entry DESC" if backwards else ">= ? ORDER BY entry"
        sql = f"SELECT entry FROM {self._table} WHERE entry {rest} LIMIT {limits.WRITE_STEP_ROWS}"
        while page := [entry for (entry,) in self._connection.execute(sql, (start,))]:
            yield page
            start = page[-1] if backwards else page[-1] + b"\0"
            self._long_write.pause()
