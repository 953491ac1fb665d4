"""Helpers for the runtime's own files: owner-only permissions and crash-safe atomic writes."""

import errno
import os
from pathlib import Path

from .system import sync_file

_OWNER = 0o600
_OWNER_FOLDER = 0o700


def private_opener(path: str, flags: int) -> int:
    """Open a file, creating it with owner-only permissions. For use as the `opener` of `open`."""
    return os.open(path, flags, _OWNER)


def make_private(path: Path) -> None:
    """Remove all group and other permissions from a file. Raises OSError."""
    if path.stat().st_mode & 0o077:
        path.chmod(_OWNER)


def make_folder(folder: Path) -> None:
    """Create an owner-only directory and its parents. An existing directory keeps its permissions.

    Raises OSError, including when the path exists but is not a directory.
    """
    if not folder.is_dir():
        folder.parent.mkdir(parents=True, exist_ok=True)
        folder.mkdir(_OWNER_FOLDER, exist_ok=True)
        sync_folder(folder.parent)


def write_atomic(path: Path, content: bytes) -> None:
    """Write a file atomically, so that a power failure cannot leave it partial. Raises OSError."""
    fresh = path.with_name(f".{path.name}.new")
    with open(fresh, "wb", opener=private_opener) as out:
        out.write(content)
        out.flush()
        sync_file(out.fileno())
    fresh.replace(path)
    sync_folder(path.parent)


def sync_folder(folder: Path) -> None:
    """Flush a directory's entries to disk, since syncing a file does not sync its name.

    Raises OSError if the disk fails. Like SQLite, this ignores directories that cannot be opened or
    synced, because some file systems do not support it.
    """
    try:
        handle = os.open(folder, os.O_RDONLY)
    except PermissionError:
        return
    try:
        sync_file(handle)
    except OSError as error:
        if error.errno not in (errno.EINVAL, errno.ENOTSUP):
            raise
    finally:
        os.close(handle)
