"""Programs that run without files: modules compiled into a made-up package."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ..compiled_program import CompiledModules
from .generate import GeneratedProgram

if TYPE_CHECKING:
    from somart.model.program_spec import ProgramSpec


def load_in_memory(generated: GeneratedProgram) -> ProgramSpec:
    """Compiles and runs the modules under a unique package name; the modules stay importable."""
    return modules_of(generated).load()


def modules_of(generated: GeneratedProgram) -> CompiledModules:
    """What is needed for that, as plain data."""
    lines = {
        module.filename: [
            (line, span.source.path, span.line, span.column) for line, span in module.lines
        ]
        for module in generated.modules
    }
    texts = {module.filename: module.text for module in generated.modules}
    return CompiledModules(texts, lines, {source.path: source.text for source in generated.sources})
