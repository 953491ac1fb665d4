"""The versions of a program under `--watch`."""

import gc
from dataclasses import replace

from ...kept_program import KeptProgram
from ...load import LoadResult
from .compile_pipeline import CompilationUnit, unit_of
from .module_cache import load_incrementally
from .program_store import ProgramStore


class WatchedProgram:
    """Gives each version the analyses and the code of the previous one that are still valid."""

    def __init__(self, store: ProgramStore) -> None:
        self.store = store
        self._kept = KeptProgram()

    def load(self) -> LoadResult:
        """Load the current version of the files."""
        return load_incrementally(self.store.path, self.store.also, pages=self._kept.pages)

    def unit(self, loaded: LoadResult) -> CompilationUnit | None:
        """Do what `unit_of` does. Earlier units must not be used any more."""
        program = loaded.program and self._kept.updated(loaded.program)
        if self._kept.is_edited:
            self.store.is_shared = False  # no other command relies on what a watcher has kept
        return unit_of(self.store.path, replace(loaded, program=program), self.store)

    def collect_garbage(self) -> None:
        """Free the earlier versions. Visiting the kept one each time would cost a whole edit."""
        if self._kept.is_edited:
            gc.collect()
        else:
            gc.unfreeze()
            gc.collect()
            gc.freeze()
