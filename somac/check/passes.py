"""The passes and their order (system reference §4.4)."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from ..frontend import nodes as n
from ..frontend.diagnostics import Diagnostic
from ..frontend.program import Program, sections
from ..manifest import Manifest
from .advice import advise
from .annotations import check_annotations, check_definitions
from .budget import check_budget
from .calls import check_names
from .compared import check_compared
from .context import Context
from .cost import check_cost, check_models
from .demands import check_demands
from .determinism import check_determinism
from .faces import check_faces
from .fields import check_fields
from .fitting import check_values
from .holes import check_holes
from .interior import check_interior
from .irrevocable import check_irrevocable
from .lasting import check_lasting
from .later import advise_later, check_later
from .lifecycles import check_lifecycles
from .markup import check_markup
from .misfits import check_misfits
from .native import check_native
from .openness import check_openness
from .promises import check_checkers, check_custom, check_promises
from .properties import check_slots
from .python import check_python
from .refusals import check_refusals
from .repeated import check_repeated
from .scale import check_agent, check_scale
from .signs import check_signs
from .skipping import check_skipping
from .steps import check_steps
from .stray import check_stray
from .structure import check_structure
from .sumtypes import check_sum_types
from .times import check_times
from .types import check_types

CellPass = Callable[[n.Cell, Context], Iterator[Diagnostic]]


def check_properties(cell: n.Cell, context: Context) -> Iterator[Diagnostic]:
    """The property algebra, on each slot."""
    return check_slots(cell, context.properties)


def check_children(cell: n.Cell, context: Context) -> Iterator[Diagnostic]:
    """The interior, then each of its plain cells by all passes."""
    yield from check_interior(cell, context)
    for interior in sections(cell, n.Interior):
        for child in interior.cells:
            if child.kind == "cell":
                yield from check_cell(child, context)


CELL_PASSES: tuple[CellPass, ...] = (
    check_structure,
    check_properties,
    check_annotations,
    check_children,
    check_determinism,
    check_cost,
    check_models,
    check_faces,
    check_promises,
    check_custom,
    check_scale,
    check_agent,
    check_budget,
)

PROGRAM_PASSES: tuple[Callable[[Context], Iterator[Diagnostic]], ...] = (
    check_demands,
    check_definitions,
    check_checkers,
    check_types,
    check_values,
    check_native,
    check_steps,
    check_later,
    check_python,
    check_names,
    check_holes,
    check_markup,
    check_lifecycles,
    check_refusals,
    check_times,
    advise,
    check_lasting,
    check_irrevocable,
    check_openness,
    advise_later,
    check_repeated,
    check_stray,
    check_misfits,
    check_signs,
    check_fields,
    check_compared,
    check_skipping,
)


def check_cell(cell: n.Cell, context: Context) -> Iterator[Diagnostic]:
    """All findings about one cell."""
    for find in CELL_PASSES:
        yield from find(cell, context)


def check(program: Program, manifest: Manifest) -> tuple[Diagnostic, ...]:
    """All findings about a program, in the order of the reference; advice comes last."""
    context = Context(program, manifest)
    found = list(check_sum_types(context))
    for cell in program.live:
        found.extend(check_cell(cell, context))
    for find in PROGRAM_PASSES:
        found.extend(find(context))
    return tuple(found)
