"""Lets tables on disk be read between the steps of a large write (design/storage.md).

Such a read sees a part of the open transaction. That is harmless only because a `DiskTable` and
its indexes hide the stored row of every key that is being written.
"""

import threading
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import batched

import apsw

from ...base import limits

_NEVER, _AT_CACHE_SIZE = (1 << 31) - 1, 1
"""Values of `cache_spill`: the number of cached pages from which SQLite writes changed ones."""


class LongWrite:
    """Lends the connection to reads while a writer holds `file_lock`."""

    def __init__(self, connection: apsw.Connection, file_lock: threading.Lock) -> None:
        self._connection, self._file_lock = connection, file_lock
        self._between_steps = threading.Lock()
        self._between_steps.acquire()  # it is free only during a `pause`
        self._read_lock = file_lock
        self._is_spilling_off = False

    @property
    def is_running(self) -> bool:
        return self._read_lock is self._between_steps

    def lock_for_read(self, seconds: float) -> threading.Lock | None:
        """Acquire and return a lock for a read that may see a part of a write, or time out."""
        lock = self._read_lock
        if not lock.acquire(True, seconds):
            return None
        if lock is self._between_steps and not self._is_spilling_off:
            # To make room in its cache, SQLite would have the read write the transaction's pages.
            # A full disk would then look like a damaged table.
            self._is_spilling_off = True
            with suppress(apsw.Error):  # the caller must get the lock, to release it
                self._connection.pragma("cache_spill", _NEVER)
        return lock

    @contextmanager
    def running(self) -> Iterator[None]:
        """Have `pause` take effect during the block. The caller holds the file's lock."""
        self._read_lock = self._between_steps
        try:
            yield
        finally:
            self._read_lock = self._file_lock

    def pause(self) -> None:
        """Let a waiting read run. No statement may be unfinished. Raises apsw.Error."""
        if not self.is_running:
            return
        self._between_steps.release()
        self._between_steps.acquire()
        if self._is_spilling_off:
            self._is_spilling_off = False
            self._connection.pragma("cache_spill", _AT_CACHE_SIZE)
        # After some errors of a read, SQLite rolls back. The rest must not be stored by itself.
        if not self._connection.in_transaction:
            raise apsw.IOError("a failed read has ended the transaction")

    def steps[T](self, items: Iterable[T]) -> Iterator[Sequence[T]]:
        """Yield some items in parts, and pause after each."""
        for part in batched(items, limits.WRITE_STEP_ROWS, strict=False):
            yield part
            self.pause()
