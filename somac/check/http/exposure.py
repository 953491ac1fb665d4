"""The diagnostics about access that a node reports when it starts (design/serving.md)."""

from __future__ import annotations

from ...frontend.diagnostics import Diagnostic
from ...frontend.editions import under_edition
from ...frontend.program import Program
from ...manifest import Manifest
from ..context import CheckContext
from ..names.unknown_annotations import check_annotations


def exposure_diagnostics(program: Program, manifest: Manifest) -> tuple[Diagnostic, ...]:
    """Return the diagnostics that a node logs at startup, or that keep it from starting."""
    context = CheckContext(program, manifest)
    annotations = (one for cell in program.all_cells for one in check_annotations(cell, context))
    found = (*(one for one in annotations if one.code in ("A107", "A410")),)
    return tuple(under_edition(one, program.edition) for one in found)
