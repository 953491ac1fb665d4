"""The checker's results for a served program, as shown on its dashboard."""

from __future__ import annotations

from somart.core.model.program_spec import CellEvidence
from somart.core.model.step_labels import labelled

from ...check.contracts.memory_budget import declared_bytes, handler_peaks, peak_of
from ...frontend import nodes as n
from ...frontend.program import Program
from ...reports.describe import promise_texts
from ...resolve.code.name_resolution import Resolution, resolve


def evidence_of(program: Program) -> dict[str, CellEvidence]:
    """Return the peak memory, budget and promises of each top-level cell."""
    return {cell.name: _evidence(cell, resolve(program)) for cell in program.live}


def _evidence(cell: n.Cell, resolution: Resolution) -> CellEvidence:
    peak = peak_of(cell, resolution)
    return CellEvidence(
        slots=peak.slots,
        handler=peak.handler,
        state=peak.state,
        runtime=peak.runtime,
        declared=declared_bytes(cell),
        unbounded=tuple(map(labelled, peak.reasons)),
        handlers=handler_peaks(cell, resolution),
        promises=tuple(promise_texts(cell)),
    )
