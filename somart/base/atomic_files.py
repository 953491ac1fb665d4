"""Files of the runtime's own: for their owner only, and whole or absent after a power failure."""

from __future__ import annotations

import errno
import os
from pathlib import Path

_OWNER = 0o600
_OWNER_FOLDER = 0o700


def private_opener(path: str, flags: int) -> int:
    """An `opener` for `open`: a file that it makes can be read by its owner only."""
    return os.open(path, flags, _OWNER)


def make_private(path: Path) -> None:
    """Takes a file's rights from everybody but its owner. Raises OSError."""
    if path.stat().st_mode & 0o077:
        path.chmod(_OWNER)


def make_folder(folder: Path) -> None:
    """Makes a folder for its owner only, with those above it; one that exists keeps its rights.

    Raises OSError, also when there is something else of that name.
    """
    if not folder.is_dir():
        folder.parent.mkdir(parents=True, exist_ok=True)
        folder.mkdir(_OWNER_FOLDER, exist_ok=True)
        sync_folder(folder.parent)


def write_atomic(path: Path, content: bytes) -> None:
    """Writes a file that has all of its content as soon as it has its name, also when the power
    fails. Raises OSError."""
    fresh = path.with_name(f".{path.name}.new")
    with open(fresh, "wb", opener=private_opener) as out:
        out.write(content)
        out.flush()
        os.fsync(out.fileno())
    fresh.replace(path)
    sync_folder(path.parent)


def sync_folder(folder: Path) -> None:
    """Returns when the names in a folder are on disk: syncing a file does not include its name.

    Raises OSError when the disk fails; folders that cannot be opened or synced are left alone, as
    SQLite does: some file systems have no such thing.
    """
    try:
        handle = os.open(folder, os.O_RDONLY)
    except PermissionError:
        return
    try:
        os.fsync(handle)
    except OSError as error:
        if error.errno not in (errno.EINVAL, errno.ENOTSUP):
            raise
    finally:
        os.close(handle)
