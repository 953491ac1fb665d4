"""Digests of the files and folders that a program is compiled from."""

import hashlib
import os
from pathlib import Path

SOURCE_SUFFIX = ".cell"
CATALOGUE_SUFFIX = ".po"


def digest_of(path: str | Path) -> str | None:
    """Return the digest of a file's content, or of the names of a program's files in a folder."""
    try:
        if os.path.isdir(path):
            names = b"\0".join(os.fsencode(file.name) for file in program_files_in(Path(path)))
            return f"folder {hashlib.sha256(names).hexdigest()}"
        if not os.path.isfile(path):  # reading a pipe would consume it
            return None
        with open(path, "rb") as file:
            return hashlib.file_digest(file, "sha256").hexdigest()
    except OSError:
        return None


def sources_in(folder: Path) -> list[Path]:
    """Return the files that an import of `folder` loads, sorted by name."""
    return sorted(filter(Path.is_file, folder.glob(f"*{SOURCE_SUFFIX}")))


def program_files_in(folder: Path) -> list[Path]:
    """Return the sources of a folder, and then its catalogues."""
    return [*sources_in(folder), *sorted(folder.glob(f"*{CATALOGUE_SUFFIX}"))]
