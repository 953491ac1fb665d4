"""Cache of the compiled program for `soma serve`, keyed by file contents.

A restart with unchanged files skips the compiler, whose import dominates the startup time.
"""

from __future__ import annotations

import sys
from dataclasses import asdict, replace
from typing import Any, NamedTuple

from somart.core.model.program_spec import CellEvidence
from somart.core.txn.program import ProgramSpec

from ..compiled_program import CompiledModules
from .result_cache import digests_read, load_cached, manifest_digest, store_with_digests

FORM = f"serve {sys.version}"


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
    return _restored(load_cached(path, FORM, whole=True)) or _compile(path)


def _compile(path: str) -> CompiledProgram | None:
    """Compile the program and cache the result.

    A program with warnings is not cached, so that they are printed at every start. Neither is one
    from a pipe, which cannot be read twice.
    """
    from .compile_pipeline import compile_modules, read_runnable, static_folder
    from .dashboard_proofs import evidence_of

    manifest = manifest_digest(path)
    unit = read_runnable(path)
    if unit is None:
        return None
    found = CompiledProgram(
        compile_modules(unit), evidence_of(unit.program), str(static_folder(unit))
    )
    if manifest is not None and not unit.remarked and unit.path.is_file():
        evidence = {name: asdict(one) for name, one in found.evidence.items()}
        data = {"modules": found.modules, "evidence": evidence, "static": found.static}
        store_with_digests(
            path, FORM, digests_read(found.modules.sources) | manifest, data, whole=True
        )
    return found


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
