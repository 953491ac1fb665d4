"""Programs that run without files: modules compiled into a made-up package."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ..modules import Modules
from .generate import Generated

if TYPE_CHECKING:
    from somart.program.spec import ProgramSpec


def load_in_memory(generated: Generated) -> ProgramSpec:
    """Compiles and runs the modules under a unique package name; the modules stay importable."""
    return modules_of(generated).load()


def modules_of(generated: Generated) -> Modules:
    """What is needed for that, as plain data."""
    lines = {
        module.filename: [
            (line, span.source.path, span.line, span.column) for line, span in module.lines
        ]
        for module in generated.modules
    }
    texts = {module.filename: module.text for module in generated.modules}
    return Modules(texts, lines, {source.path: source.text for source in generated.sources})
