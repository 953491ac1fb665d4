"""The program that `serve` runs. It is kept by content, so that the next start with the same files
does without the compiler: importing that takes longer than all the rest."""

from __future__ import annotations

import sys
from dataclasses import asdict, replace
from typing import Any, NamedTuple

from somart.program.spec import Evidence, ProgramSpec

from ..modules import Modules
from .cache import digests_read, keep_digests, kept, manifest_digest

FORM = f"serve {sys.version}"


class Compiled(NamedTuple):
    """A program, what the dashboard shows of it, and the folder behind `/static/`."""

    modules: Modules
    evidence: dict[str, Evidence]
    static: str

    def spec(self) -> ProgramSpec:
        """The program, imported."""
        return replace(self.modules.load(), evidence=self.evidence)


def compiled(path: str) -> Compiled | None:
    """The program in this file; None when it cannot run, and why has been told."""
    return _restored(kept(path, FORM, whole=True)) or _compile(path)


def _compile(path: str) -> Compiled | None:
    """A program with warnings is not kept: they are to be seen at each start. Nor is one from a
    pipe, which cannot be read twice."""
    from .evidence import evidence_of
    from .pipeline import compile_modules, read_runnable, static_folder

    manifest = manifest_digest(path)
    unit = read_runnable(path)
    if unit is None:
        return None
    found = Compiled(compile_modules(unit), evidence_of(unit.program), str(static_folder(unit)))
    if manifest is not None and not unit.remarked and unit.path.is_file():
        evidence = {name: asdict(one) for name, one in found.evidence.items()}
        data = {"modules": found.modules, "evidence": evidence, "static": found.static}
        keep_digests(path, FORM, digests_read(found.modules.sources) | manifest, data, whole=True)
    return found


def _restored(data: Any) -> Compiled | None:
    """Of JSON, which has no tuples. None for anything but what `_compile` has kept."""
    try:
        texts, lines, sources = data["modules"]
        places = {name: [tuple(place) for place in some] for name, some in lines.items()}
        evidence = {name: _evidence(**fields) for name, fields in data["evidence"].items()}
        return Compiled(Modules(texts, places, sources), evidence, data["static"])
    except (TypeError, ValueError, KeyError, AttributeError):
        return None


def _evidence(unbounded: list[str], promises: list[str], **others: Any) -> Evidence:
    return Evidence(unbounded=tuple(unbounded), promises=tuple(promises), **others)
