"""What the file of some indexes may lack, for the next process if this one is killed.

Records are appended before the commits that they belong to are stored, and never synced: like the
indexes, they are trusted only as long as the computer runs. A record says which rows may have moved
in the indexes, not that they have. So it needs no transaction in common with the data.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from ..base.atomic_files import private_opener

_LENGTH = 8
"""Bytes before each record, which say how long it is."""


class IndexLog:
    """The log at a path, which is made if it is missing. All of it may raise OSError."""

    def __init__(self, path: Path) -> None:
        # Only here: see `cached_row.py`. JSON has no infinities, which are places, too.
        import msgspec

        self._encode = msgspec.msgpack.Encoder().encode
        self._file = open(path, "ab", buffering=0, opener=private_opener)  # noqa: SIM115

    @property
    def size(self) -> int:
        """In bytes."""
        return os.fstat(self._file.fileno()).st_size

    def append(self, record: Any) -> None:
        """When it returns, a process that comes after this one finds the record."""
        data = self._encode(record)
        data = len(data).to_bytes(_LENGTH) + data
        while (written := self._file.write(data)) < len(data):
            data = data[written:]

    def clear(self) -> None:
        """Forgets all records."""
        os.ftruncate(self._file.fileno(), 0)

    def close(self) -> None:
        """Leaves the file as it is."""
        self._file.close()


def records(path: Path) -> Iterator[Any]:
    """Those of a log. Of one that was cut off, the commits were not stored: it is left out. Raises
    OSError, and ValueError for what is no log."""
    import msgspec

    with path.open("rb") as file:
        left = os.fstat(file.fileno()).st_size
        while (left := left - _LENGTH) >= 0:
            length = int.from_bytes(file.read(_LENGTH))
            if (left := left - length) >= 0:
                yield msgspec.msgpack.decode(file.read(length))
