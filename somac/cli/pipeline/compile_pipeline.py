"""The pipeline from a path to a runnable program: load, validate, generate and import."""

from __future__ import annotations

from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING

from ...frontend.base.gc_pause import gc_paused
from ...frontend.diagnostics import Diagnostic
from ...frontend.program import Program
from ..base.terminal import progress, report_diagnostics
from .module_cache import load_incrementally
from .result_cache import TemplateCache

if TYPE_CHECKING:
    from somart.core.txn.program import ProgramSpec

    from ...compiled_program import CompiledModules
    from ...load import LoadResult
    from ...manifest import Manifest


@dataclass(frozen=True)
class CompilationUnit:
    """A loaded program and its manifest. `remarked` is true if any diagnostics were printed."""

    path: Path
    program: Program
    manifest: Manifest
    remarked: bool = False

    @cached_property
    def errors(self) -> tuple[Diagnostic, ...]:
        """The errors that keep the program from running."""
        return _errors_of(self)

    @cached_property
    def spec(self) -> ProgramSpec:
        """The program, compiled in memory."""
        return compile_in_memory(self)


@gc_paused()
def read(path: str, also: tuple[Path, ...] = ()) -> CompilationUnit | None:
    """Load a program and its manifest, and print any diagnostics. Return None on errors."""
    return unit_of(path, load_incrementally(path, also))


def unit_of(path: str, loaded: LoadResult) -> CompilationUnit | None:
    """Add the manifest to a loaded program, and print any diagnostics. Return None on errors."""
    from ...manifest import load_manifest

    if report_diagnostics(loaded.diagnostics) or loaded.program is None:
        return None
    manifest, diagnostics = load_manifest(path)
    if report_diagnostics(diagnostics):
        return None
    return CompilationUnit(
        Path(path), loaded.program, manifest, bool(loaded.diagnostics or diagnostics)
    )


@gc_paused()
def read_runnable(path: str, also: tuple[Path, ...] = ()) -> CompilationUnit | None:
    """Load a program and apply the checks that are required to run it. Return None on errors."""
    return runnable(read(path, also))


def runnable(unit: CompilationUnit | None) -> CompilationUnit | None:
    """Return `unit` if it can run. Otherwise print its errors and return None.

    Warns about duplicate handlers and misspelled slot properties.
    """
    from ...check.names.duplicate_declarations import duplicate_handlers
    from ...check.storage.slot_properties import misspelt_on_slots

    if unit is None or report_diagnostics(unit.errors):
        return None
    warnings = (*duplicate_handlers(unit.program), *misspelt_on_slots(unit.program))
    report_diagnostics(warnings)
    return replace(unit, remarked=True) if unit.errors or warnings else unit


@gc_paused()
def _errors_of(unit: CompilationUnit) -> tuple[Diagnostic, ...]:
    """Return the errors that keep a program from running.

    In every edition, they include invalid `[native]` handlers, `each` loops, `later` statements and
    schedules, and invalid access annotations that would leave a handler open.
    """
    from ...check.contracts.enforced_rules import enforcement_errors
    from ...check.contracts.policies import policy_errors
    from ...check.contracts.settings import setting_errors
    from ...check.effects.each_loops import step_errors
    from ...check.effects.jobs import later_errors
    from ...check.effects.schedules import time_errors
    from ...check.handlers.native_handlers import native_errors
    from ...check.http.routes import route_errors
    from ...check.names.unknown_annotations import access_errors
    from ...check.storage.former_names import former_name_errors
    from ...check.storage.migrations import migration_errors

    program = unit.program
    errors = (*native_errors(program), *step_errors(program), *later_errors(program))
    errors += (*time_errors(program), *access_errors(program), *route_errors(program))
    errors += (*former_name_errors(program), *enforcement_errors(program), *policy_errors(program))
    errors += (*migration_errors(program, unit.manifest), *setting_errors(program))
    if program.has.resolved_names:
        from ...check.passes import trap_errors

        errors += tuple(one for one in trap_errors(program, unit.manifest) if one not in errors)
    return errors


def static_folder(unit: CompilationUnit) -> Path:
    """Return the `/static/` folder: `[serve] static` or `static`, relative to the source."""
    return unit.path.parent / (unit.manifest.serve.static or "static")


def compile_in_memory(unit: CompilationUnit) -> ProgramSpec:
    """Generate a program's modules and import them without writing any files."""
    return compile_modules(unit).load()


def compile_for_models(unit: CompilationUnit) -> ProgramSpec:
    """Compile a program for a tool that compares its rows with its source, so without `was`."""
    from ...resolve.stored.stored_names import without_former_names

    return compile_in_memory(replace(unit, program=without_former_names(unit.program)))


@gc_paused()
def compile_modules(unit: CompilationUnit) -> CompiledModules:
    """Generate a program's modules."""
    from ...codegen import generate, modules_of
    from ...codegen.python.templates import cache_templates_in

    cache_templates_in(TemplateCache())
    with progress("compiling"):
        return modules_of(generate(unit.program, unit.manifest, runtime="somart"))
