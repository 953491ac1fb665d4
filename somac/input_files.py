"""The state of the files and folders that a program is loaded from.

This module does not import the compiler, so a cache can be validated without it.
"""

from __future__ import annotations

import hashlib
import os
from collections.abc import Iterator
from pathlib import Path

Digests = dict[str, str | None]
"""Digests by path. None stands for a path that is missing or cannot be read."""

_SUFFIX = ".cell"


def digest_of(path: str | Path) -> str | None:
    """Return the digest of a file's content, or of the names of a folder's source files."""
    try:
        if os.path.isdir(path):
            names = b"\0".join(os.fsencode(file.name) for file in sources_in(Path(path)))
            return f"folder {hashlib.sha256(names).hexdigest()}"
        if not os.path.isfile(path):  # reading a pipe would consume it
            return None
        with open(path, "rb") as file:
            return hashlib.file_digest(file, "sha256").hexdigest()
    except OSError:
        return None


def changed_paths(digests: Digests) -> list[str]:
    """Return the paths that no longer have the given digests."""
    return [path for path, digest in digests.items() if digest_of(path) != digest]


def access_path(program: str | Path) -> Path:
    """Return the path of a program's access file. Several programs may share a directory."""
    return Path(program).with_suffix(".access.toml")


def sources_in(folder: Path) -> list[Path]:
    """Return the files that an import of `folder` loads, sorted by name."""
    return sorted(filter(Path.is_file, folder.glob(f"*{_SUFFIX}")))


def sources_below(root: Path) -> Iterator[Path]:
    """Yield the source files in and below `root`, except hidden files and installed packages."""
    for parent, folders, files in os.walk(root):
        folders[:] = [name for name in sorted(folders) if not _is_third_party(Path(parent, name))]
        names = (name for name in sorted(files) if name.endswith(_SUFFIX) and name[0] != ".")
        yield from filter(Path.is_file, (Path(parent, name) for name in names))


def _is_third_party(folder: Path) -> bool:
    if folder.name.startswith(".") or folder.name == "node_modules":
        return True
    return os.path.exists(folder / "pyvenv.cfg")  # a virtual environment may have any name
