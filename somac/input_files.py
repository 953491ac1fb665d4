"""The state of the files and folders that a program is loaded from.

This module does not import the compiler, so a cache can be validated without it.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

from somart.core.base.source_digests import SOURCE_SUFFIX, digest_of

Digests = dict[str, str | None]
"""Digests by path. None stands for a path that is missing or cannot be read."""


def changed_paths(digests: Digests) -> list[str]:
    """Return the paths that no longer have the given digests."""
    return [path for path, digest in digests.items() if digest_of(path) != digest]


def access_path(program: str | Path) -> Path:
    """Return the path of a program's access file. Several programs may share a directory."""
    return Path(program).with_suffix(".access.toml")


def sources_below(root: Path) -> Iterator[Path]:
    """Yield the source files in and below `root`, except hidden files and installed packages."""
    for parent, folders, files in os.walk(root):
        folders[:] = [name for name in sorted(folders) if not _is_third_party(Path(parent, name))]
        names = (name for name in sorted(files) if name.endswith(SOURCE_SUFFIX) and name[0] != ".")
        yield from filter(Path.is_file, (Path(parent, name) for name in names))


def _is_third_party(folder: Path) -> bool:
    if folder.name.startswith(".") or folder.name == "node_modules":
        return True
    return os.path.exists(folder / "pyvenv.cfg")  # a virtual environment may have any name
