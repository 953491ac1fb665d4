"""Change detection for the files of a program, used by `--watch`."""

import os
import time
from contextlib import suppress
from importlib.util import cache_from_source
from pathlib import Path

from somart.core.base.source_digests import program_files_in
from somart.core.validation.env_file import FILE as ENV_FILE

from ...frontend.manifest_file import MANIFEST
from ...input_files import changed_paths
from ...load import LoadResult
from ...resolve.code.python_modules import watched_files

POLL_SECONDS = 0.2
_MISSING, _FOLDER, _OUTDATED = 0, -1, -2  # in place of a modification time


class FileWatcher:
    """Polls the modification times of a program's files, including new ones in imported folders."""

    def __init__(self, loaded: LoadResult, env_file: str = ENV_FILE) -> None:
        """Watch the inputs of a load. A change that was saved during the load counts too."""
        self._paths = list(map(Path, loaded.inputs))
        projects = [path.parent for path in self._paths if path.name == MANIFEST]
        self._paths += (folder / env_file for folder in (*projects, Path()))
        if loaded.program is not None:
            self._paths += watched_files(loaded.program)
        self._times = self._read()
        self._times.update((Path(path), _OUTDATED) for path in changed_paths(loaded.inputs))

    def _read(self) -> dict[Path, int]:
        times = {}
        for path in self._paths:
            if os.path.isdir(path):  # its own time also changes with an editor's swap files
                times[path] = _FOLDER
                times.update((file, _modified(file)) for file in program_files_in(path))
            else:
                times[path] = _modified(path)
        return times

    def changed(self) -> str:
        """Sleep one interval, then return the names of the files changed since the last call."""
        time.sleep(POLL_SECONDS)
        before, self._times = self._times, self._read()
        files = [file for file, at in self._times.items() if at != before.get(file)]
        for file in files:
            _remove_bytecode(file)
        return ", ".join(map(str, files))


def _remove_bytecode(file: Path) -> None:
    """Python would reuse it after an edit that keeps the size and comes within the same second."""
    if file.suffix == ".py":
        with suppress(OSError):
            os.remove(cache_from_source(str(file)))


def _modified(path: Path) -> int:
    try:
        return path.stat().st_mtime_ns
    except OSError:
        return _MISSING
