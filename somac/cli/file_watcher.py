"""Change detection for the files of a program, used by `--watch`."""

from __future__ import annotations

import time
from pathlib import Path

from ..load import load
from ..resolve.python_modules import own_files
from .compile_pipeline import CompilationUnit
from .source_discovery import MANIFEST

POLL_SECONDS = 0.5


class FileWatcher:
    """Polls the modification times of a program's files."""

    def __init__(
        self, path: str, unit: CompilationUnit | None, also: tuple[Path, ...] = ()
    ) -> None:
        """Watch the files of `unit`, or those that `path` names if it could not be loaded."""
        self._times = {file: _modified(file) for file in (*_files_of(path, unit), *also)}

    def changed(self) -> str:
        """Sleep one interval, then return the names of the files changed since the last call."""
        time.sleep(POLL_SECONDS)
        before, self._times = self._times, {file: _modified(file) for file in self._times}
        return ", ".join(str(file) for file in before if before[file] != self._times[file])


def _files_of(path: str, unit: CompilationUnit | None) -> list[Path]:
    if unit is None:
        return [Path(path), *map(Path, load(path).files), Path(path).parent / MANIFEST]
    sources = (Path(source.path) for source in unit.program.sources)
    return [*sources, unit.path.parent / MANIFEST, *own_files(unit.program)]


def _modified(path: Path) -> int:
    try:
        return path.stat().st_mtime_ns
    except OSError:
        return 0
