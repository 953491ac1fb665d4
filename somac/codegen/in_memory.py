"""Loads generated modules into a synthetic package, to run a program without writing files."""

from functools import cache

lazy from somart.core.txn.program import ProgramSpec

from ..compiled_program import CompiledModules
from ..frontend.source import Source
from .generate import GeneratedProgram


def load_in_memory(generated: GeneratedProgram) -> ProgramSpec:
    """Compile and execute the modules under a unique package name. They remain importable."""
    return modules_of(generated).load()


def modules_of(generated: GeneratedProgram) -> CompiledModules:
    """Return the modules, line tables and sources of a generated program as plain data."""

    @cache  # many lines have one location
    def located(source: Source, offset: int) -> tuple[str, int, int]:
        return source.path, *source.position(offset)

    lines = {
        module.filename: [(line, *located(x.source, x.start)) for line, x in module.lines]
        for module in generated.modules
    }
    stages = {
        module.filename: [(*extent, *located(x.source, x.start)) for extent, x in module.stages]
        for module in generated.modules
    }
    texts = {module.filename: module.text for module in generated.modules}
    sources = {source.path: source.text for source in generated.sources}
    return CompiledModules({**texts, **generated.data_files}, lines, sources, stages)
