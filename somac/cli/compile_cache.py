"""The program that `serve` runs. It is kept by content, so that the next start with the same files
does without the compiler: importing that takes longer than all the rest."""

from __future__ import annotations

import sys
from dataclasses import asdict, replace
from typing import Any, NamedTuple

from somart.model.program_spec import CellEvidence, ProgramSpec

from ..compiled_program import CompiledModules
from .result_cache import digests_read, load_cached, manifest_digest, store_with_digests

FORM = f"serve {sys.version}"


class CompiledProgram(NamedTuple):
    """A program, what the dashboard shows of it, and the folder behind `/static/`."""

    modules: CompiledModules
    evidence: dict[str, CellEvidence]
    static: str

    def spec(self) -> ProgramSpec:
        """The program, imported."""
        return replace(self.modules.load(), evidence=self.evidence)


def load_compiled(path: str) -> CompiledProgram | None:
    """The program in this file; None when it cannot run, and why has been told."""
    return _restored(load_cached(path, FORM, whole=True)) or _compile(path)


def _compile(path: str) -> CompiledProgram | None:
    """A program with warnings is not kept: they are to be seen at each start. Nor is one from a
    pipe, which cannot be read twice."""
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
    """Of JSON, which has no tuples. None for anything but what `_compile` has kept."""
    try:
        texts, lines, sources = data["modules"]
        places = {name: [tuple(place) for place in some] for name, some in lines.items()}
        evidence = {name: _evidence(**fields) for name, fields in data["evidence"].items()}
        return CompiledProgram(CompiledModules(texts, places, sources), evidence, data["static"])
    except (TypeError, ValueError, KeyError, AttributeError):
        return None


def _evidence(unbounded: list[str], promises: list[str], **others: Any) -> CellEvidence:
    return CellEvidence(unbounded=tuple(unbounded), promises=tuple(promises), **others)
