"""Whether the files of a program have changed, for commands with `--watch`."""

from __future__ import annotations

import time
from pathlib import Path

from ..resolve.python_modules import own_files
from .compile_pipeline import CompilationUnit
from .source_discovery import MANIFEST

POLL_SECONDS = 0.5


class FileWatcher:
    """The files of a program as they were when it was last read."""

    def __init__(self, path: str, unit: CompilationUnit | None) -> None:
        """`unit` is None for a program that cannot be read: its main file alone is watched."""
        self._times = {file: _modified(file) for file in _files_of(path, unit)}

    def changed(self) -> str:
        """The names of files that have changed since the last call, after a pause; empty if none
        has."""
        time.sleep(POLL_SECONDS)
        before, self._times = self._times, {file: _modified(file) for file in self._times}
        return ", ".join(str(file) for file in before if before[file] != self._times[file])


def _files_of(path: str, unit: CompilationUnit | None) -> list[Path]:
    if unit is None:
        return [Path(path)]
    sources = (Path(source.path) for source in unit.program.sources)
    return [*sources, unit.path.parent / MANIFEST, *own_files(unit.program)]


def _modified(path: Path) -> int:
    try:
        return path.stat().st_mtime_ns
    except OSError:
        return 0
