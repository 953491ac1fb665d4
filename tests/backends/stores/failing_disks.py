"""A file system with injectable failures, used by databases opened while it is the default."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import apsw

Fault = Callable[[str, Path, int], Exception | None]
"""From an operation (`sync`, `write`), a file and where what is written ends: the error."""


class _File(apsw.VFSFile):
    def __init__(self, disk: FailingDisk, name: Any, flags: list[int]) -> None:
        self._disk = disk
        self._path = Path(name.filename() if hasattr(name, "filename") else str(name))
        super().__init__("unix", name, flags)

    def xSync(self, flags: int) -> None:
        """A failed sync leaves the data in the page cache, and it may still reach the disk."""
        super().xSync(flags)
        self._disk.check("sync", self._path, 0)

    def xWrite(self, data: bytes, offset: int) -> None:
        self._disk.check("write", self._path, offset + len(data))
        super().xWrite(data, offset)


class FailingDisk(apsw.VFS):
    """`fault` is asked before each write and after each sync."""

    def __init__(self) -> None:
        self.fault: Fault = healthy
        super().__init__("failing", "unix", makedefault=True)

    def xOpen(self, name: Any, flags: list[int]) -> _File:
        return _File(self, name, flags)

    def check(self, what: str, file: Path, end: int) -> None:
        error = self.fault(what, file, end)
        if error is not None:
            raise error


@contextmanager
def failing_disk() -> Iterator[FailingDisk]:
    """Put databases opened within the block on a failing disk. Close them within it, too."""
    disk = FailingDisk()
    try:
        yield disk
    finally:
        disk.unregister()


def healthy(_what: str, _file: Path, _end: int) -> None:
    """No fault."""


def full() -> Exception:
    """No room."""
    return _coded(apsw.FullError("database or disk is full"), apsw.SQLITE_FULL)


def broken() -> Exception:
    """The device has an error."""
    return _coded(apsw.IOError("disk I/O error"), apsw.SQLITE_IOERR_FSYNC)


def _coded(error: Any, code: int) -> Exception:
    error.extendedresult = code
    return error
