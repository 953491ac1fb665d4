"""From a path to a program that can run: load, refuse what cannot work, generate, import."""

from __future__ import annotations

from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from ..frontend.load import load
from ..frontend.program import Program
from .check import with_suggestions
from .result_cache import TemplateCache
from .terminal import progress, report_diagnostics

if TYPE_CHECKING:
    from somart.model.program_spec import ProgramSpec

    from ..compiled_program import CompiledModules
    from ..manifest import Manifest


@dataclass(frozen=True)
class CompilationUnit:
    """A program that was read, with its manifest. `remarked`: something was said about them."""

    path: Path
    program: Program
    manifest: Manifest
    remarked: bool = False


def read(path: str) -> CompilationUnit | None:
    """Loads a program and its manifest; reports what is wrong with them and gives None."""
    from ..manifest import load_manifest

    loaded = load(path)
    if report_diagnostics(with_suggestions(loaded)) or loaded.program is None:
        return None
    manifest, diagnostics = load_manifest(path)
    if report_diagnostics(diagnostics):
        return None
    return CompilationUnit(
        Path(path), loaded.program, manifest, bool(loaded.diagnostics or diagnostics)
    )


def read_runnable(path: str) -> CompilationUnit | None:
    """Loads a program and refuses `[native]` handlers that are not native (core §6), an `each` or a
    `later` that cannot be carried out, times of the calendar that never come, and handlers that
    would be open because what says who may call them is wrong.

    Warns of handlers that are defined twice (core §2.2), and of misspelt properties of slots.
    """
    from ..check.duplicate_declarations import duplicate_handlers
    from ..check.each_loops import step_errors
    from ..check.jobs import later_errors
    from ..check.native_handlers import native_errors
    from ..check.schedules import time_errors
    from ..check.slot_properties import misspelt_on_slots
    from ..check.unknown_annotations import access_errors

    unit = read(path)
    if unit is None:
        return None
    program = unit.program
    errors = (*native_errors(program), *step_errors(program), *later_errors(program))
    errors += (*time_errors(program), *access_errors(program))
    if report_diagnostics(errors):
        return None
    warnings = (*duplicate_handlers(program), *misspelt_on_slots(program))
    report_diagnostics(warnings)
    return replace(unit, remarked=True) if errors or warnings else unit


def static_folder(unit: CompilationUnit) -> Path:
    """The folder behind `/static/`: `[serve] static`, else `static`, beside the source."""
    return unit.path.parent / (unit.manifest.serve.static or "static")


def compile_in_memory(unit: CompilationUnit) -> ProgramSpec:
    """Generates a program's modules and imports them without writing a file."""
    return compile_modules(unit).load()


def compile_modules(unit: CompilationUnit) -> CompiledModules:
    """Generates them."""
    from ..codegen import generate, modules_of
    from ..codegen.templates import cache_templates_in

    cache_templates_in(TemplateCache())
    with progress("compiling"):
        return modules_of(generate(unit.program, unit.manifest, runtime="somart"))
