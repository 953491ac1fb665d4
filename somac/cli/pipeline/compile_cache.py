"""Starts an unchanged program without the compiler, whose import alone would dominate the time."""

from pathlib import Path

from ...compiled_program import Purpose
from ...input_files import changed_paths
from .program_store import CompiledProgram, ProgramStore
lazy from .compile_pipeline import compile_program, read, runnable


def load_compiled(
    path: str, also: tuple[Path, ...] = (), purpose: Purpose = Purpose.ANY_BACKEND
) -> CompiledProgram | None:
    """Return the program at `path`, cached or compiled. Print errors and return None on failure."""
    store = ProgramStore(path, also, purpose)
    if (cached := store.complete()) and not changed_paths(cached.inputs or {}):
        return cached.program
    unit = runnable(read(path, also, store))
    return None if unit is None else compile_program(unit)
