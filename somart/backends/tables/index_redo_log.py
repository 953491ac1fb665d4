"""The redo log that lets the next process repair an index file after a crash.

Records are appended before their commits are stored, and are never synced: like the indexes, they
are trusted only until the machine reboots. A record lists rows whose index entries may have
changed, without claiming that they did, so it need not share a transaction with the data.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from ...base.atomic_files import private_opener

_LENGTH = 8
"""The size of each record's length prefix, in bytes."""


class IndexLog:
    """An append-only log file, created if it is missing. All methods may raise OSError."""

    def __init__(self, path: Path) -> None:
        # Imported lazily: see `cached_row.py`. JSON cannot encode the infinities in index keys.
        import msgspec

        self._encode = msgspec.msgpack.Encoder().encode
        self._file = open(path, "ab", buffering=0, opener=private_opener)  # noqa: SIM115

    @property
    def size(self) -> int:
        """The size of the log in bytes."""
        return os.fstat(self._file.fileno()).st_size

    def append(self, record: Any) -> None:
        """Append a record. Once this returns, the record survives a process crash."""
        data = self._encode(record)
        data = len(data).to_bytes(_LENGTH) + data
        while (written := self._file.write(data)) < len(data):
            data = data[written:]

    def clear(self) -> None:
        """Discard all records."""
        os.ftruncate(self._file.fileno(), 0)

    def close(self) -> None:
        """Close the file without deleting it."""
        self._file.close()


def records(path: Path) -> Iterator[Any]:
    """Yield the records of a log, skipping a truncated last one, whose commits were not stored.

    Raises OSError, or ValueError if the file is not a log.
    """
    import msgspec

    with path.open("rb") as file:
        left = os.fstat(file.fileno()).st_size
        while (left := left - _LENGTH) >= 0:
            length = int.from_bytes(file.read(_LENGTH))
            if (left := left - length) >= 0:
                yield msgspec.msgpack.decode(file.read(length))
