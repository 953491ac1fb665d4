"""The versions of a program under `--watch`."""

import gc
from dataclasses import replace

from ...kept_program import KeptProgram
from ...load import LoadResult
from .compile_pipeline import CompilationUnit, unit_of
from .module_cache import load_incrementally
from .program_store import ProgramStore

_QUIET_POLLS = 5
"""After so many polls without a change, a new server has usually started."""
_UNCOLLECTED_VERSIONS = 3


class WatchedProgram:
    """Gives each version the analyses and the code of the previous one that are still valid.

    It also collects the garbage, so the automatic collector should be paused.
    """

    def __init__(self, store: ProgramStore) -> None:
        self.store = store
        self._kept = KeptProgram()
        self._uncollected_versions = self._polls = 0
        self._has_new_program = False
        """Whether the program has been analysed anew since the last collection."""

    def load(self) -> LoadResult:
        """Load the current version of the files."""
        self._uncollected_versions += 1
        self._polls = 0
        return load_incrementally(self.store.path, self.store.also, pages=self._kept.pages)

    def unit(self, loaded: LoadResult) -> CompilationUnit | None:
        """Do what `unit_of` does. Earlier units must not be used any more."""
        program = loaded.program and self._kept.updated(loaded.program)
        if self._kept.is_edited:
            self.store.is_shared = False  # no other command relies on what a watcher has kept
        else:
            self._has_new_program = True
        return unit_of(self.store.path, replace(loaded, program=program), self.store)

    def before_poll(self) -> None:
        """Collect the garbage if nobody is waiting, or there is much. That may take seconds."""
        self._polls += 1
        if self._polls == _QUIET_POLLS or self._uncollected_versions >= _UNCOLLECTED_VERSIONS:
            self.collect_garbage()
        elif self._polls > _QUIET_POLLS:
            gc.collect(0)  # what the last poll has left

    def collect_garbage(self) -> None:
        """Free the earlier versions. Visiting the kept one each time would cost a whole edit."""
        if self._has_new_program:
            gc.unfreeze()
            gc.collect()
            gc.freeze()
        else:
            gc.collect()
        self._uncollected_versions, self._has_new_program = 0, False
