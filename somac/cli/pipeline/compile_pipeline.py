"""The pipeline from a path to a runnable program: load, validate, generate and import."""

from __future__ import annotations

import os
from dataclasses import replace
from functools import cached_property
from pathlib import Path
from typing import NamedTuple

from somart.core.base.lazy_dataclass import Frozen
lazy from somart.core.txn.program import ProgramSpec

from ...frontend.base.gc_pause import gc_paused
from ...frontend.diagnostics import Diagnostic, Severity
from ...frontend.program import Program
from ...input_files import Digests
from ...resolve.code.python_modules import python_inputs
from ..base.terminal import progress, report_diagnostics
from .module_cache import load_incrementally
from .proof_store import sources_digest
from .result_cache import TemplateCache
lazy from ...check import check
lazy from ...codegen import generate, modules_of
lazy from ...codegen.python.templates import cache_templates_in
lazy from ...codegen.reuse.cell_cache import CellCache
lazy from ...compiled_program import CompiledModules, Purpose
lazy from ...load import LoadResult
lazy from ...manifest import Manifest, load_manifest
lazy from ...reports.promises import promise_texts
lazy from ...resolve.stored.stored_names import without_former_names
lazy from .program_store import Compilation, CompiledProgram, ProgramStore


class Origin(NamedTuple):
    """A program and its manifest as they were read."""

    program: Program
    manifest: Manifest
    inputs: Digests
    store: ProgramStore


class CompilationUnit(Frozen):
    """A loaded program and its manifest. Without an `origin`, nothing of it is cached."""

    path: Path
    program: Program
    manifest: Manifest
    origin: Origin | None = None

    @property
    def is_original(self) -> bool:
        """Whether this is what its store is for, and neither a copy nor a rewritten program."""
        origin = self.origin
        if origin is None or Path(origin.store.path) != self.path:
            return False
        return origin.program is self.program and origin.manifest is self.manifest

    @cached_property
    def cached(self) -> Compilation | None:
        """The result of an earlier command that had the same inputs."""
        if self.origin and self.is_original and (earlier := self.origin.store.complete()):
            return earlier if earlier.inputs == self.origin.inputs else None
        return None

    @cached_property
    def errors(self) -> tuple[Diagnostic, ...]:
        """The errors that keep the program from running."""
        return () if self.cached else _errors_of(self)

    @cached_property
    def spec(self) -> ProgramSpec:
        """The program, compiled in memory."""
        return compile_in_memory(self)


@gc_paused()
def read(
    path: str, also: tuple[Path, ...] = (), store: ProgramStore | None = None
) -> CompilationUnit | None:
    """Load a program and its manifest, and print any diagnostics. Return None on errors.

    A temporary copy of another revision takes the `store` of the program that it is a copy of.
    """
    store = store or ProgramStore(path, also)
    return unit_of(path, load_incrementally(path, also, copy_of=store.path), store)


def unit_of(path: str, loaded: LoadResult, store: ProgramStore) -> CompilationUnit | None:
    """Add the manifest to a loaded program, and print any diagnostics. Return None on errors."""
    if report_diagnostics(loaded.diagnostics) or (program := loaded.program) is None:
        return None
    manifest, diagnostics = load_manifest(path)
    if report_diagnostics(diagnostics):
        return None
    inputs = program.inputs | python_inputs(program)
    origin = Origin(program, manifest, inputs, store)
    return CompilationUnit(Path(path), program, manifest, origin)


@gc_paused()
def read_runnable(path: str, also: tuple[Path, ...] = ()) -> CompilationUnit | None:
    """Load a program and apply the checks that are required to run it. Return None on errors."""
    return runnable(read(path, also))


def runnable(unit: CompilationUnit | None) -> CompilationUnit | None:
    """Return `unit` if it can run. Otherwise print its errors."""
    if unit is None or report_diagnostics(unit.errors):
        return None
    return unit


@gc_paused()
def _errors_of(unit: CompilationUnit) -> tuple[Diagnostic, ...]:
    diagnostics = check(unit.program, unit.manifest, warns=False)
    return tuple(one for one in diagnostics if one.severity is Severity.ERROR)


def static_folder(unit: CompilationUnit) -> Path:
    """Return the `/static/` folder: `[serve] static` or `static`, relative to the source."""
    return unit.path.parent / (unit.manifest.serve.static or "static")


def compile_in_memory(unit: CompilationUnit) -> ProgramSpec:
    """Generate a program's modules and import them without writing any files."""
    return compile_modules(unit).load()


def compile_for_models(unit: CompilationUnit) -> ProgramSpec:
    """Compile a program for a tool that compares its rows with its source, so without `was`."""
    return compile_in_memory(replace(unit, program=without_former_names(unit.program)))


@gc_paused()
def compile_for_schema(unit: CompilationUnit) -> ProgramSpec:
    """Return a spec that has the program's schema, and may lack all of its code."""
    if unit.cached:
        return unit.spec
    cache_templates_in(TemplateCache())
    with progress("compiling"):
        generated = generate(unit.program, unit.manifest, runtime="somart", purpose=Purpose.SCHEMA)
    return modules_of(generated).load()


def compile_modules(unit: CompilationUnit) -> CompiledModules:
    """Return a program's modules."""
    return compile_program(unit).modules


@gc_paused()
def compile_program(unit: CompilationUnit) -> CompiledProgram:
    """Return a compiled program. Only the cells that differ from the cached ones are lowered."""
    if unit.cached:
        return unit.cached.program
    if unit.origin is None or not os.path.isfile(unit.path):  # a pipe cannot be read twice
        return _compilation(unit, [], Purpose.ANY_BACKEND).program
    stores, purpose = [unit.origin.store], unit.origin.store.purpose
    if not unit.is_original:
        stores.insert(0, ProgramStore(stores[0].path, purpose=purpose, variant="other"))
    compilation = _compilation(unit, [store.latest for store in stores if store.latest], purpose)
    if unit.is_original and not any(error.severity is Severity.ERROR for error in unit.errors):
        compilation = _with_check(compilation, unit.origin)
    stores[0].save(compilation)
    return compilation.program


def _compilation(
    unit: CompilationUnit, earlier: list[Compilation], purpose: Purpose
) -> Compilation:
    cache_templates_in(TemplateCache())
    cache = CellCache({**version.cells for version in earlier})
    with progress("compiling"):
        generated = generate(
            unit.program, unit.manifest, runtime="somart", cache=cache, purpose=purpose
        )
        latest = earlier[0].program.modules if earlier else None
        modules = modules_of(generated).with_bytecode(latest)
        promises = {cell.name: promise_texts(cell) for cell in unit.program.live}
    static, digest = str(static_folder(unit)), sources_digest(unit.program, unit.manifest)
    return Compilation(CompiledProgram(modules, promises, static, digest), cache.used)


def _with_check(compilation: Compilation, origin: Origin) -> Compilation:
    """Add what a later command needs to skip the check."""
    return compilation._replace(inputs=origin.inputs, test_files=[*map(str, origin.store.also)])
