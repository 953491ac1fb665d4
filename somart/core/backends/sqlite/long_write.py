"""Lets tables on disk be read between the steps of a large write (design/storage.md).

Such a read sees a part of the open transaction. That is harmless only because a `DiskTable` and
its indexes hide the stored row of every key that is being written.
"""

import threading
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from itertools import batched

import apsw

from ...base import limits


class LongWrite:
    """Lends the connection to reads while a writer holds `file_lock`."""

    def __init__(self, connection: apsw.Connection, file_lock: threading.Lock) -> None:
        self._connection, self._file_lock = connection, file_lock
        self._between_steps = threading.Lock()
        self._between_steps.acquire()  # it is free only during a `pause`
        self.read_lock = file_lock
        """The lock to take for a read that may see a part of a write. Get it for each attempt."""

    @property
    def is_running(self) -> bool:
        return self.read_lock is self._between_steps

    @contextmanager
    def running(self) -> Iterator[None]:
        """Have `pause` take effect during the block. The caller holds the file's lock."""
        self.read_lock = self._between_steps
        try:
            yield
        finally:
            self.read_lock = self._file_lock

    def pause(self) -> None:
        """Let a waiting read run. No statement may be unfinished. Raises apsw.Error."""
        if not self.is_running:
            return
        self._between_steps.release()
        self._between_steps.acquire()
        # After some errors of a read, SQLite rolls back. The rest must not be stored by itself.
        if not self._connection.in_transaction:
            raise apsw.IOError("a failed read has ended the transaction")

    def steps[T](self, items: Iterable[T]) -> Iterator[Sequence[T]]:
        """Yield some items in parts, and pause after each."""
        for part in batched(items, limits.WRITE_STEP_ROWS, strict=False):
            yield part
            self.pause()
