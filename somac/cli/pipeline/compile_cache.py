"""Cache of the compiled program for `soma serve`, keyed by file contents.

A restart with unchanged files skips the compiler, whose import dominates the startup time.
"""

from __future__ import annotations

import json
import os
import sys
from dataclasses import asdict, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from somart.core.model.program_spec import CellEvidence
from somart.core.txn.program import ProgramSpec

from ...compiled_program import CompiledModules
from .result_cache import load_cached, store_cached

if TYPE_CHECKING:
    from .compile_pipeline import CompilationUnit

FORM = f"serve {sys.version}"
_HANDED_OVER = "SOMA_WATCH_PROGRAM"


class CompiledProgram(NamedTuple):
    """A compiled program, its check results for the dashboard, and its `/static/` folder."""

    modules: CompiledModules
    evidence: dict[str, CellEvidence]
    static: str

    def spec(self) -> ProgramSpec:
        """Import the modules and return the program's spec."""
        return replace(self.modules.load(), evidence=self.evidence)


def load_compiled(path: str) -> CompiledProgram | None:
    """Return the program at `path`, cached or compiled. Print errors and return None on failure."""
    if cached := _restored(load_cached(path, FORM, whole=True)):
        return cached
    from .compile_pipeline import read_runnable

    unit = read_runnable(path)
    return None if unit is None else compile_and_cache(path, unit)


def compile_and_cache(path: str, unit: CompilationUnit) -> CompiledProgram:
    """Compile a program. One with warnings is not cached, so that every start prints them."""
    from .compile_pipeline import compile_modules, static_folder
    from .dashboard_proofs import evidence_of

    program = CompiledProgram(
        compile_modules(unit), evidence_of(unit.program), str(static_folder(unit))
    )
    if not unit.remarked:
        store_cached(path, FORM, unit.program.inputs, _as_data(program), whole=True)
    return program


def hand_over(program: CompiledProgram, file: Path) -> dict[str, str]:
    """Write a program to a private file, and return the environment with which a server runs it.

    The cache cannot do this, because it may be unwritable and does not take every program.
    """
    file.write_text(json.dumps(_as_data(program)), "utf-8")
    return {**os.environ, _HANDED_OVER: str(file)}


def inherited_program() -> CompiledProgram | None:
    """Return the program that the watcher of this server has compiled, if it has a watcher."""
    file = os.environ.pop(_HANDED_OVER, "")
    return _restored(json.loads(Path(file).read_bytes())) if file else None


def _as_data(program: CompiledProgram) -> dict[str, object]:
    evidence = {name: asdict(cell) for name, cell in program.evidence.items()}
    return {"modules": program.modules, "evidence": evidence, "static": program.static}


def _restored(data: Any) -> CompiledProgram | None:
    """Rebuild a program from cached JSON, restoring tuples. Return None if it is malformed."""
    try:
        texts, lines, sources, stages = data["modules"]
        modules = CompiledModules(texts, _rows(lines), sources, _rows(stages))
        evidence = {name: _evidence(**fields) for name, fields in data["evidence"].items()}
        return CompiledProgram(modules, evidence, data["static"])
    except (TypeError, ValueError, KeyError, AttributeError):
        return None


def _rows(table: Any) -> dict[str, list[Any]]:
    return {name: list(map(tuple, rows)) for name, rows in table.items()}


def _evidence(unbounded: list[str], promises: list[str], **others: Any) -> CellEvidence:
    return CellEvidence(unbounded=tuple(unbounded), promises=tuple(promises), **others)
